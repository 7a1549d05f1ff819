# shellcheck shell=bash
# What the scripts of this folder share (sourced, not run). A step that fails or hangs does not stop the later steps.
#   CI_STEPS   a regular expression: only the steps whose names match it run. The build of the programs always runs
#   CI_SKIP    a regular expression: the steps whose names match it do not run
#   CI_AGAIN   if set, .ci/release and .ci/slow also run the steps that have passed
#   CI_LIST    if set, nothing runs, and the script only names its steps that have not passed

# With this, a test fails if it cannot mount a small disk. `CI= .ci/run` leaves such checks out.
export CI=${CI-true}
# The backtrace of an error that a test returns shows only the test runner, and pushes the message out of a log's end.
export RUST_LIB_BACKTRACE=0

. .ci/passes.sh

# This limit only ends a step that hangs. A step with a low priority can last as long as all steps beside it.
step_limit=60m
# Whether a step that has passed for these sources is skipped.
resumes=
# A long script consists of parts, which can run alone: all of them, the one to run, and the one of the next steps.
parts=() chosen_part='' current_part=''
scratch=$(mktemp -d)
asides=()
touch "$scratch/summary"

for pattern in "${CI_STEPS:-}" "${CI_SKIP:-}"; do
    # Exit code 1 is "no match", and 2 is "no regular expression".
    grep -qE -- "$pattern" /dev/null || [ $? = 1 ] || { rm -r "$scratch"; exit 2; }
done

end_jobs() {
    local job
    for job in $(jobs -pr); do kill "$job" 2>/dev/null || true; done
    wait
}
trap 'end_jobs; rm -rf "$scratch"' EXIT
trap 'exit 130' INT TERM HUP

require_part() {
    local known
    for known in "${parts[@]}"; do [ "$known" != "$1" ] || return 0; done
    echo "$2. The parts of $0 are: ${parts[*]}" >&2 && exit 2
}

# choose_part [NAME]: without a name, all parts run.
choose_part() {
    [ $# = 0 ] || require_part "$*" "There is no part \"$*\""
    chosen_part=$*
}

# part NAME: the next steps belong to this part. What is prepared before the first part serves all parts.
part() {
    require_part "$1" "There is no part \"$1\""
    current_part=$1
}

is_in_chosen_part() { [ -z "$chosen_part" ] || [ "${current_part:-$chosen_part}" = "$chosen_part" ]; }

is_chosen() { is_in_chosen_part && [[ $1 =~ ${CI_STEPS:-.} ]] && ! [[ $1 =~ ${CI_SKIP:-^$} ]]; }

# is_due NAME [HASH]: whether `step` would run this step now.
is_due() { is_chosen "$1" && ! { [ -n "$resumes" ] && [ -z "${CI_AGAIN:-}" ] && has_passed "${2:-$sources}" "$1"; }; }

# not_run NAME WHY
not_run() { printf '%-15s %s\n' "$2" "$1" >>"$scratch/summary"; }

# execute NAME COMMAND...: runs a program, and notes its time and its result in the summary and in `step_status`.
execute() {
    local name=$1 begin=$SECONDS result=ok output
    shift
    step_status=0
    [ -z "${CI_LIST:-}" ] || return 0
    printf '\n== %s (%s)\n' "$name" "$(date -u +%T)"
    output=$(mktemp -p "$scratch")
    # timeout passes a signal on to all processes of the step. Only `wait` lets this shell take a signal at once.
    # A job in the background would ignore SIGINT, which some tests send.
    timeout --verbose --kill-after 30 "$step_limit" env --default-signal=INT,QUIT "$@" </dev/null \
        > >(tee "$output") 2>&1 &
    wait $! || step_status=$?
    if [ "$step_status" != 0 ]; then
        result=FAILED
        mv "$output" "$scratch/failed-$name"
    fi
    printf '%-6s %6d s  %s\n' "$result" $((SECONDS - begin)) "$name" | tee -a "$scratch/summary"
}

# step [--prose] NAME COMMAND...: a check, whose result is recorded. With --prose, it also reads the files in `prose`.
step() {
    local hash=$sources
    if [ "$1" = --prose ]; then hash=$sources_and_prose && shift; fi
    [ "${#parts[@]}" = 0 ] || require_part "$current_part" "The step \"$1\" belongs to no part"
    if ! is_in_chosen_part; then
        not_run "$1" "another part"
    elif [ -n "${CI_LIST:-}" ]; then
        has_passed "$hash" "$1" || echo "$1"
    elif is_due "$1" "$hash"; then
        execute "$@"
        note_result "$hash" "$1" "$step_status"
    elif is_chosen "$1"; then
        not_run "$1" "passed before"
    else
        not_run "$1" skipped
    fi
}

# prepare NAME COMMAND...: installs what checks need. It shows nothing about the sources, so it is not recorded.
prepare() { if is_chosen "$1"; then execute "$@"; fi; }

# Only cargo knows whether the programs are those of the sources, so no pattern leaves this out.
build_programs() {
    if [ -n "${KAGAMI_BIN:-}" ]; then
        KAGAMI_BIN=$(realpath -m "$KAGAMI_BIN")
    else
        # With --examples, cargo gives the libraries the same features as `cargo test` does.
        execute build cargo build --workspace --locked --bins --examples
        [ "$step_status" = 0 ] || finish
        KAGAMI_BIN=$(realpath -m "${CARGO_TARGET_DIR:-target}/debug")
    fi
    export KAGAMI_BIN
}

# scenarios NAME OCCASION: a step in which `interop` records each scenario, so that a second try runs only the rest.
scenarios() {
    local folder=$passes/$sources/$1.scenarios record=()
    if [ -z "$unusual${CI_LIST:-}" ] && is_due "$1"; then
        record=(--passed "$folder")
        [ -z "${CI_AGAIN:-}" ] || rm -rf "$folder"
    fi
    step "$1" "$KAGAMI_BIN/interop" --for "$2" "${record[@]}"
}

# aside COMMAND...: runs steps in the background. `await_asides` prints their output.
aside() {
    (
        trap 'end_jobs; exit 130' TERM HUP
        "$@"
    ) >"$scratch/aside-${#asides[@]}" 2>&1 &
    asides+=($!)
}

await_asides() {
    local index
    for index in "${!asides[@]}"; do
        wait "${asides[index]}" || echo "FAILED          steps in the background ended early" >>"$scratch/summary"
        cat "$scratch/aside-$index"
    done
    asides=()
}

# Within a step, sudo cannot ask for a password.
ask_for_root() { [ -n "${CI_LIST:-}" ] || [ "$(id -u)" = 0 ] || sudo true; }

# Many CI services keep only the end of a log. `cargo test` goes on after a failure, so its messages are searched.
repeat_failures() {
    local output
    for output in "$scratch"/failed-*; do
        [ -e "$output" ] || continue
        printf '\n== from the failed step: %s\n' "${output#"$scratch"/failed-}"
        grep -a -m 3 -A 15 -E '^(---- .* stdout ----|FAILED )' "$output" || tail -n 20 "$output"
    done
}

# Says what has run and what has not, names the failed steps last, and ends the script.
finish() {
    await_asides
    [ -z "${CI_LIST:-}" ] || exit 0
    printf '\n== done in %d min %d s\n' $((SECONDS / 60)) $((SECONDS % 60))
    grep '^ok' "$scratch/summary" || true
    grep -vE '^(ok|FAILED)' "$scratch/summary" | sort --stable --key 1,1 || true
    if [ -n "$unusual" ]; then
        echo "No result was recorded, because the environment has $unusual"
    elif [ -n "$resumes" ]; then
        .ci/passed || true
    fi
    repeat_failures
    if grep '^FAILED' "$scratch/summary"; then exit 1; fi
    grep -vE '^ok .* s  build$' "$scratch/summary" | grep -qE '^(ok|passed before)' ||
        { echo "CI_STEPS and CI_SKIP have left no step to run" >&2; exit 2; }
    exit 0
}
