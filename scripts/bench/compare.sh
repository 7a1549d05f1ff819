#!/usr/bin/env bash
# compare.sh WORK_DIR OUT.jsonl mirror|lag      for run.py: a mirror of real Kafka, by Kagami and by MirrorMaker 2
#
# The SYSTEMS ("kafka kagami", or "kagami") are measured RUNS times, with the same generator and the same data.
# A backlog of `mirror` has RECORDS records and the COMPRESSION. A run of `lag` lasts LAG_SECONDS.
# run.py stops the servers and deletes their data.
set -euo pipefail
here=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")" && pwd -P)
export KAFKA_HARNESS=$here/../kafka KAGAMI_BIN=${KAGAMI_BIN:-$here/../../target/dist}
[ $# -ge 2 ] || { sed -n '2,6s/^# \{0,1\}//p' "$0" >&2; exit 2; }
mkdir -p "$1"; W=$(cd "$1" && pwd -P); touch "$2"; OUT=$(realpath "$2"); shift 2
RUNS=${RUNS:-3}; P=${PORT:-21000}; RECORDS=${RECORDS:-2097152}; LAG_SECONDS=${LAG_SECONDS:-15}
has_peer() { [ "${SYSTEMS:-}" != kagami ]; }
bench() { python3 "$here/bench.py" --out "$OUT" --runs 1 "$@" >/dev/null; }
kafka_up() { "$KAFKA_HARNESS/kafka-up.sh" "$W/$1" "$2" >/dev/null; }
kagami_up() { "$here/../cluster.sh" up "$W/$1" "$2" >/dev/null; }

A=127.0.0.1:$P B=127.0.0.1:$((P + 100)) G=127.0.0.1:$((P + 200))
tuned_for_throughput() { # COMPRESSION
  printf 'producer.override.%s\n' batch.size=524288 linger.ms=50 buffer.memory=134217728 send.buffer.bytes=-1 "compression.type=$1"
  printf 'source.consumer.%s\n' max.poll.records=10000 max.partition.fetch.bytes=8388608 receive.buffer.bytes=-1
}
# Copies what Kafka's segments have gained since the last call. The files stay, as those of the mirrors do.
declare -A copied
bare_copy() { # LABEL
  local file ranges=() wire
  wire=$(PYTHONPATH=$here python3 -c 'import bench; print(bench.program("wire"))')
  for file in "$W"/A/*/data/backlog-*/*.log; do
    ranges+=("${copied[$file]:-0}:$file"); copied[$file]=$(stat -c %s "$file")
  done
  sync
  "$wire" copy $((P + 900)) $((P + 900)) "$(mktemp -d -p "$W")" "${ranges[@]}" | sed "s/^{/{\"label\":\"$1\",/" >>"$OUT"
}
# 2 GiB, 8 partitions, from one real Kafka: into real Kafka by MirrorMaker 2, into Kagami by itself. Both mirrors are
# paused while a backlog is written, so the processes stay warm. The first backlog does not count.
p_mirror() {
  local mirror="'$KAGAMI_BIN/kagami' mirror" at="--bootstrap-server $G --mirror m >/dev/null" compression=${COMPRESSION:-none} mm2 warm=warm backlog
  kafka_up A "$P"; kagami_up G $((P + 200))
  "$KAGAMI_BIN/kagami" topic create --bootstrap-server $A --topic backlog --partitions 8 >/dev/null
  sh -c "$mirror create --source $A $at && $mirror add --topic backlog --wait $at && $mirror pause $at"
  if has_peer; then
    kafka_up B $((P + 100))
    MM2_MODE=standalone MM2_TASKS=2 MM2_HEAP="-Xms2G -Xmx2G" MM2_PROPS=$(tuned_for_throughput $compression) \
      "$KAFKA_HARNESS/mm2-up.sh" "$W/mm2" $A $B backlog
    mm2=$(cat "$W/mm2/pid"); kill -STOP "$mm2"
  fi
  for ((r = 1; r <= RUNS + 1; r++)); do
    backlog=(drain --compression "$compression" --records $((r * RECORDS)))
    ! has_peer || bench --label "${warm:-kafka}" --bootstrap $A --nodes "$W/A,$W/B,$W/mm2" "${backlog[@]}" --dest $B \
      --mirror-start "kill -CONT $mm2" --mirror-stop "sleep 1; kill -STOP $mm2"
    bench --label "${warm:-kagami}" --bootstrap $A --nodes "$W/A,$W/G" "${backlog[@]}" --dest $G \
      --mirror-start "$mirror resume $at" --mirror-stop "$mirror pause $at"
    if has_peer && [ "$compression" = none ]; then bare_copy "${warm:-bare}"; fi
    warm=
  done
}
p_lag() {
  kafka_up A "$P"; kagami_up G $((P + 200))
  topic=$(python3 "$KAFKA_HARNESS/kprobe.py" create $A steady 1 8 >/dev/null; python3 "$KAFKA_HARNESS/kprobe.py" metadata $A | grep -o 'steady[^"]*' | head -n 1)
  "$KAGAMI_BIN/kagami" mirror create --bootstrap-server $G --mirror m --source $A >/dev/null
  "$KAGAMI_BIN/kagami" mirror add --bootstrap-server $G --mirror m --topic "$topic" --wait >/dev/null
  bench --label warm --out /dev/null --bootstrap $A lag --dest $G --topic "$topic" --seconds $((2 * LAG_SECONDS)) || true
  for ((r = 0; r < RUNS; r++)); do bench --label kagami --bootstrap $A --nodes "$W/A,$W/G" lag --dest $G --topic "$topic" --seconds "$LAG_SECONDS"; done
  "$here/../cluster.sh" down "$W/G" --wipe
  has_peer || return 0
  kafka_up B $((P + 100))
  MM2_MODE=standalone MM2_TASKS=2 MM2_PROPS=producer.override.linger.ms=0 "$KAFKA_HARNESS/mm2-up.sh" "$W/mm2" $A $B "$topic"
  sleep 5
  bench --label warm --out /dev/null --bootstrap $A lag --dest $B --topic "$topic" --seconds $((4 * LAG_SECONDS)) || true
  for ((r = 0; r < RUNS; r++)); do bench --label kafka --bootstrap $A --nodes "$W/A,$W/B,$W/mm2" lag --dest $B --topic "$topic" --seconds "$LAG_SECONDS"; done
}
for part; do "p_$part"; done
