#!/usr/bin/env bash
# boot.sh FOLDER: the first process of a machine's new namespaces. It mounts the machine's disk, and becomes systemd.
set -euo pipefail
umask 022
mkdir -p "$1"/{disk,overlay,root}
mount -t overlay -o "lowerdir=$WORK/site:$DEBIAN,upperdir=$1/disk,workdir=$1/overlay" overlay "$1/root"
cd "$1/root"
echo "${1##*/}" >etc/hostname

# The kernel's settings and devices belong to the host.
mount -t proc proc proc
mount -o bind,ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/{null,zero,full,random,urandom,tty} dev
mkdir dev/{pts,shm}
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx

pivot_root . mnt
/usr/bin/umount --lazy /mnt
exec /usr/bin/env -i container=other /usr/bin/setpriv \
    --bounding-set=-sys_time,-sys_module,-sys_rawio,-sys_boot,-syslog,-audit_control,-audit_read /lib/systemd/systemd
