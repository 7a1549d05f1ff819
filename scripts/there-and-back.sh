#!/usr/bin/env bash
# there-and-back.sh STEP...: moves production from paris to berlin and back, with only curl.
# The steps: create, failover, failback, home. PARIS_API and BERLIN_API list the controllers' URLs.
set -euo pipefail

# api SITE METHOD PATH [BODY] sets $answer. It probes each controller for 2 s, and keeps the one that answers.
declare -A kept
api() {
    local urls=${1}_API url deadline=$((SECONDS + 60))
    answer="no controller answers"
    while ((SECONDS < deadline)); do
        for url in ${kept[$1]-} ${!urls}; do
            curl -sS --max-time 2 -o /dev/null "$url/v1/openapi.json" || continue
            answer=$(curl -sS --connect-timeout 3 --max-time 30 -w ' %{http_code}' -X "$2" "$url/v1/$3" \
                -H 'Content-Type: application/json' ${4:+--data-binary "$4"}) || continue
            case ${answer##* } in 2??) kept[$1]=$url && return ;; 503) ;; *) break 2 ;; esac
        done
        sleep 0.2
    done
    echo "$1: $2 $3: $answer" >&2
    exit 1
}

# With an id, a repeated request starts no second operation.
new_id() { printf -v id %08x "$SRANDOM" "$SRANDOM" "$SRANDOM" "$SRANDOM"; }
start() { api "$1" POST "mirrors/$2/operations" "{\"id\": \"$id\", \"kind\": \"$3\"${4:+, $4}}"; }
finish() {
    while api "$1" GET "operations/$id?wait_ms=10000"; do
        echo "$1: ${answer% *}"
        case $answer in *'"state":"done"'*) return ;; *'"state":"running"'*) ;; *) exit 1 ;; esac
    done
}
await() {
    until api "$1" GET "mirrors/$2" && [[ $answer == *"\"$3\":true"* && $answer != *"\"$3\":false"* ]]; do
        echo "$1: ${answer% *}"
        sleep 1
    done
}

for step in "${@:?name a step}"; do
    new_id
    case $step in
        create)
            api BERLIN PUT mirrors/dr "{\"configs\": {\"bootstrap.servers\": \"$PARIS_BROKERS\"}}"
            start BERLIN dr add # all topics, also those that paris gets later
            finish BERLIN
            await BERLIN dr ready
            ;;
        failover)
            start BERLIN dr failover
            finish BERLIN
            ;;
        failback)
            api PARIS PUT mirrors/back \
                "{\"way_back\": true, \"configs\": {\"bootstrap.servers\": \"$BERLIN_BROKERS\"}}"
            start PARIS back failback "${CONSENT:+\"consent\": $CONSENT}"
            finish PARIS
            await PARIS back ready
            ;;
        home)
            start PARIS back switchover_copy
            start BERLIN dr switchover_source
            finish PARIS
            finish BERLIN
            ;;
        *) echo "unknown step: $step" >&2 && exit 2 ;;
    esac
done
