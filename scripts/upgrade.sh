#!/usr/bin/env bash
# upgrade.sh [OLD_PROGRAMS]     a rolling upgrade of two clusters under load, from the last release to this tree;
#                               then each verb of that release against this tree's daemons
# upgrade.sh --previous         only prints the commit of the last release
#
# OLD_PROGRAMS is a folder with kagami, kagami-broker and kagami-controller. Without that folder, the script builds the
# last release once, in target/previous. That build takes as long as a first release build.
#   KAGAMI_BIN     the programs of this tree, with `interop` (default: a release build, made now)
set -euo pipefail
root=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")/.." && pwd -P)
target=${CARGO_TARGET_DIR:-$root/target}
die() { echo "upgrade.sh: $*" >&2; exit 1; }
previous() { tail -n 1 "$root/tests/releases/commits"; }

case ${1:-} in
  --previous) previous; exit ;;
  -*) die "usage: upgrade.sh [OLD_PROGRAMS | --previous]" ;;
  '')
    name=$(previous)
    git -C "$root" cat-file -e "$name^{commit}" ||
      die "this clone lacks the release $name. Fetch the whole history, or give the folder of the old programs"
    tree=$target/previous/$name
    mkdir -p "$tree"
    git -C "$root" archive "$name" | tar -x -C "$tree"
    (cd "$tree" && cargo build --release --locked --target-dir target -p kagami-cli -p kagami-broker -p kagami-controller)
    old=$tree/target/release
    ;;
  *) old=$1 ;;
esac
for program in kagami kagami-broker kagami-controller; do
  [ -x "$old/$program" ] || die "$old has no program $program"
done
[ -n "${KAGAMI_BIN:-}" ] || (cd "$root" && cargo build --release --locked --workspace)
KAGAMI_OLD_BIN=$(cd -- "$old" && pwd -P) exec "${KAGAMI_BIN:-$target/release}/interop" --slow '^(rolling-upgrade|released-verbs)$'
