#!/usr/bin/env bash
# container.sh WORK FOLDER [SOURCE TARGET ro|rw]... -- COMMAND...: the first process in a container's new mount and
# process namespaces. It builds a read-only root in FOLDER/root, and becomes the command.
set -euo pipefail
work=$1 folder=$2 root=$2/root
shift 2
# /proc is still that of the runner, so this is the id by which the runner can signal this process.
read -r pid _ </proc/self/stat

mount -t tmpfs -o mode=755 tmpfs "$root"
mkdir -p "$root"/{dev,etc,proc,tmp,var/lib/kagami}
ln -s usr/{bin,sbin,lib,lib64} "$root"
cp "$work"/image/etc/* "$root/etc"
ln -s /run/dns/hosts "$root/etc/hosts"
mount -t proc proc "$root/proc"

bind() {
    if [ -d "$1" ]; then mkdir -p "$root$2"; else [ -e "$root$2" ] || install -D /dev/null "$root$2"; fi
    mount -o "bind,$3" "$1" "$root$2"
}
bind "$work/image/usr" /usr ro
bind "$work/dns" /run/dns ro
for device in null random urandom; do bind /dev/$device /dev/$device rw; done
ln -s /proc/self/fd/0 "$root/dev/stdin"
ln -s /proc/self/fd/1 "$root/dev/stdout"
while [ "$1" != -- ]; do
    bind "$1" "$2" "$3"
    shift 3
done
shift
mount -o remount,ro "$root"
echo "$pid" >"$folder/pid"
exec chroot "$root" "$@"
