# shellcheck shell=bash
# One machine with a host name, in a network without IPv4. Its data lies on a disk that is late after a power cut.

begin ipv6 "$PACKAGE"
new_machines "$PACKAGE" b1
# A machine has no devices. So a unit stands for the disk, and fails as a device does after systemd's time limit.
on b1 'printf "%s\n" [Service] Type=oneshot "ExecStart=test -e /run/has-disk" >/etc/systemd/system/disk.service
    echo "/srv/disk /srv/kagami-data none bind,nofail,x-systemd.requires=disk.service" >>/etc/fstab
    install -d -o kagami -g kagami /srv/disk
    touch /run/has-disk
    systemctl daemon-reload
    systemctl start /srv/kagami-data'
describe_standby --one-machine berlin-b1.example.com
set_key nodes 'ipv6 = true'
set_key broker '"log.dirs" = "/srv/kagami-data/broker"'
set_key controller '"log.dirs" = "/srv/kagami-data/controller"'

step "IPv6 alone"
apply_change

step "a power cut, and a late disk"
cut_power b1
power_on b1
eventually expect 'The node waits for srv-kagami' journal_of b1 --boot --unit kagami-controller
eventually on b1 'systemctl is-failed disk.service'
on b1 'touch /run/has-disk'
await_ready

check_copy_is_complete

step "a purge"
on b1 'dpkg --purge kagami; [ ! -e /etc/kagami/broker.properties ]; [ -s /srv/disk/broker/meta.properties ]' >>dpkg.log
