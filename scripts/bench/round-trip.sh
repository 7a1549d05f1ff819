#!/usr/bin/env bash
# round-trip.sh [backlog] [gain] [pause] [--mib 1024] [--runs 3] [--port 29800]
#
# The way from Kagami to Apache Kafka: the push beside MirrorMaker 2. Without the name of a part, all parts run.
# `round-trip.sh --help` says what each part measures. KAGAMI_BIN as in cluster.sh.
set -euo pipefail
export PYTHONDONTWRITEBYTECODE=1
exec "$(dirname -- "${BASH_SOURCE[0]}")/../interop/python.sh" ../bench/round_trip.py "$@"
