# shellcheck shell=bash
# The standby's machines and its bucket.

export KAGAMI_CLUSTERS=$PWD/.config/kagami MACHINES=$PWD
printf 'remote.log.store.%s\n' "access.key.id=$STORE_KEY_ID" "secret.access.key=$STORE_SECRET" >store.properties

# The nodes that install.sh starts are no jobs of this shell. Those of a trial end with `up`.
touch pids
trap 'kill -KILL $(jobs -p) $(cat pids) 2>/dev/null || true' EXIT

# By default, a restore point takes five minutes.
hasten_backup() {
    [ ! -f "$1/broker.properties" ] ||
        printf '%s\n' log.remote.upload.deadline.ms=5000 remote.log.restore.{interval.ms=5000,window.ms=3600000} \
            >>"$1/broker.properties"
}

# check_backup CONFIG RECORD: the bucket alone must serve this record.
check_backup() { eventually is_in_backup "$@"; }
is_in_backup() {
    local viewer port records
    port=$((20000 + RANDOM % 10000))
    kagami dev --from "$1" --port $port --open >viewer.log 2>&1 &
    viewer=$!
    # If the port is taken or no point exists yet, the viewer ends.
    until grep -qs "^broker .*:$port" viewer.log; do
        kill -0 $viewer || return
        sleep 0.2
    done
    kagami status --bootstrap-server 127.0.0.1:$port --wait
    records=$(timeout 30 kcat -b 127.0.0.1:$port -C -t orders -e -q)
    kill $viewer
    wait $viewer
    rm viewer.log
    [[ $records == *"$2"* ]]
}

# The rendered install.sh runs with these in place of root and systemd. Each node gets its own /etc and /var/lib.
sh() { bash "$@"; }
sudo() {
    local -x NODE=$MACHINES/${2%/install.sh}
    mkdir -p "$NODE"/{etc,data/salvage}
    cp -r "${2%/install.sh}" "$NODE/copy"
    sed -i "s|/etc/kagami|$NODE/etc|; s|/var/lib/kagami|$NODE/data|; s|^user=kagami|user=$UID|" \
        "$NODE"/copy/{install.sh,*.properties}
    hasten_backup "$NODE/copy"
    bash "$NODE/copy/install.sh"
}
runuser() { "${@:4}"; }
systemctl() {
    local unit=${*: -1}
    # Before the first installation, the unit has no process.
    [ "${*:1:4}" != "show --value --property MainPID" ] || { echo 0 && return; }
    [ "$1 $2" = "enable --now" ]
    "$unit" --config "$NODE/etc/${unit#kagami-}.properties" >"$NODE.log" 2>&1 &
    echo $! >>"$MACHINES/pids"
}
export -f hasten_backup sudo runuser systemctl

# For a loopback address, `standby apply` feeds its script to the program sudo. The first line names the node.
mkdir machine-programs
PATH=$PWD/machine-programs:$PATH
cat >machine-programs/sudo <<'END'
#!/bin/bash
read -r _ name
export NODE=$MACHINES/machines/$name
mkdir -p "$NODE"/{etc,data/salvage}
fast='log.remote.upload.deadline.ms=5000\nremote.log.restore.interval.ms=5000\nremote.log.restore.window.ms=3600000'
sed "s|/etc/kagami|$NODE/etc|g; s|/var/lib/kagami|$NODE/data|g; s|^user=kagami|user=$UID|
    s|^sh \"|bash \"|; s|^remote.log.store.url=.*|&\n$fast|" | bash -s
END
chmod +x machine-programs/sudo
