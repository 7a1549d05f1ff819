#!/usr/bin/env bash
# compare.sh WORK_DIR OUT.jsonl [produce e2e mirror lag distance]      Kagami beside real Kafka and MirrorMaker 2, in one run
#
# Each part measures the two systems in turn, RUNS times (default 3), on the same machine, with the same generator and
# the same data, and ends with the ratios (ratios.py). One part at a time; a run in which other processes used more than
# 0.2 core (foreign_cores) is no figure for a record. Needs a release build (KAGAMI_BIN: another one), a JDK, Maven,
# python3, a C compiler and librdkafka's headers. COMPRESSIONS ("none zstd") chooses the backlogs of `mirror`.
# With SYSTEMS=kagami, `lag` leaves out MirrorMaker 2.
set -euo pipefail
here=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")" && pwd -P)
export KAFKA_HARNESS=$here/../kafka KAGAMI_BIN=${KAGAMI_BIN:-$here/../../target/release}
[ $# -ge 2 ] || { sed -n '2,8s/^# \{0,1\}//p' "$0" >&2; exit 2; }
mkdir -p "$1"; W=$(cd "$1" && pwd -P); touch "$2"; OUT=$(realpath "$2"); shift 2
RUNS=${RUNS:-3}; P=${PORT:-21000}
bench() { python3 "$here/bench.py" --out "$OUT" --runs 1 "$@" >/dev/null; }
kafka_up() { "$KAFKA_HARNESS/kafka-up.sh" "$W/$1" "$2" >/dev/null; }
kafka_down() { [ ! -d "$W/$1" ] || "$KAFKA_HARNESS/kafka-down.sh" "$W/$1" --wipe >/dev/null; rm -rf "${W:?}/$1"; }
kagami_up() { "$here/../cluster.sh" up "$W/$1" "$2" >/dev/null; }
kagami_down() { [ ! -d "$W/$1" ] || "$here/../cluster.sh" down "$W/$1" --wipe; }
trap 'kafka_down k; kafka_down A; kafka_down B; kagami_down g; kagami_down G; [ ! -d "$W/mm2" ] || { kill -CONT "$(cat "$W/mm2/pid" 2>/dev/null)" 2>/dev/null || true; "$KAFKA_HARNESS/kafka-down.sh" "$W/mm2" >/dev/null; }' EXIT

# both LABELS' clusters run; the one that is not measured idles
pair() { kafka_up k "$P"; kagami_up g $((P + 100)); bench --bootstrap 127.0.0.1:$P --label warm --out /dev/null throughput --gen rk --records 300000 || true; }
p_produce() {
  pair
  for ((r = 0; r < RUNS; r++)); do for size in 1024 100; do
    n=$((size == 1024 ? 1000000 : 3000000))
    bench --label kafka --bootstrap 127.0.0.1:$P --nodes "$W/k" --size $size throughput --gen rk --records $n --consume
    bench --label kagami --bootstrap 127.0.0.1:$((P + 100)) --nodes "$W/g" --size $size throughput --gen rk --records $n --consume
  done; done
  kafka_down k; kagami_down g
}
p_e2e() {
  pair
  for ((r = 0; r < RUNS; r++)); do
    bench --label kafka --bootstrap 127.0.0.1:$P --nodes "$W/k" --size 1024 e2e --rate 2000
    bench --label kagami --bootstrap 127.0.0.1:$((P + 100)) --nodes "$W/g" --size 1024 e2e --rate 2000
  done
  kafka_down k; kagami_down g
}
A=127.0.0.1:$P B=127.0.0.1:$((P + 100)) G=127.0.0.1:$((P + 200))
tuned_for_throughput() { # COMPRESSION
  printf 'producer.override.%s\n' batch.size=524288 linger.ms=50 buffer.memory=134217728 send.buffer.bytes=-1 "compression.type=$1"
  printf 'source.consumer.%s\n' max.poll.records=10000 max.partition.fetch.bytes=8388608 receive.buffer.bytes=-1
}
# 2 GiB, 8 partitions, from one real Kafka: into real Kafka by MirrorMaker 2, into Kagami by itself. Both mirrors are
# paused while a backlog is written, so the processes stay warm. The first backlog does not count.
p_mirror() {
  local mirror="'$KAGAMI_BIN/kagami' mirror" at="--bootstrap-server $G --mirror m >/dev/null" compression mm2 warm backlog
  for compression in ${COMPRESSIONS:-none zstd}; do
    kafka_up A "$P"; kafka_up B $((P + 100)); kagami_up G $((P + 200))
    "$KAGAMI_BIN/kagami" topic create --bootstrap-server $A --topic backlog --partitions 8 >/dev/null
    sh -c "$mirror create --source $A $at && $mirror add --topic backlog --wait $at && $mirror pause $at"
    MM2_MODE=standalone MM2_TASKS=2 MM2_HEAP="-Xms2G -Xmx2G" MM2_PROPS=$(tuned_for_throughput $compression) \
      "$KAFKA_HARNESS/mm2-up.sh" "$W/mm2" $A $B backlog
    mm2=$(cat "$W/mm2/pid"); kill -STOP "$mm2"; warm=warm
    for ((r = 1; r <= RUNS + 1; r++)); do
      backlog=(drain --compression "$compression" --records $((r * 2097152)))
      bench --label "${warm:-kafka}" --bootstrap $A --nodes "$W/B,$W/mm2" "${backlog[@]}" --dest $B \
        --mirror-start "kill -CONT $mm2" --mirror-stop "sleep 1; kill -STOP $mm2"
      bench --label "${warm:-kagami}" --bootstrap $A --nodes "$W/G" "${backlog[@]}" --dest $G \
        --mirror-start "$mirror resume $at" --mirror-stop "$mirror pause $at"
      warm=
    done
    kill -CONT "$mm2"; kafka_down mm2; kagami_down G; kafka_down B; kafka_down A
  done
}
p_lag() {
  kafka_up A "$P"; kagami_up G $((P + 200))
  topic=$(python3 "$KAFKA_HARNESS/kprobe.py" create $A steady 1 8 >/dev/null; python3 "$KAFKA_HARNESS/kprobe.py" metadata $A | grep -o 'steady[^"]*' | head -n 1)
  "$KAGAMI_BIN/kagami" mirror create --bootstrap-server $G --mirror m --source $A >/dev/null
  "$KAGAMI_BIN/kagami" mirror add --bootstrap-server $G --mirror m --topic "$topic" --wait >/dev/null
  bench --label warm --out /dev/null --bootstrap $A lag --dest $G --topic "$topic" --seconds 30 || true
  for ((r = 0; r < RUNS; r++)); do bench --label kagami --bootstrap $A --nodes "$W/G" lag --dest $G --topic "$topic"; done
  kagami_down G
  [ "${SYSTEMS:-}" != kagami ] || { kafka_down A; return; }
  kafka_up B $((P + 100))
  MM2_MODE=standalone MM2_TASKS=2 MM2_PROPS=producer.override.linger.ms=0 "$KAFKA_HARNESS/mm2-up.sh" "$W/mm2" $A $B "$topic"
  sleep 5
  bench --label warm --out /dev/null --bootstrap $A lag --dest $B --topic "$topic" --seconds 60 || true
  for ((r = 0; r < RUNS; r++)); do bench --label kafka --bootstrap $A --nodes "$W/B,$W/mm2" lag --dest $B --topic "$topic"; done
  "$KAFKA_HARNESS/kafka-down.sh" "$W/mm2" >/dev/null; kafka_down B; kafka_down A
}
p_distance() { # Kagami alone: one partition and eight, over a link with 100 ms round trip, and one without a link
  for case in "100 1" "100 8" "0 1"; do
    set -- $case
    "$KAGAMI_BIN/distance" --round-trip-ms "$1" --partitions "$2" --runs "$RUNS" | tee -a "$OUT" >&2
  done
}
[ $# -gt 0 ] || set -- produce e2e mirror lag
for part; do echo "== $part $(date -u +%T)" >&2; "p_$part"; done
python3 "$here/ratios.py" "$OUT"
