#!/usr/bin/env bash
# sync.sh [produce] [transaction] [fallback] [failover] [--round-trip-ms 200] [--runs 5] [--seconds 20]
#         [--partitions 1000] [--open-transactions 100]
#
# What synchronous mirroring costs, beside the mode `off`. Without the name of a part, all parts run: about 10 minutes.
# `sync.sh --help` says what each part measures. KAGAMI_BIN is a folder with the programs and with `sync-bench`; without
# it the script makes a release build.
set -euo pipefail
if [ -z "${KAGAMI_BIN:-}" ]; then
  cd -- "$(dirname -- "${BASH_SOURCE[0]}")/../.."
  cargo build --release --locked --quiet
  cargo build --release --locked --quiet -p kagami-tests --bin sync-bench
  KAGAMI_BIN=target/release
fi
KAGAMI_BIN=$(realpath "$KAGAMI_BIN")
export KAGAMI_BIN
exec "$KAGAMI_BIN/sync-bench" "$@"
