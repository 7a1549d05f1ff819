#!/usr/bin/env bash
# conda-tools.sh NAME PACKAGE...: installs packages from conda-forge into the folder NAME of the user's cache, unless
# they are there already, and prints the folder of their programs.
set -euo pipefail
if [ $# -lt 2 ]; then
    echo "usage: conda-tools.sh NAME PACKAGE..." >&2 && exit 2
fi
tools=${XDG_CACHE_HOME:-$HOME/.cache}/kagami/$1
shift
mkdir -p "$(dirname -- "$tools")"
exec 9>"$tools.lock"
flock 9
# The list is written last, so an installation that was interrupted begins again.
if [ "$(cat "$tools/packages.txt" 2>/dev/null)" != "$*" ]; then
    if ! command -v micromamba >/dev/null; then
        echo "conda-tools.sh: micromamba is missing, and it installs $*. Put micromamba in the PATH." >&2
        exit 1
    fi
    rm -rf "$tools"
    micromamba create --yes --quiet --prefix "$tools" --override-channels --channel conda-forge "$@" >&2
    echo "$*" >"$tools/packages.txt"
fi
echo "$tools/bin"
