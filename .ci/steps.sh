# shellcheck shell=bash
# What the scripts of this folder share (sourced, not run). A step that fails or hangs does not stop the later steps.
#   CI_STEPS   a regular expression: only the steps whose names match it run
#   CI_SKIP    a regular expression: the steps whose names match it do not run

# With this, a test fails if it cannot mount a small disk. `CI= .ci/run` leaves such checks out.
export CI=${CI-true}
# The backtrace of an error that a test returns shows only the test runner, and pushes the message out of a log's end.
export RUST_LIB_BACKTRACE=0

# A step with a low priority can last as long as all steps beside it.
step_limit=60m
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

is_chosen() { [[ $1 =~ ${CI_STEPS:-.} ]] && ! [[ $1 =~ ${CI_SKIP:-^$} ]]; }

# step NAME COMMAND...: runs a program, and notes its time and its result in the summary and in `step_status`.
step() {
    local name=$1 begin=$SECONDS result=ok output
    shift
    step_status=0
    if ! is_chosen "$name"; then
        printf 'skipped         %s\n' "$name" >>"$scratch/summary"
        return
    fi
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
    printf '%-6s %5d s  %s\n' "$result" $((SECONDS - begin)) "$name" | tee -a "$scratch/summary"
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
ask_for_root() { [ "$(id -u)" = 0 ] || sudo true; }

# Many CI services keep only the end of a log. `cargo test` goes on after a failure, so its messages are searched.
repeat_failures() {
    local output
    for output in "$scratch"/failed-*; do
        [ -e "$output" ] || continue
        printf '\n== from the failed step: %s\n' "${output#"$scratch"/failed-}"
        grep -a -m 3 -A 15 -E '^(---- .* stdout ----|FAILED )' "$output" || tail -n 20 "$output"
    done
}

# Lists all steps, the failed steps last, and ends the script.
finish() {
    await_asides
    repeat_failures
    printf '\n== done in %d min %d s\n' $((SECONDS / 60)) $((SECONDS % 60))
    sed '/^FAILED/d' "$scratch/summary"
    if grep '^FAILED' "$scratch/summary"; then exit 1; fi
    grep -q '^ok' "$scratch/summary" || { echo "CI_STEPS and CI_SKIP have left no step to run" >&2; exit 2; }
    exit 0
}
