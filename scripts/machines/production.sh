# shellcheck shell=bash
# shellcheck disable=SC2034 # The setups of the page's scenario read the variables in capitals.
# Production: a secured Kafka, and a producer that never pauses.

KAFKA=kafka-1.example.com:9093
KAFKA_DATA=$WORK/kafka/node-1/data
KAFKA_ADMIN=$WORK/administrator.properties
KAFKA_CA=$WORK/kafka-ca.pem
# Only the producer and the comparison use this listener, so they do not notice a new CA or address.
KAFKA_PLAINTEXT=127.0.0.1:19092

# certify_kafka HOST: with a new CA each time.
certify_kafka() {
    local new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 90)
    "${new[@]}" -subj "/CN=CA of $1" -keyout "$WORK/kafka-ca.key" -out "$KAFKA_CA"
    "${new[@]}" -subj "/CN=$1" -CA "$KAFKA_CA" -CAkey "$WORK/kafka-ca.key" -addext "subjectAltName=DNS:$1" \
        -addext basicConstraints=CA:FALSE -keyout "$WORK/kafka.key" -out "$WORK/kafka.crt"
    cat "$WORK"/kafka.{key,crt} >"$WORK/kafka.pem"
} 2>>"$WORK/openssl.log"

start_kafka() {
    local modules=org.apache.kafka.common.security
    certify_kafka "${KAFKA%:*}"
    cat >"$KAFKA_ADMIN" <<END
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=$modules.scram.ScramLoginModule required username="admin" password="admin-secret";
END
    KAFKA_HEAP=-Xmx512M KAFKA_JVM_OPTS=-XX:TieredStopAtLevel=1 \
        KAFKA_FORMAT_ARGS='--add-scram SCRAM-SHA-512=[name=admin,password=admin-secret]' KAFKA_PROPS="
listeners=PLAINTEXT://@HOST@:@PORT@,CONTROLLER://@HOST@:@CONTROLLER_PORT@,SASL_SSL://$KAFKA
advertised.listeners=PLAINTEXT://@HOST@:@PORT@,CONTROLLER://@HOST@:@CONTROLLER_PORT@,SASL_SSL://$KAFKA
ssl.keystore.type=PEM
ssl.keystore.location=$WORK/kafka.pem
sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=$modules.scram.ScramLoginModule required;
listener.name.sasl_ssl.plain.sasl.jaas.config=$modules.plain.PlainLoginModule required user_admin=\"admin-secret\";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:ANONYMOUS" "$SCRIPTS/kafka/kafka-up.sh" "$WORK/kafka" "${KAFKA_PLAINTEXT#*:}" >/dev/null
}

# move_kafka HOST:PORT: Kafka returns at this address, with a certificate of another CA.
move_kafka() {
    "$SCRIPTS/kafka/kafka-node.sh" stop "$WORK/kafka" node-1
    certify_kafka "${1%:*}"
    sed -i "s/$KAFKA/$1/" "$WORK/kafka/node-1/server.properties" kafka-admin.properties
    KAFKA=$1
    keytool -importcert -noprompt -alias "$1" -file "$KAFKA_CA" -keystore kafka.jks -storepass changeit
    "$SCRIPTS/kafka/kafka-node.sh" start "$WORK/kafka" node-1
    eventually at_kafka topic list
}

# The producer writes the numbers from 1 on. They are padded, because kcat sends only when its input buffer is full.
start_producer() {
    at_kafka topic create --topic orders-steady --partitions 3
    {
        local count=0
        until [ -e "$WORK/stop-producer" ]; do
            seq --format %0200.0f $((count + 1)) $((count += 20))
            sleep 0.2
        done
        echo $count >"$WORK/produced"
    } | kcat -P -E -b $KAFKA_PLAINTEXT -t orders-steady -X enable.idempotence=true \
        -X sticky.partitioning.linger.ms=0 2>producer.log &
    producer=$!
}

# A topic with so many partitions has replicas on each broker of the standby.
add_wide_topic() {
    at_kafka topic create --topic "$1" --partitions 12
    seq 1 600 | sed 's/.*/&:&/' | kcat -P -b $KAFKA_PLAINTEXT -t "$1" -K:
}

records() { timeout 60 kcat -C -e -q -f '%p %o %s\n' "$@" | sort; }

is_copied() {
    local password brokers
    password=$(cat berlin/keys/admin.password) brokers=$(sed -n 's/^bootstrap.servers=//p' berlin/admin.properties)
    records -t "$1" -b $KAFKA_PLAINTEXT >"$WORK/at-kafka"
    records -t "$1" -b "$brokers" -X security.protocol=sasl_ssl -X ssl.ca.location=berlin/ca.pem \
        -X sasl.mechanism=SCRAM-SHA-512 -X sasl.username=kagami-admin -X "sasl.password=$password" >"$WORK/at-standby"
    wc -l "$WORK"/at-{kafka,standby}
    [ "$(wc -l <"$WORK/at-kafka")" = "$2" ] && cmp "$WORK"/at-{kafka,standby}
}

check_copy_is_complete() {
    touch "$WORK/stop-producer"
    eventually test ! -e "/proc/$producer"
    wait "$producer"
    eventually is_copied orders-steady "$(cat "$WORK/produced")"
    echo "The standby has all $(cat "$WORK/produced") records of the producer."
}
