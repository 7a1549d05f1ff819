#!/usr/bin/env bash
# upgrade.sh [OLD_PROGRAMS]     a rolling upgrade of two clusters under load, from the last release to this tree;
#                               then each verb beside a site of that release
# upgrade.sh --build            only builds the last release, and prints the folder of its programs
# upgrade.sh --previous         only prints the commit of the last release
#
# OLD_PROGRAMS is a folder with kagami, kagami-broker and kagami-controller. Without that folder, the script builds the
# last release once, without optimisation, and keeps its programs in ~/.cache/kagami/releases.
#   KAGAMI_BIN     the programs of this tree, with `interop` (default: a debug build, made now)
set -euo pipefail
root=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")/.." && pwd -P)
programs=(kagami kagami-broker kagami-controller)
previous=$(tail -n 1 "$root/tests/releases/commits")
old=${XDG_CACHE_HOME:-$HOME/.cache}/kagami/releases/$previous
die() { echo "upgrade.sh: $*" >&2; exit 1; }

build_previous() {
  [ ! -d "$old" ] || return 0
  git -C "$root" cat-file -e "$previous^{commit}" ||
    die "this clone lacks the release $previous. Fetch the whole history, or give the folder of the old programs"
  local tree=$old.build
  mkdir -p "$tree/programs"
  git -C "$root" archive "$previous" | tar -x -C "$tree"
  (cd "$tree" && CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_OPT_LEVEL=0 CARGO_PROFILE_DEV_DEBUG=0 \
    cargo build --locked --target-dir target -p kagami-cli -p kagami-broker -p kagami-controller)
  cp "${programs[@]/#/$tree/target/debug/}" "$tree/programs"
  # The folder appears whole, so an interrupted build never counts as done.
  mv -T "$tree/programs" "$old"
  rm -rf "$tree"
}

case ${1:-} in
  --previous) echo "$previous"; exit ;;
  --build) build_previous; echo "$old"; exit ;;
  -*) die "usage: upgrade.sh [OLD_PROGRAMS | --build | --previous]" ;;
  '') build_previous ;;
  *) old=$1 ;;
esac
for program in "${programs[@]}"; do
  [ -x "$old/$program" ] || die "$old has no program $program"
done
[ -n "${KAGAMI_BIN:-}" ] || (cd "$root" && cargo build --locked --workspace)
KAGAMI_OLD_BIN=$(cd -- "$old" && pwd -P) \
  exec "${KAGAMI_BIN:-${CARGO_TARGET_DIR:-$root/target}/debug}/interop" --for upgrade
