# shellcheck shell=bash
# What docs/standby/set-up.md expects its reader to have, and the checks of its claims.

"$SCRIPTS/kafka/kafka-tool.sh" configs --bootstrap-server "$KAFKA" --command-config kafka-admin.properties \
    --alter --user shop --add-config producer_byte_rate=7654321 >>application.log
ln -s "$KAFKA_DATA/__cluster_metadata-0" .

stop_trial() {
    kill $!
    wait $!
}

# This counts the commands above the page's call of this function, with those of the trial.
check_size() {
    local commands
    commands=$(awk '/test: check_size/ { exit } /^```/ { runs = /sh$/; next } runs && !/\\$/' \
        "$SCRIPTS/../docs/standby/set-up.md" | wc -l)
    ((commands > 0 && commands <= 8))
    (($(grep -cv '^#\|^$' berlin.toml) <= 25))
}

check_services() {
    local config address
    for config in berlin/{controller-10,broker-}{1,2,3}/*.properties; do
        expect '# TYPE kagami_' curl -fsS "http://$(sed -n 's/^metrics.listener=//p' "$config")/metrics"
    done
    address=https://$MACHINE:9095/v1/status
    expect 401 curl -sS --cacert berlin/ca.pem -o /dev/null -w '%{http_code}' "$address"
    curl -fsS --cacert berlin/ca.pem --user "kagami-admin:$(cat berlin/keys/admin.password)" "$address" | jq -e .ready
    kagami quota list --cluster berlin -o json | grep 7654321
}

repeat_connect() {
    kagami standby connect berlin.toml --kafka-metadata __cluster_metadata-0 --yes -o json | jq -e '.changed == 0'
}

mirror_may_not_write() {
    at_kafka acl list --principal User:kagami-berlin >granted
    grep -w ALTER_CONFIGS granted
    if grep -wE 'WRITE|CREATE|ALTER|DELETE|ALL' granted; then return 1; fi
}

check_no_restart() {
    [ "$(wc -l <pids)" = 6 ]
    [ "$(ps -o stat= -p "$(paste -sd, pids)" | grep -cv Z)" = 6 ]
}

check_administrator_is_not_stored() {
    [ "$(grep -rlsF admin-secret . || true)" = ./kafka-admin.properties ]
    # The cluster encrypts its secrets, so the search could not find them. But the mirror must work without that user.
    at_kafka user delete --user admin
    curl -fsS --cacert berlin/ca.pem --user "kagami-admin:$(cat berlin/keys/admin.password)" \
        -H 'Content-Type: application/json' -d '{}' "https://$MACHINE:9095/v1/mirrors/dr/check" >checked
    grep User:kagami-berlin checked
    kagami user list --cluster berlin >users
    if grep '^admin ' users; then return 1; fi
}
