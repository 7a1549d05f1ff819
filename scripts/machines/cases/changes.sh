# shellcheck shell=bash
# The second month of a standby: each change is an edit and `kagami standby apply`.

begin ipv4 "$PACKAGE"
new_machines "$PACKAGE" b1 b2 b3 b4
hosts=berlin-b1.example.com,berlin-b2.example.com,berlin-b3.example.com
describe_standby --controllers $hosts --brokers $hosts

step "the first installation"
apply_change

step "a new broker"
runs=$(runs_of b1 b2 b3)
add_broker b4
apply_change
add_wide_topic orders-wide
check_broker_works b4 orders-wide

step "renewed certificates"
served() { openssl s_client -connect "$1" </dev/null 2>/dev/null | openssl x509 -noout -serial; }
serves_file() { [ "$(served "$1")" = "$(openssl x509 -noout -serial -in "$2")" ]; }
before=$(served b1:9092)
apply_change --renew

step "a new password for the mirror's user"
cp berlin/keys/mirror.properties "$WORK/old-password.properties"
apply_change --new-password
if kagami topic list --bootstrap-server "$KAFKA" --command-config "$WORK/old-password.properties" --timeout 5; then
    false
fi

step "a new CA and a new address at Kafka"
move_kafka kafka-2.example.com:9193
apply_change

step "a colleague takes over"
mkdir -p "$WORK/colleague/berlin"
cp -a berlin.toml kafka-admin.properties kafka.jks __cluster_metadata-0 "$WORK/colleague"
cp -a berlin/keys "$WORK/colleague/berlin"
cd "$WORK/colleague" || exit
HOME=$PWD
rm -r "$WORK/desk"
expect 'Nothing to change.' apply --dry-run
apply --yes
# The nodes have had time to load their renewed certificates.
eventually serves_file b1:9092 berlin/broker-1/broker.pem
eventually serves_file b2:9093 berlin/controller-102/controller.pem
[ "$(served b1:9092)" != "$before" ]
# None of these changes may have restarted a node.
[ "$(runs_of b1 b2 b3)" = "$runs" ]

step "a replaced machine, with a controller and a broker"
lose_machine b2
new_machines "$PACKAGE" b2
apply_change
check_broker_works b2 orders-wide

check_copy_is_complete
