#!/usr/bin/env bash
# tls.sh WORK_DIR OUT.jsonl      for run.py: one broker of Kagami beside one of real Kafka
#
# Produce and consume, in plaintext and over TLS 1.3 with AES-256-GCM; both listeners are on the same broker. The SYSTEMS
# ("kafka kagami", or "kagami") take turns, RUNS times. Each turn has RECORDS records of 1 KiB.
# run.py stops the servers and deletes their data.
set -euo pipefail
here=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")" && pwd -P)
export KAFKA_HARNESS=$here/../kafka KAGAMI_BIN=${KAGAMI_BIN:-$here/../../target/dist}
[ $# -ge 2 ] || { sed -n '2,6s/^# \{0,1\}//p' "$0" >&2; exit 2; }
mkdir -p "$1"; W=$(cd "$1" && pwd -P); touch "$2"; OUT=$(realpath "$2")
RUNS=${RUNS:-3}; RECORDS=${RECORDS:-500000}; SYSTEMS=${SYSTEMS:-kafka kagami}; P=${PORT:-21000}
declare -A port=([kafka]=$P [kagami]=$((P + 100)))
plain() { echo "127.0.0.1:${port[$1]}"; }
ssl() { echo "127.0.0.1:$((port[$1] + 10))"; }

up() {
  local keys=$W/certificates id stores listeners
  id=$("$KAGAMI_BIN/kagami" storage random-uuid)
  "$KAGAMI_BIN/kagami" certificate ca --dir "$keys" >/dev/null
  "$KAGAMI_BIN/kagami" certificate node broker-1 --dir "$keys" --cluster-id "$id" --host 127.0.0.1,localhost >/dev/null
  stores=$(printf '%s\n' ssl.keystore.type=PEM "ssl.keystore.location=$keys/broker-1.pem" \
    ssl.enabled.protocols=TLSv1.3 ssl.cipher.suites=TLS_AES_256_GCM_SHA384)
  listeners=PLAINTEXT://$(plain kafka),SSL://$(ssl kafka),CONTROLLER://127.0.0.1:$((P + 50))
  [ "$SYSTEMS" = kagami ] || KAFKA_PROPS=$(printf '%s\n' "$stores" "listeners=$listeners" "advertised.listeners=$listeners") \
    "$KAFKA_HARNESS/kafka-up.sh" "$W/kafka" "${port[kafka]}" >/dev/null
  KAGAMI_BROKER_PROPS=$stores$'\n'listeners=PLAINTEXT://$(plain kagami),SSL://$(ssl kagami) \
    "$here/../cluster.sh" up "$W/kagami" "${port[kagami]}" >/dev/null
}

throughput() { # TURN SYSTEM [OPTION...]; turn 0 warms the brokers and is not recorded
  local out=$OUT
  [ "$1" -gt 0 ] || out=/dev/null
  python3 "$here/bench.py" --out "$out" --runs 1 --label "$2" --bootstrap "$(plain "$2")" --nodes "$W/$2" \
    throughput --records "$RECORDS" "${@:3}" >/dev/null
}

up
for ((turn = 0; turn <= RUNS; turn++)); do for system in $SYSTEMS; do
  throughput "$turn" $system --consume
  throughput "$turn" $system --consume --tls "$(ssl $system)" "$W/certificates/ca.pem"
done; done
