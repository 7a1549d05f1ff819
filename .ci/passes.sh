# shellcheck shell=bash
# Remembers which steps have passed for which sources (sourced, not run).
#
# A pass is an empty file with the step's name, in a folder that is named after a hash of the compiler's version and of
# the files in the work tree, committed or not. So a pass outlives a kill and a fresh clone, and any change of these
# files voids it. Only the tests, the lints and the package read the files in `prose`. The other steps have a hash
# without them, so that a new figure in the benchmarks does not void hours of scenarios.

passes=${XDG_CACHE_HOME:-$HOME/.cache}/kagami/passes
prose=(docs/adr docs/development 'docs/reference/benchmarks.*' CHANGELOG.md CONTRIBUTING.md SECURITY.md .github)

compiler=$(rustc --version)

# hash_of_files [PATHSPEC...]: a second index sees modes, links and new files, and leaves the user's index alone.
hash_of_files() (
    own=$(git rev-parse --git-path index)
    GIT_INDEX_FILE=$(mktemp)
    export GIT_INDEX_FILE
    trap 'rm -f "$GIT_INDEX_FILE"' EXIT
    cp -p "$own" "$GIT_INDEX_FILE" && git add --all && files=$(git ls-files --stage -- . "$@") || exit
    sha256sum <<<"$compiler$files" | cut -c 1-16
)

sources=$(hash_of_files "${prose[@]/#/:!}")
# shellcheck disable=SC2034 # steps.sh reads it
sources_and_prose=$(hash_of_files)

# Such a run checks other programs or fewer cases, so it says nothing about the sources.
unusual=$(compgen -e | grep -E '^(KAGAMI_|KAFKA_VERSION$)' | grep -vxE 'KAGAMI_(CASE_JOBS|MAINTAINER)' | xargs) || true
[ -n "$CI" ] || unusual="CI= $unusual"

has_passed() { [ -z "$unusual" ] && [ -e "$passes/$1/$2" ]; }

# note_result HASH NAME STATUS: a failure voids an earlier pass, because its cause is still in the sources.
note_result() {
    [ -z "$unusual" ] || return 0
    if [ "$(hash_of_files "${prose[@]/#/:!}")" != "$sources" ] ||
        { [ "$1" != "$sources" ] && [ "$(hash_of_files)" != "$1" ]; }; then
        echo "Files have changed since this script began, so the result of \"$2\" is not recorded."
        rm -rf "$passes/$1/$2.scenarios"
    elif [ "$3" = 0 ]; then
        mkdir -p "$passes/$1" && touch "$passes/$1/$2"
    else
        rm -f "$passes/$1/$2"
    fi
}
