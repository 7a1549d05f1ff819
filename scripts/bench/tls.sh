#!/usr/bin/env bash
# tls.sh WORK_DIR OUT.jsonl [tls acls]      What security costs: Kagami beside real Kafka, one broker each, in one run
#
#   tls    produce and consume, in plaintext and over TLS 1.3 with AES-256-GCM; both listeners are on the same broker
#   acls   produce in plaintext, with an authorizer and ACLS (default 10000) ACLs; the client is no super user
#
# The systems take turns, RUNS times (default 3). Each turn has RECORDS (default 500000) records of 1 KiB. The script
# ends with the ratios (ratios.py). It needs what compare.sh needs, and a librdkafka with TLS.
set -euo pipefail
here=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")" && pwd -P)
export KAFKA_HARNESS=$here/../kafka KAGAMI_BIN=${KAGAMI_BIN:-$here/../../target/release}
[ $# -ge 2 ] || { sed -n '2,8s/^# \{0,1\}//p' "$0" >&2; exit 2; }
mkdir -p "$1"; W=$(cd "$1" && pwd -P); touch "$2"; OUT=$(realpath "$2"); shift 2
RUNS=${RUNS:-3}; RECORDS=${RECORDS:-500000}; ACLS=${ACLS:-10000}; P=${PORT:-21000}
declare -A port=([kafka]=$P [kagami]=$((P + 100)))
plain() { echo "127.0.0.1:${port[$1]}"; }
ssl() { echo "127.0.0.1:$((port[$1] + 10))"; }

down() {
  [ ! -d "$W/kafka" ] || "$KAFKA_HARNESS/kafka-down.sh" "$W/kafka" --wipe >/dev/null
  [ ! -f "$W/kagami/nodes" ] || "$here/../cluster.sh" down "$W/kagami" --wipe
  rm -rf "${W:?}/kafka" "${W:?}/kagami" "${W:?}/certificates"
}
trap down EXIT

up() { # LINES-FOR-ALL-NODES
  local keys=$W/certificates id stores listeners
  id=$("$KAGAMI_BIN/kagami" storage random-uuid)
  "$KAGAMI_BIN/kagami" certificate ca --dir "$keys" >/dev/null
  "$KAGAMI_BIN/kagami" certificate node broker-1 --dir "$keys" --cluster-id "$id" --host 127.0.0.1,localhost >/dev/null
  stores=$(printf '%s\n' ssl.keystore.type=PEM "ssl.keystore.location=$keys/broker-1.pem" \
    ssl.enabled.protocols=TLSv1.3 ssl.cipher.suites=TLS_AES_256_GCM_SHA384)
  listeners=PLAINTEXT://$(plain kafka),SSL://$(ssl kafka),CONTROLLER://127.0.0.1:$((P + 50))
  KAFKA_PROPS=$(printf '%s\n' "$1" "$stores" "listeners=$listeners" "advertised.listeners=$listeners") \
    "$KAFKA_HARNESS/kafka-up.sh" "$W/kafka" "${port[kafka]}" >/dev/null
  KAGAMI_PROPS=$1 KAGAMI_BROKER_PROPS=$stores$'\n'listeners=PLAINTEXT://$(plain kagami),SSL://$(ssl kagami) \
    "$here/../cluster.sh" up "$W/kagami" "${port[kagami]}" >/dev/null
}

throughput() { # TURN SYSTEM [OPTION...]; turn 0 warms the brokers and is not recorded
  local out=$OUT
  [ "$1" -gt 0 ] || out=/dev/null
  python3 "$here/bench.py" --out "$out" --runs 1 --label "$2" --bootstrap "$(plain "$2")" --nodes "$W/$2" \
    throughput --gen rk --records "$RECORDS" "${@:3}" >/dev/null
}

p_tls() {
  up ""
  for ((turn = 0; turn <= RUNS; turn++)); do for system in kafka kagami; do
    throughput "$turn" $system --consume
    throughput "$turn" $system --consume --variant TLS --tls "$(ssl $system)" "$W/certificates/ca.pem"
  done; done
  down
}
p_acls() {
  # The cluster itself has no ACL, so the nodes and this script may use it. An ACL decides about each measured topic.
  up $'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nallow.everyone.if.no.acl.found=true'
  for system in kafka kagami; do python3 "$here/bench.py" --bootstrap "$(plain $system)" acls --count "$ACLS"; done
  for ((turn = 0; turn <= RUNS; turn++)); do for system in kafka kagami; do
    throughput "$turn" $system --variant "$ACLS ACLs"
  done; done
  down
}
[ $# -gt 0 ] || set -- tls acls
for part; do echo "== $part $(date -u +%T)" >&2; "p_$part"; done
python3 "$here/ratios.py" "$OUT"
