# shellcheck shell=bash
# What docs/run/standby.md expects its reader to have. standby.rs sets KAFKA, KAFKA_TOOL, KAFKA_ADMIN and KAFKA_CA.

kafka-acls.sh() { "$KAFKA_TOOL" acls "$@"; }
kafka-configs.sh() { "$KAFKA_TOOL" configs "$@"; }
kafka-console-producer.sh() { "$KAFKA_TOOL" console-producer "$@"; }
cp "$KAFKA_ADMIN" kafka-admin.properties
cp "$KAFKA_CA" kafka-ca.pem

# An application with its permissions, records and group.
at_kafka() { kagami "$@" --bootstrap-server "$KAFKA" --command-config kafka-admin.properties; }
echo shop-secret | at_kafka user create --user shop --password-stdin
at_kafka acl add --principal User:shop --operation read,write --topic orders
at_kafka topic create --topic orders --partitions 1
client() {
    kcat -b "$KAFKA" -X security.protocol=sasl_ssl -X ssl.ca.location=kafka-ca.pem \
        -X sasl.mechanism=PLAIN -X sasl.username=admin -X sasl.password=admin-secret "$@"
}
printf 'order-%s\n' 0 1 2 | client -P -t orders
client -G billing -X auto.offset.reset=earliest -c 2 orders

# In place of the package and systemd. Each node's directory is its /etc/kagami.
start_nodes() {
    local node config users metrics
    for node; do
        config=$node/${node%-*}.properties users=()
        sed -i "s|/etc/kagami|$PWD/$node|; s|/var/lib/kagami|$PWD/data/$node|" "$config"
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
