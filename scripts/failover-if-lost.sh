#!/usr/bin/env bash
# failover-if-lost.sh COMMAND...: fails over if neither this machine nor the standby reaches the source.
# COMMAND must cut the source off from its clients. Exit codes: 0 failed over, 3 no outage, 1 an error.
set -euo pipefail
: "${1:?name the command that cuts the source off}" "${SOURCE_BROKERS:?}" "${STANDBY_API:?}" "${MIRROR:?}"
end() { echo "$2" >&2 && exit "$1"; }
[[ ${OUTAGE_SECONDS:=60} =~ ^[1-9][0-9]*$ ]] || end 1 "OUTAGE_SECONDS must be a positive number."
[[ $SOURCE_BROKERS, =~ ^([^:,\ ]+:[0-9]+,)+$ ]] || end 1 "SOURCE_BROKERS must be HOST:PORT,HOST:PORT..."

# api PATH [BODY] sets $answer. It probes each controller of the standby for 2 s, and keeps the one that answers.
ask() { answer=$(curl -sS --fail-with-body ${CURL_CONFIG:+--config "$CURL_CONFIG"} "$@" 2>&1); }
api() {
    for url in ${kept-} $STANDBY_API; do
        ask --max-time 2 "$url/v1/openapi.json" || continue
        ask --max-time 30 -H 'Content-Type: application/json' ${2:+--data "$2"} "$url/v1/mirrors/$MIRROR$1" || continue
        kept=$url && return
    done
    return 1
}

# 1. Confirm the outage from two places, for the whole time.
confirm() {
    for broker in ${SOURCE_BROKERS//,/ }; do
        if timeout 3 bash -c ": <\"\$0\"" "/dev/tcp/${broker/://}" 2>/dev/null; then end 3 "$broker answers."; fi
    done
    api "" || end 1 "Cannot ask the standby: $answer"
    [[ $answer == *'"code":"source_silent"'* ]] || end 3 "The standby reports no unreachable source."
}
SECONDS=0
while confirm && ((SECONDS < OUTAGE_SECONDS)); do sleep 1; done

# 2. A source that nobody reaches may still serve the clients at its own site.
"$@" || end 1 "The source was not cut off, so there is no failover."

# 3. With the same id, a repeated request only shows the operation.
printf -v id %08x "$SRANDOM" "$SRANDOM" "$SRANDOM" "$SRANDOM"
for _ in {1..120}; do
    if api /operations "{\"id\": \"$id\", \"kind\": \"failover\", \"fence_source\": true}"; then
        case $answer in *'"state":"done"'*) echo "$answer" && exit ;; *'"state":"running"'*) ;; *) break ;; esac
    fi
    sleep 1
done
end 1 "The source is cut off, but the failover has not finished: $answer"
