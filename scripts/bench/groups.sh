#!/usr/bin/env bash
# groups.sh WORK_DIR OUT.jsonl [p1 ... p10 p8-groups]     coordinators of Kagami beside Kafka's, one broker each
#
# Starts one system after the other, runs the program `load` against it, appends the figures to OUT.jsonl, and prints
# the medians of that file as a table. `load --help` tells what each target does. p7 needs p8 before it.
#   SYSTEMS     default: "kafka kagami"
#   LOAD_ARGS   further arguments of `load`, such as "--seconds 10" or "--smoke"
#   PORT_BASE   default: 29600
#   KAGAMI_BIN  where the programs are, `load` among them (default: target/release of this tree)
set -euo pipefail
here=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")" && pwd -P)
[ $# -ge 2 ] || { echo "usage: groups.sh WORK_DIR OUT.jsonl [TARGET...]" >&2; exit 2; }
work=$1; out=$2; shift 2
# Memory and loading come first, while the broker holds nothing else.
targets=${*:-p8 p7 p2 p9 p4 p5 p6 p10 p1 p3 p8-groups}
port=${PORT_BASE:-29600}
program=${KAGAMI_BIN:-$here/../../target/release}/load
[ -x "$program" ] || { echo "groups.sh: no $program: run cargo build --release, then the same with -p kagami-sim" >&2; exit 1; }
settings='group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=8
transaction.state.log.num.partitions=8
share.coordinator.state.topic.num.partitions=8'

cluster() { # up | down | start | stop | pid
  case $system:$1 in
  kafka:up) KAFKA_PROPS=$settings "$here/../kafka/kafka-up.sh" "$dir" "$port" ;;
  kafka:down) "$here/../kafka/kafka-down.sh" "$dir" --wipe ;;
  kafka:*) "$here/../kafka/kafka-node.sh" "$1" "$dir" node-1 ;;
  kagami:up) KAGAMI_PROPS=$settings "$here/../cluster.sh" up "$dir" "$port" ;;
  kagami:down) "$here/../cluster.sh" down "$dir" --wipe ;;
  kagami:pid) cat "$dir/broker-1/pid" ;;
  kagami:*) "$here/../cluster.sh" "$1" "$dir" broker-1 ;;
  *) echo "groups.sh: unknown system $system" >&2; return 1 ;;
  esac
}
load() {
  # shellcheck disable=SC2086
  "$program" "$@" --bootstrap "127.0.0.1:$port" --label "$system" ${LOAD_ARGS:-} >>"$out"
}

failed=
mkdir -p "$work"
for system in ${SYSTEMS:-kafka kagami}; do
  dir=$(mktemp -d "$work/$system.XXXX")
  trap 'cluster down >/dev/null' EXIT
  cluster up >/dev/null
  for target in $targets; do
    [ "$system:$target" != kafka:p6 ] || continue
    echo "${SECONDS}s: $system $target" >&2
    if [ "$target" = p8-groups ]; then
      # The groups would fit into the memory that earlier loads have left free.
      cluster down >/dev/null
      dir=$(mktemp -d "$work/$system.XXXX")
      cluster up >/dev/null
    fi
    if [ "$target" = p7 ]; then
      cluster stop >/dev/null
      load p7 &
      cluster start >/dev/null
      wait $! || failed+=" $system:p7"
    else
      load "$target" --pid "$(cluster pid)" || failed+=" $system:$target"
    fi
  done
  trap - EXIT
  cluster down >/dev/null
done

python3 - "$out" <<'PY'
import json, re, statistics, sys
rows = {}
def note(run, figures, prefix):
    for name, value in figures.items():
        if isinstance(value, dict):
            note(run, value, f"{prefix}{name}: ")
        elif value is not None:
            rows.setdefault((int(re.search(r"\d+", run["target"])[0]), prefix + name), {}).setdefault(run["label"], []).append(value)
def shown(values):
    if not values:
        return "not measured"
    median = statistics.median(values)
    return f"{median:,.0f}" if median >= 100 else f"{median:.3g}"
for run in map(json.loads, open(sys.argv[1])):
    note(run, run["figures"], "smoke run: " if run["smoke"] else "")
print("| target | figure | Kagami | Kafka |\n| --- | --- | --- | --- |")
for (target, name), values in sorted(rows.items()):
    print(f"| P{target} | {name} | {shown(values.get('kagami'))} | {shown(values.get('kafka'))} |")
PY
[ -z "$failed" ] || { echo "groups.sh: failed:$failed" >&2; exit 1; }
