#!/usr/bin/env bash
# replication.sh WORK_DIR OUT.jsonl PART...      for run.py: three brokers, Kagami beside real Kafka
#
#   rf3         produce, 1 KiB and 100 bytes, acks=all, replication factor 3: throughput and the brokers' CPU seconds per GB
#   controller  kill -9 of the active controller (of three) to the first topic created
#   broker      kill -9 of a broker to the first acknowledged produce on every partition that it led
#   pause       the same for a broker that stands still (SIGSTOP)
#
# Everything at default settings. rf3 measures the SYSTEMS ("kafka kagami", or "kagami") in turn, with RECORDS records of
# 1 KiB and three times as many small ones. The other parts measure one system after the other. Each part has RUNS runs.
set -euo pipefail
here=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")" && pwd -P)
export KAFKA_HARNESS=$here/../kafka KAGAMI_BIN=${KAGAMI_BIN:-$here/../../target/dist}
[ $# -ge 2 ] || { sed -n '2,10s/^# \{0,1\}//p' "$0" >&2; exit 2; }
mkdir -p "$1"; W=$(cd "$1" && pwd -P); touch "$2"; OUT=$(realpath "$2"); shift 2
RUNS=${RUNS:-3} RECORDS=${RECORDS:-1000000} P=${PORT:-22000} SYSTEMS=${SYSTEMS:-kafka kagami}
export KAFKA_UP_TIMEOUT=${KAFKA_UP_TIMEOUT:-240}
port() { case $1 in kafka) echo "$P";; kagami) echo $((P + 100));; esac; }
boot() { local p; p=$(port "$1"); echo "127.0.0.1:$p,127.0.0.1:$((p + 1)),127.0.0.1:$((p + 2))"; }
up() { # SYSTEM CONTROLLERS
  case $1 in
    kafka) KAFKA_CONTROLLERS=$2 "$KAFKA_HARNESS/kafka-up.sh" "$W/kafka" "$(port kafka)" 3 >/dev/null;;
    kagami) "$here/../cluster.sh" up "$W/kagami" "$(port kagami)" 3 "$2" >/dev/null;;
  esac
}
down() {
  [ -d "$W/$1" ] || return 0
  case $1 in
    kafka) "$KAFKA_HARNESS/kafka-down.sh" "$W/kafka" --wipe >/dev/null;;
    kagami) "$here/../cluster.sh" down "$W/kagami" --wipe;;
  esac
  rm -rf "${W:?}/$1"
}
trap 'down kafka; down kagami' EXIT
start() { # SYSTEM KIND: a command, for a node that was stopped
  case $1 in
    kafka) echo "'$KAFKA_HARNESS/kafka-node.sh' start '$W/kafka' $2-{id}";;
    kagami) echo "'$here/../cluster.sh' start '$W/kagami' $2-{id}";;
  esac
}
signal() { echo "kill -$3 \$(cat '$W/$1/$2-{id}/pid')"; }
bench() { # SYSTEM OPTION...
  local system=$1; shift
  python3 "$here/bench.py" --out "$OUT" --label "$system" --bootstrap "$(boot "$system")" --nodes "$W/$system" --rf 3 "$@" >/dev/null
}
warm() { OUT=/dev/null bench "$1" --runs 1 throughput --records $((RECORDS * 3 / 10)) || true; }
all_up() { for s in $SYSTEMS; do up "$s" 1; done; for s in $SYSTEMS; do warm "$s"; done; }
all_down() { for s in $SYSTEMS; do down "$s"; done; }

p_rf3() {
  all_up
  for ((r = 0; r < RUNS; r++)); do for size in 1024 100; do for s in $SYSTEMS; do
    bench "$s" --runs 1 --size $size throughput --records $((size == 1024 ? RECORDS : 3 * RECORDS))
    sleep 3
  done; done; done
  all_down
}
# $1: what to measure with one system's cluster of three controllers and three brokers
alone() { for s in $SYSTEMS; do up "$s" 3; "$1" "$s"; down "$s"; done; }
controller() { bench "$1" --runs "$RUNS" controller --kill "$(signal "$1" controller KILL)" --restart "$(start "$1" controller)"; }
broker() { bench "$1" --runs "$RUNS" failover --kill "$(signal "$1" broker KILL)" --restart "$(start "$1" broker)"; }
pause() { bench "$1" --runs "$RUNS" pause --kill "$(signal "$1" broker STOP)" --restart "$(signal "$1" broker CONT)"; }
p_controller() { alone controller; }
p_broker() { alone broker; }
p_pause() { alone pause; }
for part; do "p_$part"; done
