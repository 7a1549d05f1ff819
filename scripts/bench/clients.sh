#!/usr/bin/env bash
# clients.sh [RUNS] [times|defaults]
#
# The time from a failover or switchover command until every running client works again. The goal is 5 s.
# `times` uses the settings of docs/run/applications.md, and `defaults` changes no setting. KAGAMI_BIN as in cluster.sh.
set -euo pipefail
bin=${KAGAMI_BIN:-$(dirname -- "${BASH_SOURCE[0]}")/../../target/release}
for _ in $(seq "${1:-3}"); do
    "$bin/interop" --slow "^clients-${2:-times}\$" 2>&1
done
