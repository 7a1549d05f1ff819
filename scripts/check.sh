#!/usr/bin/env bash
# check.sh: format and lints, as CI runs them; changes nothing. `cargo fmt --all` mends the format.
set -euo pipefail
cd "$(dirname -- "${BASH_SOURCE[0]}")/.."
status=0
cargo fmt --all -- --check || status=1
cargo clippy --workspace --all-targets --locked --keep-going -- -D warnings || status=1
exit $status
