# shellcheck shell=bash
# Production: a secured Kafka with one application. standby.rs sets the variables in capitals.

umask 077
export no_proxy='*'
cp "$KAFKA_CA" kafka-ca.pem
keytool -importcert -noprompt -file kafka-ca.pem -keystore kafka.jks -storetype JKS -storepass changeit
{
    grep -v '^ssl.truststore' "$KAFKA_ADMIN"
    printf '%s\n' "bootstrap.servers=$KAFKA" ssl.truststore.{location=kafka.jks,password=changeit}
} >kafka-admin.properties

# expect TEXT COMMAND...: the command must succeed, and print the text.
expect() {
    local output
    output=$("${@:2}" 2>&1) && [[ $output == *"$1"* ]] && return
    echo "expected \"$1\" from ${*:2}, which printed: $output"
    return 1
}

eventually() {
    local deadline=$((SECONDS + 90))
    until "$@" >attempt.log 2>&1; do
        ((SECONDS < deadline)) || { cat attempt.log && return 1; }
        sleep 0.5
    done
}

at_kafka() { kagami "$@" --bootstrap-server "$KAFKA" --command-config kafka-admin.properties; }

# shop SITE ARGUMENTS...: the application. Kafka 4 refuses the SCRAM exchange of Debian's kcat, so it gets PLAIN.
shop() {
    local brokers=$KAFKA ca=kafka-ca.pem mechanism=PLAIN user=admin
    if [ "$1" != paris ]; then
        brokers=$(sed -n 's/^bootstrap.servers=//p' "$1/admin.properties") ca=$1/ca.pem
        mechanism=SCRAM-SHA-512 user=shop
    fi
    timeout 60 kcat -b "$brokers" -X security.protocol=sasl_ssl -X ssl.ca.location="$ca" \
        -X sasl.mechanism=$mechanism -X sasl.username=$user -X sasl.password=$user-secret "${@:2}"
}
produce() { shop "$1" -P -t orders <<<"$2"; }
consume() { expect "$2" shop "$1" -G billing -X auto.offset.reset=earliest -c 1 -f '%o %s\n' orders; }

lose_kafka() { "$SCRIPTS/kafka/kafka-node.sh" kill "$KAFKA_DATA/../.." node-1; }

kafka_returns_fenced() {
    "$SCRIPTS/kafka/kafka-node.sh" start "$KAFKA_DATA/../.." node-1
    eventually expect order-0 shop paris -C -t orders -c 1
    eventually expect max.message.bytes=78 "$SCRIPTS/kafka/kafka-tool.sh" configs --bootstrap-server "$KAFKA" \
        --command-config kafka-admin.properties --describe --topic orders
    expect 'Message size too large' echo "$(produce paris too-late 2>&1 || true)"
}

echo shop-secret | at_kafka user create --user shop --password-stdin
at_kafka acl add --principal User:shop --operation read,write --topic orders
at_kafka acl add --principal User:shop --operation read --group billing
at_kafka topic create --topic orders --partitions 1
produce paris "$(printf 'order-%s\n' 0 1 2)"
consume paris '0 order-0'
consume paris '1 order-1'
