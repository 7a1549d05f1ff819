#!/usr/bin/env bash
# kerberos.sh [PROGRAMS]: builds kagami-kerberos into the folder of the other programs (default: target/release).
# Needs Debian's libkrb5-dev, libclang-dev and pkg-config, which no other program of Kagami needs.
set -euo pipefail
tree=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")/.." && pwd -P)
target=${CARGO_TARGET_DIR:-$tree/target}
cargo build --release --locked --manifest-path "$tree/kerberos/Cargo.toml" --target-dir "$target/kerberos"
install -D -t "${1:-$target/release}" "$target/kerberos/release/kagami-kerberos"
