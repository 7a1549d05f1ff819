#!/usr/bin/env bash
# unpack.sh FOLDER [--fast] [PROGRAMS]: builds a release, and puts the programs of its Debian package into FOLDER. With
# FOLDER as KAGAMI_BIN, the scenarios and the dance then test exactly what would be shipped.
#   --fast, PROGRAMS   as for scripts/release.sh
#   KAGAMI_BIN         a debug build, whose `interop` and `chaos` get a link in FOLDER (default: target/debug)
set -euo pipefail
tree=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")/../.." && pwd -P)
target=${CARGO_TARGET_DIR:-$tree/target}
folder=${1:?usage: unpack.sh FOLDER [--fast] [PROGRAMS]}
testers=$(realpath "${KAGAMI_BIN:-$target/debug}")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$tree/Cargo.toml")
"$tree/scripts/release.sh" "${@:2}"
dpkg-deb --extract "$tree/target/package/kagami_$version-1_$(dpkg --print-architecture).deb" "$work"
install -D --target-directory "$folder" "$work"/usr/bin/*
ln -sf "$testers"/{interop,chaos} "$folder"
