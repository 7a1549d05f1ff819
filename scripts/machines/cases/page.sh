# shellcheck shell=bash
# shellcheck disable=SC2034,SC2317,SC2329 # The page and the scenario's setups use these variables and functions.
# The commands of docs/standby/set-up.md on six machines. The scenario `standby-page` also compares their output, and
# runs the optional trial, which needs no machine.

begin ipv4 "$PACKAGE"
new_machines "$PACKAGE" c1 c2 c3 b1 b2 b3
MACHINE=berlin-c2.example.com STORE_KEY_ID=kagami STORE_SECRET=store-secret
mkdir -p "$WORK/store/kafka-backup"
MINIO_ROOT_USER=$STORE_KEY_ID MINIO_ROOT_PASSWORD=$STORE_SECRET MINIO_UPDATE=off MINIO_BROWSER=off \
    minio server --address store.example.com:9000 --config-dir "$WORK/minio" "$WORK/store" >"$WORK/minio.log" 2>&1 &

rm __cluster_metadata-0
# shellcheck source=/dev/null
for setup in machines.sh one-file.sh; do . "$SETUPS/$setup"; done
unset -f sh sudo runuser systemctl
trap - EXIT

# By default, a restore point takes five minutes.
hasten_backup() {
    set_key broker '"log.remote.upload.deadline.ms" = 5000'
    set_key broker '"remote.log.restore.interval.ms" = 5000'
    set_key broker '"remote.log.restore.window.ms" = 3600000'
}

# The page's own file has no keys for a test, so only the scenario can count its lines.
check_size() { first_runs=$(runs_of c1 c2 c3 b1 b2 b3); }

check_no_restart() { [ "$(runs_of c1 c2 c3 b1 b2 b3)" = "$first_runs" ]; }

check_services() {
    local address
    for address in c{1,2,3}:9493 b{1,2,3}:9492; do expect '# TYPE kagami_' curl -fsS "http://$address/metrics"; done
    curl -fsS --cacert berlin/ca.pem --user "kagami-admin:$(cat berlin/keys/admin.password)" \
        "https://$MACHINE:9095/v1/status" | jq -e .ready
}

lose_kafka() {
    check_copy_is_complete
    await_ready
    "$SCRIPTS/kafka/kafka-node.sh" kill "$WORK/kafka" node-1
}

awk '/^## / { is_skipped = /Optional/; if (!is_skipped) print "step \"" substr($0, 4) "\"" }
    /^```/ { runs = /^```sh$/; next }
    is_skipped { next }
    runs { print }
    sub(/^<!-- test: /, "") { sub(/ -->$/, ""); print }' "$SCRIPTS/../docs/standby/set-up.md" |
    sed 's|https://store|http://store|; s|^cat berlin.toml$|hasten_backup|' >"$WORK/standby.md"
grep -q '^kagami mirror switchover' "$WORK/standby.md"
# shellcheck source=/dev/null
. "$WORK/standby.md"

step "the single steps find the nodes as apply has installed them"
kagami standby render berlin.toml
sh berlin/install.sh >install.log
[ "$(grep -c '^Nothing to change.$' install.log)" = 6 ]
