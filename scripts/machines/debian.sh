#!/usr/bin/env bash
# debian.sh: prints the folder of a Debian 12 with systemd, sshd, and a user with sudo. The first run makes it from the
# mirror that apt uses, and keeps it in /var/cache/kagami-machines.
set -euo pipefail
root=/var/cache/kagami-machines/$(sha256sum <"$0" | cut -c 1-16)
if [ -d "$root" ]; then echo "$root" && exit; fi
[ "$(id -u)" = 0 ] || exec sudo env PATH="$PATH:/usr/sbin" "$0"

# shellcheck disable=SC2016 # apt expands the field.
mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' 'Release: bookworm' | sed -n 1p)
[ -n "$mirror" ] || { echo "debian.sh: apt has no source for Debian 12 (bookworm)" >&2 && exit 1; }
eval "$(apt-config shell http_proxy Acquire::http::Proxy)"
umask 022
mkdir -p "${root%/*}"
new=$(mktemp -d "$root.XXXXXX")
trap 'rm -rf --one-file-system "$new"' EXIT
chmod 755 "$new"
packages=systemd,systemd-sysv,dbus,openssh-server,sudo,iproute2,procps,ca-certificates,adduser,libgssapi-krb5-2
http_proxy=${http_proxy:-} unshare --mount debootstrap --variant=minbase --include=$packages bookworm "$new" "$mirror" |
    tail -n 1 >&2

chroot "$new" useradd --create-home anna
echo 'anna ALL=(ALL) NOPASSWD: ALL' >"$new/etc/sudoers.d/anna"
echo 'AuthorizedKeysFile /etc/ssh/authorized_keys' >"$new/etc/ssh/sshd_config.d/keys.conf"
: >"$new/etc/machine-id"
: >"$new/etc/resolv.conf"
# A machine shares the kernel, the console and the disks with its host, and must leave them alone.
for unit in getty.target console-getty.service systemd-{sysctl,modules-load,binfmt}.service e2scrub_reap.service \
    {apt-daily,apt-daily-upgrade,dpkg-db-backup,e2scrub_all,fstrim}.timer; do
    ln -sf /dev/null "$new/etc/systemd/system/$unit"
done
mv -T "$new" "$root"
echo "$root"
