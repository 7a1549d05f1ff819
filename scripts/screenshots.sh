#!/usr/bin/env bash
# screenshots.sh: runs the interop scenario `console`, and puts the picture that the manual shows into docs.
# KAGAMI_BIN is a folder with the built programs, `interop` among them. Without it, the script makes a debug build.
# scripts/setup.sh installs Chromium and the other tools that `interop` needs.
set -euo pipefail
[ -z "${KAGAMI_BIN:-}" ] || KAGAMI_BIN=$(realpath "$KAGAMI_BIN")
cd "$(dirname -- "${BASH_SOURCE[0]}")/.."
[ -n "${KAGAMI_BIN:-}" ] || cargo build --workspace --locked --quiet

# `interop` writes into the source tree in which it was built. If that is another tree, copy no old picture.
picture=target/console-screenshots/now-silent-light.png
rm -f "$picture"
"${KAGAMI_BIN:-${CARGO_TARGET_DIR:-target}/debug}/interop" '^console$'
if [ ! -f "$picture" ]; then
    echo "screenshots.sh: $picture is missing. Use an interop that was built in this source tree." >&2
    exit 1
fi
cp "$picture" docs/standby/console.png
echo "Wrote docs/standby/console.png."
