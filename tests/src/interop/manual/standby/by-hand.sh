# shellcheck shell=bash
# What docs/reference/standby-by-hand.md expects its reader to have.

kafka-acls.sh() { "$SCRIPTS/kafka/kafka-tool.sh" acls "$@"; }
kafka-console-producer.sh() { "$SCRIPTS/kafka/kafka-tool.sh" console-producer "$@"; }

# In place of the package and systemd. Each node's directory is its /etc/kagami.
start_nodes() {
    local node config users metrics
    for node; do
        config=$node/${node%-*}.properties users=()
        sed -i "s|/etc/kagami|$PWD/$node|; s|/var/lib/kagami|$PWD/data/$node|" "$config"
        hasten_backup "$node"
        mkdir -p "data/$node/salvage"
        [ ! -f "$node/users" ] || users=(--add-scram-file "$node/users")
        kagami storage format --config "$config" --cluster-id "$(cat "$node/cluster.id")" "${users[@]}"
        "kagami-${node%-*}" --config "$config" >"$node.log" 2>&1 &
        echo $! >"$node.pid"
    done
    for node; do
        metrics=$(sed -n 's/^metrics.listener=//p' "$node"/*.properties)
        until curl -sf --noproxy '*' -o /dev/null "http://$metrics/readyz"; do
            kill -0 "$(cat "$node.pid")"
            sleep 0.2
        done
    done
}

remove_first_users() {
    local node
    for node; do
        rm "$node/users" "data/$node/controller/first-users"
    done
}
