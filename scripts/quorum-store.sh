#!/usr/bin/env bash
# quorum-store.sh [--long]: kills, tears and damages the store of the controller quorum.
#
# The long proof runs with --long, or if the store differs from the one that last passed it. Otherwise a short one runs.
# A long proof that passes writes tests/sim/quorum-store.sha256, which belongs in the commit.
#   KAGAMI_BIN   a folder with `quorum-store`, built from this tree (default: a debug build, made now)
set -euo pipefail
case $* in '' | --long) ;; *) sed -n '2,6s/^# \{0,1\}//p' "$0" >&2; exit 2 ;; esac
[ -z "${KAGAMI_BIN:-}" ] || KAGAMI_BIN=$(realpath "$KAGAMI_BIN")
cd "$(dirname -- "${BASH_SOURCE[0]}")/.."
[ -n "${KAGAMI_BIN:-}" ] || cargo build --workspace --locked --bins --examples
program=${KAGAMI_BIN:-${CARGO_TARGET_DIR:-target}/debug}/quorum-store
proven=tests/sim/quorum-store.sha256
export LC_ALL=C

# Nearly each commit changes `common` or `protocol`. Of these crates, the store uses only the fault points.
sources=$(find raft-log/src raft-log/Cargo.toml tests/sim/src/bin/quorum_store.rs common/src/process/fault.rs \
    -type f -exec sha256sum {} + | sort)
libraries=$(cargo tree --locked --package kagami-raft-log --prune kagami-common --prune kagami-protocol \
    --target x86_64-unknown-linux-gnu --edges normal --prefix none --no-dedupe --format '{p} {f}' | sed 1d | sort -u)
fingerprint=$(sha256sum <<<"$sources$libraries" | cut -d ' ' -f 1)

if ! grep -qsxF "$fingerprint" "$proven"; then
    echo "raft-log or one of its libraries has changed, so the long proof runs."
    "$program"
    echo "$fingerprint" >"$proven"
    echo "$proven has changed. Commit it, so that the next run needs only the short proof."
elif [ $# = 1 ]; then
    "$program"
else
    echo "This store has passed the long proof, so the short one runs."
    "$program" --kills 50 --cuts 50 --flips 100 --entries 100000
fi
