#!/usr/bin/env bash
# steady.sh COMMAND...     runs a measurement of times on a virtual machine that all nodes share
#
# The host takes a sleeping core away, and a busy host gives the core back late. So a loop of the lowest priority keeps
# each core awake, as the kernel option idle=poll does. Any other thread displaces such a loop at once.
#
# Linux may share the cores out equally between sessions (autogroup). A thread's priority then counts only within its
# node, and the mirror threads of one broker hold up the clients of another broker. So all nodes stay in this session.
#
# The last line says how much CPU time the host has withheld all the same.
set -euo pipefail
[ $# -ge 1 ] || { echo "usage: steady.sh COMMAND..." >&2; exit 2; }
ticks() { awk '$1 == "cpu" { for (i = 2; i <= 9; i++) all += $i; print all, $9 }' /proc/stat; }

# A loop ends with this script, also after SIGKILL.
for core in $(python3 -c 'import os; print(*os.sched_getaffinity(0))'); do
  taskset -c "$core" chrt --idle 0 setpriv --pdeathsig KILL sh -c 'while :; do :; done' &
done
read -r all_before withheld_before < <(ticks)
KAGAMI_ONE_SESSION=1 "$@"
read -r all withheld < <(ticks)
echo "the host withheld $((100 * (withheld - withheld_before) / (all - all_before + 1))) % of the CPU time"
