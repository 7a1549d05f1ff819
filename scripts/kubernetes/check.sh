#!/usr/bin/env bash
# check.sh [BIN_DIR] [--cases NAME,...] [--chart DIR] [--logs DIR]: tests the Helm chart against a real API server.
#   BIN_DIR   the folder of the three programs (default: target/debug)
#   --cases   names or numbers of cases (default: all); a wrong name lists them
#   --chart   another copy of the chart
#   --logs    keeps the logs of all pods and of the control plane in this folder
# Needs root, micromamba, iproute2, curl and openssl. docs/development/testing.md describes the test.
set -euo pipefail
here=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")" && pwd -P)
programs=$here/../../target/debug
case ${1:--} in
    -h | --help) sed -n '2,7s/^# //p' "$0" && exit ;;
    -*) ;;
    *) programs=$1 && shift ;;
esac
export PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
check=("$here/../interop/python.sh" ../kubernetes/check.py "$programs" "$@")

# All files, mounts, addresses and processes exist only in new namespaces. The kernel removes them with this script.
if [ $$ != 1 ] || [ -z "${KAGAMI_CHECK_DIRECTORY:-}" ]; then
    # The namespaces have no way out, so the downloads come first.
    "${check[@]}" --only-arguments
    tools=$("$here/tools.sh" cluster)
    tools+=:$("$here/../minio.sh")
    as_root=()
    [ "$(id -u)" = 0 ] || as_root=(sudo)
    work=$(mktemp -d)
    trap 'rmdir "$work"' EXIT
    "${as_root[@]}" env -i PATH="$tools:$PATH:/usr/sbin" KAGAMI_CHECK_DIRECTORY="$work" HOME="$work" TMPDIR="$work" \
        INTEROP_CACHE="${INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kagami-interop}" \
        setpriv --pdeathsig KILL unshare --mount --net --pid --kill-child --mount-proc "$here/check.sh" "$programs" "$@"
    exit
fi

# The first process of a namespace gets only the signals that it handles.
trap 'exit 130' INT TERM HUP
work=$KAGAMI_CHECK_DIRECTORY
umask 022
mount -t tmpfs -o mode=755 tmpfs "$work"
mkdir -p "$work"/{dns,etc,etc-work,programs/bin,image/usr,image/etc}

# The pods' image is this machine's /usr with the three programs.
install -t "$work/programs/bin" "$programs"/kagami{,-broker,-controller}
mount -t overlay -o "ro,lowerdir=$work/programs:/usr" overlay "$work/image/usr"
echo 'hosts: files' >"$work/image/etc/nsswitch.conf"
echo 'multi on' >"$work/image/etc/host.conf"
echo 'kagami:x:9092:9092::/var/lib/kagami:/usr/sbin/nologin' >"$work/image/etc/passwd"
echo 'kagami:x:9092:' >"$work/image/etc/group"

# The test's own clients look names up as the pods do.
echo '127.0.0.1 localhost' >"$work/dns/hosts"
ln -s "$work/dns/hosts" "$work/etc/hosts"
cp "$work"/image/etc/{nsswitch,host}.conf "$work/etc"
mount -t overlay -o "lowerdir=/etc,upperdir=$work/etc,workdir=$work/etc-work" overlay /etc

PATH=$work/programs/bin:$PATH "${check[@]}" --work "$work" &
wait $!
