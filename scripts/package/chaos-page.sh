#!/usr/bin/env bash
# chaos-page.sh PACKAGE CHAOS_PACKAGE: runs the commands of docs/two-sites/chaos.md in a fresh Debian 12, as an
# ordinary user who has a broker running. Needs root, and what scripts/setup.sh installs.
set -euo pipefail
self=$(realpath "${BASH_SOURCE[0]}")
refuse() { echo "chaos-page.sh: $*" >&2 && exit 1; }

if [ "${1:-}" != --inside ]; then
    if [ $# != 2 ] || [ ! -f "$1" ] || [ ! -f "$2" ]; then refuse "usage: chaos-page.sh PACKAGE CHAOS_PACKAGE"; fi
    debian=$("${self%/*}/../machines/debian.sh")
    as_root=(env)
    [ "$(id -u)" = 0 ] || as_root=(sudo env)
    work=$(mktemp -d)
    trap 'rmdir "$work"' EXIT
    # All files, mounts, addresses and processes exist only in new namespaces. The kernel removes them at the end.
    "${as_root[@]}" -i PATH=/usr/sbin:/usr/bin setpriv --pdeathsig KILL \
        unshare --mount --net --pid --kill-child --mount-proc "$self" --inside "$work" "$debian" \
        "$(realpath "$1")" "$(realpath "$2")"
    exit
fi
ip link set lo up
mount -t tmpfs -o mode=755 tmpfs "$2"
cd "$2"
mkdir disk overlay root
mount -t overlay -o "lowerdir=$3,upperdir=disk,workdir=overlay" overlay root
mount -t proc proc root/proc
mount -t tmpfs -o mode=755 tmpfs root/dev
cp -a /dev/{null,zero,random,urandom} root/dev
cp "$4" "$5" root/home/anna
# A minimal Debian has no program `kill`.
rm root/usr/bin/kill
as_anna() { chroot --userspec anna:anna root env --chdir /home/anna HOME=/home/anna "$@"; }
if as_anna sh -c 'command -v python3 || command -v cargo'; then refuse "this Debian is not fresh"; fi

# shellcheck disable=SC2016 # The backticks are Markdown.
mapfile -t commands < <(sed -n '/^```sh$/,/^```$/{/^```/!p}' "${self%/*}/../../docs/two-sites/chaos.md")
[ "${#commands[@]}" -ge 4 ] || refuse "the page lacks the installation, or one of the three tests"
echo "== ${commands[0]}"
as_anna sh -c "yes | ${commands[0]}" >apt.log 2>&1 || { cat apt.log >&2 && exit 1; }
rm root/etc/sudoers.d/anna

# Anna's broker has Kafka's port on all addresses, and her variables and her cluster file lead to that broker.
as_anna mkdir -p .config/kagami tmp
as_anna sh -c 'echo bootstrap.servers=127.0.0.1:9092 | tee .config/kagami/paris.properties' >/dev/null
as_anna TMPDIR=/home/anna/tmp kagami dev --all-interfaces >dev.log 2>&1 &
topics() { as_anna kagami topic list --cluster paris; }
until before=$(topics 2>/dev/null); do
    kill -0 $! || { cat dev.log >&2 && exit 1; }
    sleep 1
done
listeners() { ss --no-header --listening --tcp --numeric | awk '{ print $4 }' | sort -u; }
processes() { grep -lx 'kagami.*' /proc/[0-9]*/comm 2>/dev/null || true; }
listeners >listeners.before
processes >processes.before
while sleep 1; do listeners; done >listeners.during &

for command in "${commands[@]:1}"; do
    echo "== $command (after $SECONDS s)"
    as_anna KAGAMI_CLUSTER=paris KAGAMI_SECRET_KEYS=hers KAGAMI_BIN=/absent http_proxy=http://127.0.0.1:9092 \
        sh -c "$command" || { tail -n 5 root/tmp/kagami-chaos-*/*/*/server.log >&2; exit 1; }
    [ -z "$(ls -A root/tmp)" ] || refuse "the test has left files behind: $(ls -A root/tmp)"
    processes | diff processes.before - || refuse "the test has left a process behind, or has stopped the broker"
done

after=$(topics)
[ "$after" = "$before" ] || refuse "the tests have changed the topics of the broker: $after"
own=$(sort -u listeners.during | comm -23 - listeners.before)
# The kernel chooses the port of the witness.
if grep -vxE '127\.[0-9.]+:[2-6][0-9]{4}' <<<"$own"; then refuse "these listeners could meet those of a cluster"; fi
echo "== done (after $SECONDS s)"
