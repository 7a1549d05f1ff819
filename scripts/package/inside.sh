#!/bin/bash
# The part of check.sh that runs in the chroot. No systemd runs there. So this script takes the commands from the
# units, and start-stop-daemon waits for the daemon's READY=1 as systemd does.
set -Eeuo pipefail
# A failure must also show while a function's output goes to a log.
exec 9>&2
trap 'echo "failed in line $LINENO: $BASH_COMMAND" >&9; tail -n 15 /tmp/*.log >&9' ERR
[ -f /older.deb ] || { echo "inside.sh: run check.sh instead" >&2; exit 1; }

as_kagami() { setpriv --reuid kagami --regid kagami --clear-groups "$@"; }
commands() {
  sed -n "/await-mounts/d; s/^$2=-\?//p" "/lib/systemd/system/kagami-$1.service" | sed 's/%%/%/g; s/\$\$/$/g'
}
run() { as_kagami sh -ec ". /etc/default/kagami; $(commands "$@")"; }
start() {
  local program arguments
  run "$1" ExecStartPre >>"/tmp/$1.log" 2>&1
  read -r program arguments <<<"$(commands "$1" ExecStart)"
  start-stop-daemon --start --background --notify-await --notify-timeout 90 --chuid kagami --output "/tmp/$1.log" \
    --make-pidfile --pidfile "/run/$1.pid" --startas "$program" -- $arguments
}
stop() { start-stop-daemon --stop --retry TERM/30 --remove-pidfile --pidfile "/run/$1.pid"; }
produce() { seq "$1" "$2" | kcat -P -b 127.0.0.1:9092 -t orders; }

dpkg --install /older.deb >/dev/null
# The program finds its libraries, and says what it is for.
[[ $(kagami-kerberos 2>&1) == *"login with Kerberos"* ]]
# A minimal system may leave out manual pages, so dpkg is asked, not the disk.
installed=$(dpkg --listfiles kagami)
for file in man/man1/kagami{,-broker,-controller,-mirror-failover}.1.gz \
  bash-completion/completions/kagami zsh/vendor-completions/_kagami fish/vendor_completions.d/kagami.fish; do
  grep -qxF "/usr/share/$file" <<<"$installed" || { echo "the package lacks /usr/share/$file" >&2; false; }
done
id=$(kagami storage random-uuid)
for daemon in controller broker; do
  code=0
  run $daemon ExecStart 2>>/tmp/unformatted.log || code=$?
  [ $code = 2 ]
  as_kagami kagami storage format --config /etc/kagami/$daemon.properties --cluster-id "$id"
  # The shipped file has no key that the daemon does not use.
  checked=$(run $daemon ExecStartPre 2>&1)
  if grep -E 'WARN|has no effect' <<<"$checked"; then false; fi
  start $daemon
done
kagami topic create --cluster local --topic orders --partitions 1
produce 1 100

run backup ExecStart
backups=(/var/backups/kagami/*.snapshot)
[ ${#backups[@]} = 2 ]
run console ExecStart >/tmp/console.log 2>&1 &
until grep -qs 'http://127.0.0.1' /tmp/console.log; do kill -0 $!; sleep 0.1; done
grep -q token= /var/lib/kagami/console-address
if grep token= /tmp/console.log; then false; fi

echo 'broker.rack=mine' >>/etc/kagami/broker.properties
dpkg --install /new.deb >/dev/null
grep -q '^broker.rack=mine' /etc/kagami/broker.properties
[ "$(stat -c %G:%a /etc/kagami/broker.properties)" = kagami:640 ]
# The upgrade has stopped nothing.
produce 101 200
for daemon in controller broker; do
  stop $daemon
  start $daemon
  kagami status --cluster local --wait
done
kagami quorum upgrade --cluster local
produce 201 300
[ "$(kcat -C -b 127.0.0.1:9092 -t orders -e -q)" = "$(seq 1 300)" ]

stop broker
stop controller
dpkg --remove kagami >/dev/null
[[ ! -e /usr/bin/kagami && -f /etc/kagami/broker.properties ]]
dpkg --purge kagami
[ -z "$(find /etc /usr -name '*kagami*')" ]
[ -s /var/lib/kagami/broker/orders-0/00000000000000000000.log ]

# A new installation, berlin, backs paris up to MinIO.
install_berlin() {
  rm -rf /var/lib/kagami
  dpkg --install /new.deb >/dev/null
  cp /etc/kagami/clusters/{local,berlin}.properties
  printf '%s=true\n' remote.log.{storage.system,backup.compacted}.enable log.remote.storage.enable \
    >>/etc/kagami/controller.properties
  printf '%s\n' remote.log.storage.system.enable=true {log.remote.upload.deadline,remote.log.restore.interval}.ms=1000 \
    remote.log.store.{url=s3://backup/berlin,endpoint=http://127.0.0.1:9000} \
    remote.log.store.{access.key.id=kagami,secret.access.key=kagami-secret} >>/etc/kagami/broker.properties
}
complete_points() { kagami remote points --cluster berlin -o json | grep -c '"complete": true' || true; }
consume() { kcat -b "$1" -G billing -X auto.offset.reset=earliest -q -c "$2" orders; }

install_berlin
mkdir -p /store/backup
MINIO_ROOT_USER=kagami MINIO_ROOT_PASSWORD=kagami-secret MINIO_UPDATE=off MINIO_BROWSER=off HOME=/root \
  /minio server --address 127.0.0.1:9000 /store >/tmp/minio.log 2>&1 &
kagami dev --port 19092 >/tmp/paris.log 2>&1 &
paris=127.0.0.1:19092 paris_pid=$!
kagami status --bootstrap-server $paris --wait
kagami topic create --bootstrap-server $paris --topic orders --partitions 1
kagami topic create --bootstrap-server $paris --topic customers --partitions 1 --config cleanup.policy=compact
seq 1 100 | kcat -P -b $paris -t orders
echo ada:London | kcat -P -b $paris -t customers -K:
consume $paris 40 >/dev/null
# The broker's check before its start needs the store.
until grep -q 'API: http' /tmp/minio.log; do sleep 0.5; done
for daemon in controller broker; do
  as_kagami kagami storage format --config /etc/kagami/$daemon.properties --cluster-id "$id"
  start $daemon
done
kagami mirror create --cluster berlin --mirror dr --source $paris --topic '.*'
kagami status --cluster berlin --wait
# The first of the new points may have begun too early.
wanted=$(($(complete_points) + 2))
until [ "$(complete_points)" -ge $wanted ]; do sleep 0.5; done

# Both are lost. The package's own runbook brings berlin back.
kill -KILL $paris_pid
stop broker
stop controller
dpkg --purge kagami >/dev/null 2>&1
install_berlin
sudo() {
  case "$1 $2" in
    "-u kagami") as_kagami "${@:3}" ;;
    "systemctl start") start "${3#kagami-}" ;;
    *) false ;;
  esac
}
runbook=$(sed -n '/^```console/,/^```$/{/^```/d; s/^\$ //; p}' /usr/share/doc/kagami/runbooks/cluster-lost.md)
eval "$(grep -v 'mirror resume' <<<"${runbook//CLUSTER_ID/$id}")" </dev/null
produce 101 110
[ "$(consume 127.0.0.1:9092 70)" = "$(seq 41 110)" ]
[ "$(kcat -C -b 127.0.0.1:9092 -t customers -e -q -K:)" = ada:London ]
