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
set_key broker '"ssl.reload.interval.ms" = "1000"'
set_key controller '"log.dirs" = "/srv/kagami-data/controller"'

step "IPv6 alone"
apply_change

# ends_with CODE TEXT ARGUMENT...: `apply` must end with this exit code, and print this text.
ends_with() {
    local code=0
    apply "${@:3}" >ended.log 2>&1 || code=$?
    if [ $code != "$1" ] || ! grep -qF -- "$2" ended.log; then cat ended.log && return 1; fi
}

step "a wrong password in keys/"
cp -p berlin/keys/admin.password right.password
echo wrong-password >berlin/keys/admin.password
ends_with 1 keys/admin.password --yes
grep -qF -- "$(cat right.password)" berlin/admin.properties
cp -p right.password berlin/keys/admin.password

step "a keystore that the broker cannot read"
on b1 'chown root /etc/kagami/broker.pem; touch /etc/kagami/broker.pem'
eventually ends_with 4 'a reload has failed' --dry-run
runs=$(runs_of b1)
set_key broker '"num.io.threads" = "6"'
ends_with 1 'broker-1 was not restarted' --yes
[ "$(runs_of b1)" = "$runs" ]
on b1 'chown kagami /etc/kagami/broker.pem'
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
