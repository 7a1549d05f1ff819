# shellcheck shell=bash
# What .ci/run and .ci/release share (sourced, not run). A step that fails or hangs does not stop the later steps.

# A panic names its line without debug information too, and the builds are faster.
export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0} CARGO_PROFILE_DEV_DEBUG=0 CARGO_PROFILE_RELEASE_DEBUG=0
# The backtrace of an error that a test returns shows only the test runner, and pushes the message out of a log's end.
export RUST_LIB_BACKTRACE=0

# A step with a low priority can last as long as all steps beside it.
step_limit=60m
scratch=$(mktemp -d)
asides=()

end_jobs() {
    local job
    for job in $(jobs -pr); do kill "$job" 2>/dev/null || true; done
    wait
}
trap 'end_jobs; rm -rf "$scratch"' EXIT
trap 'exit 130' INT TERM HUP

# step NAME COMMAND...: runs a program, and notes its time and its result in the summary and in `step_status`.
step() {
    local name=$1 begin=$SECONDS result=ok
    shift
    printf '\n== %s (%s)\n' "$name" "$(date -u +%T)"
    # timeout passes a signal on to all processes of the step. Only `wait` lets this shell take a signal at once.
    # A job in the background would ignore SIGINT, which some tests send.
    timeout --verbose --kill-after 30 "$step_limit" env --default-signal=INT,QUIT "$@" </dev/null &
    step_status=0
    wait $! || step_status=$?
    [ "$step_status" = 0 ] || result=FAILED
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

# Lists all steps, the failed steps last, and ends the script.
finish() {
    await_asides
    printf '\n== done in %d min %d s\n' $((SECONDS / 60)) $((SECONDS % 60))
    sed '/^FAILED/d' "$scratch/summary"
    if grep '^FAILED' "$scratch/summary"; then exit 1; fi
    exit 0
}
