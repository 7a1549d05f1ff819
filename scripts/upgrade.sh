#!/usr/bin/env bash
# upgrade.sh [OLD_PROGRAMS]     a rolling upgrade of two clusters under load, from the previous version to this tree
# upgrade.sh --previous         only prints the tag or commit of the previous version
#
# OLD_PROGRAMS is a folder with kagami, kagami-broker and kagami-controller. Without that folder, the script builds the
# previous version once, in target/previous. That build takes as long as a first release build.
#   KAGAMI_BIN     the programs of this tree, with `interop` (default: a release build, made now)
set -euo pipefail
root=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")/.." && pwd -P)
target=${CARGO_TARGET_DIR:-$root/target}
die() { echo "upgrade.sh: $*" >&2; exit 1; }
version() { sed -n 's/^version *= *"\([^"]*\)".*/\1/p'; }

# The newest tag with another version. A clone without such a tag gives the newest commit with another version.
previous() {
  local own name other
  own=$(version <"$root/Cargo.toml")
  for name in $(git -C "$root" tag --merged HEAD --sort=-version:refname --list 'v[0-9]*') \
    $(git -C "$root" rev-list --first-parent HEAD); do
    other=$(git -C "$root" show "$name:Cargo.toml" 2>/dev/null | version) || continue
    if [ -n "$other" ] && [ "$other" != "$own" ]; then echo "$name"; return; fi
  done
  die "this clone has no version before $own. Fetch the whole history, or give the folder of the old programs"
}

case ${1:-} in
  --previous) previous; exit ;;
  -*) die "usage: upgrade.sh [OLD_PROGRAMS | --previous]" ;;
  '')
    name=$(previous)
    tree=$target/previous/$(git -C "$root" rev-parse --short "$name^{commit}")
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
KAGAMI_OLD_BIN=$(cd -- "$old" && pwd -P) exec "${KAGAMI_BIN:-$target/release}/interop" --slow '^rolling-upgrade$'
