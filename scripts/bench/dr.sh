#!/usr/bin/env bash
# dr.sh [failover] [failback] [switchover] [--runs 20] [--sizes 1,1000,10000] [--brokers 3] [--partitions 1000] [--port 29600]
#
# How long disaster recovery takes, as a Java producer sees it. Without the name of a part, all parts run.
# `dr.sh --help` says what each part measures. KAGAMI_BIN as in cluster.sh.
set -euo pipefail
exec python3 -B "$(dirname -- "${BASH_SOURCE[0]}")/dr.py" "$@"
