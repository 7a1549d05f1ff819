#!/usr/bin/env bash
# builds.sh WORK_DIR OUT.jsonl OLD_BIN NEW_BIN [produce e2e mirror start pairs]      two builds of Kagami, in one run
#
# Tells whether a change has made Kagami slower. OLD_BIN and NEW_BIN are folders with the three programs. Each part
# measures both builds RUNS times (default 6). The builds take turns at going first, because the first one of a pair
# often pays for the other. The part `pairs` runs only if named: both builds produce and consume at the same time, PAIRS
# (default 60) times. That gives the ratio of the CPU times with its interval.
# Needs python3, a C compiler and librdkafka's headers.
set -euo pipefail
here=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")" && pwd -P)
[ $# -ge 4 ] || { sed -n '2,8s/^# \{0,1\}//p' "$0" >&2; exit 2; }
mkdir -p "$1"; work=$(realpath "$1"); out=$(realpath "$2"); base=${PORT:-21000}
declare -A bin=([old]=$(realpath "$3") [new]=$(realpath "$4") [source]=$(realpath "$3"))
declare -A port=([old]=$base [new]=$((base + 100)) [source]=$((base + 200)))
shift 4

cluster() { KAGAMI_BIN=${bin[$2]} "$here/../cluster.sh" "$1" "$work/$2" "${@:3}" >/dev/null; }
up() { cluster up "$1" "${port[$1]}"; }
down() { local name; for name; do [ ! -d "$work/$name" ] || cluster down "$name" --wipe; done; }
address() { echo "127.0.0.1:${port[$1]}"; }
bench() { python3 "$here/bench.py" --out "$out" --runs 1 --label "$1" --nodes "$work/$1" "${@:2}" >/dev/null; }
in_turn() {
  local run
  for ((run = 0; run < ${RUNS:-6}; run++)); do
    if ((run % 2)); then "$1" new; "$1" old; else "$1" old; "$1" new; fi
  done
}
# The cost of a fresh page changes threefold from second to second on a virtual machine. So both builds meet the same second.
at_once() {
  local run builds=(old new) first
  for ((run = 0; run < ${PAIRS:-60}; run++)); do
    "$1" "${builds[run % 2]}" &
    first=$!
    "$1" "${builds[1 - run % 2]}"
    wait $first
  done
}
trap 'down old new source' EXIT

produce() {
  up "$1"
  bench "$1" --bootstrap "$(address "$1")" --size 1024 throughput --gen rk --records 2000000 --consume
  down "$1"
}
pairs() {
  bench "$1" --bootstrap "$(address "$1")" --size 1024 throughput --gen rk --records 200000 --consume --variant short
}
e2e() { bench "$1" --bootstrap "$(address "$1")" --size 1024 e2e --rate 2000 --seconds 5 --warmup 1; }
mirror() {
  local command="'${bin[$1]}/kagami' mirror" at="--bootstrap-server $(address "$1") --mirror m"
  up "$1"
  bench "$1" --bootstrap "$(address source)" drain --dest "$(address "$1")" --records 2000000 --mirror-stop true \
    --mirror-start "$command create $at --source $(address source) && $command add $at --topic backlog"
  down "$1"
}
start() {
  cluster stop "$1" broker-1
  local begin=$EPOCHREALTIME
  cluster start "$1" broker-1
  PYTHONPATH=$here python3 - "$1" "$(address "$1")" "$begin" >>"$out" <<'PY'
import json, sys, time, bench
label, address, begin = sys.argv[1], sys.argv[2], float(sys.argv[3].replace(",", "."))
while time.time() - begin < 60:
    try:
        with bench.kp.first_up(address, 30) as broker: topic = broker.metadata(["idle-19"])["topics"]["idle-19"]
        if not topic["error"] and all(partition["leader"] >= 0 for partition in topic["partitions"]): break
    except OSError: pass
    time.sleep(0.01)
else: sys.exit(f"the {label} broker leads no partitions after 60 s")
print(json.dumps({"label": label, "bench": "start", "ready_s": time.time() - begin}))
PY
}
fill() {
  PYTHONPATH=$here python3 -c "import bench
for n in range(20): bench.fresh_topic('$(address "$1")', f'idle-{n}', 1000, 1)"
}

[ $# -gt 0 ] || set -- produce e2e mirror start
for part; do
  echo "== $part $(date -u +%T)" >&2
  case $part in
    produce) ;;
    e2e) up old; up new ;;
    pairs) for build in old new; do KAGAMI_BROKER_PROPS=log.segment.delete.delay.ms=0 up $build; done ;;
    mirror) up source ;;
    start) up old; up new; fill old; fill new ;;
    *) echo "builds.sh: there is no part $part" >&2; exit 2 ;;
  esac
  if [ "$part" = pairs ]; then at_once pairs; else in_turn "$part"; fi
  down old new source
done
python3 "$here/ratios.py" "$out" old new
