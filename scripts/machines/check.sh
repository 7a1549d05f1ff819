#!/usr/bin/env bash
# check.sh PACKAGE [CASE...]: runs a standby from this Debian package, on machines with real systemd, ssh and sudo.
#   CASE             page, changes, upgrade or one-machine (default: all)
#   KAGAMI_OLD_BIN   the three programs of the last release, for `upgrade` (default: built once, and kept in the cache)
#   KAGAMI_LOGS      a folder that gets the journals and logs of a case that fails
# Needs root, cgroup v2, micromamba, and what scripts/setup.sh installs. docs/development/testing.md describes the test.
set -euo pipefail
here=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")" && pwd -P)
refuse() { echo "check.sh: $*" >&2 && exit 2; }
[ -f "${1:-}" ] || { sed -n '2,6s/^# //p' "$0" >&2 && exit 2; }
package=$(realpath "$1")
cases=("${@:2}")
[ ${#cases[@]} != 0 ] || cases=(one-machine page changes upgrade)
for name in "${cases[@]}"; do
    [ -f "$here/cases/$name.sh" ] || refuse "there is no case $name"
done
hierarchy=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) || refuse "cgroup v2 is not mounted"
as_root=(env)
[ "$(id -u)" = 0 ] || as_root=(sudo env)

# The cases have no way out of their network, so all downloads and builds come first.
cache=${XDG_CACHE_HOME:-$HOME/.cache}
debian=$("$here/debian.sh")
minio=$("$here/../minio.sh")
"$here/../kafka/fetch.sh" kafka >/dev/null
work=$(mktemp -d)
group=$hierarchy/kagami-${work##*.}
clean_up() {
    if [ -d "$group" ]; then
        # A cgroup stays busy for a moment after its processes were killed.
        "${as_root[@]}" timeout 30 sh -c "until find $group -depth -type d -delete 2>/dev/null; do sleep 0.2; done"
    fi
    rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 130' INT TERM HUP
mkdir "$work/case"
[[ " ${cases[*]} " != *" upgrade "* ]] || "$here/old-package.sh" "$work/old.deb"

# All files, mounts, addresses and processes of a case exist only in new namespaces. The kernel removes them with it.
failed=()
for name in "${cases[@]}"; do
    echo "== $name"
    begin=$SECONDS result=ok
    "${as_root[@]}" -i PATH="$minio:$PATH:/usr/sbin" JAVA_HOME="${JAVA_HOME:-}" \
        LOGS="${KAGAMI_LOGS:+$(realpath -m "$KAGAMI_LOGS")}" \
        REAL_KAFKA_CACHE="${REAL_KAFKA_CACHE:-$cache/real-kafka}" WORK="$work/case" CGROUPS="$group/$name" \
        DEBIAN="$debian" PACKAGE="$package" OLD_PACKAGE="$work/old.deb" \
        setpriv --pdeathsig KILL timeout --foreground --signal KILL 900 setpriv --pdeathsig KILL \
        unshare --mount --net --pid --kill-child --mount-proc "$here/case.sh" "$name" </dev/null ||
        { result=FAILED && failed+=("$name"); }
    printf '%-6s %4d s  %s\n' $result $((SECONDS - begin)) "$name"
done
[ ${#failed[@]} = 0 ] || { echo "FAILED ${failed[*]}" && exit 1; }
