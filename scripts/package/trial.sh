#!/usr/bin/env bash
# trial.sh: runs the manual's `docker run` line and its trial with the compose file.
# Needs docker, jq, kcat and the image `kagami`.
set -Eeuo pipefail
cd "$(dirname -- "${BASH_SOURCE[0]}")/../.."
trap 'echo "failed in line $LINENO: $BASH_COMMAND" >&2' ERR
exec </dev/null
# A trial of the user keeps its volumes.
export COMPOSE_PROJECT_NAME=kagami-check

eval "$(grep '^docker run .* kagami dev' docs/start/install.md)"
timeout 60 sh -c 'until kcat -b 127.0.0.1:9092 -L >/dev/null 2>&1; do sleep 1; done'
seq 100 | kcat -b 127.0.0.1:9092 -P -t orders
[ "$(kcat -b 127.0.0.1:9092 -G billing -X auto.offset.reset=earliest -q -c 100 orders)" = "$(seq 100)" ]
docker stop trial

# shellcheck disable=SC2016 # The backticks are Markdown.
commands=$(sed -n '/^## A standby/,/^## /p' docs/standby/containers.md | sed -n '/^```sh/,/^```$/{/^```/!p}')
[[ $commands == *"mirror failover"* ]]
eval "$commands"

# New containers find their keys and metadata, and do not undo the failover.
docker compose down
docker compose run --rm connect
# Kafka is back and has no fence, so the status may have findings.
status=$(docker compose run --rm kagami status --cluster berlin --json) || true
jq -en --argjson status "$status" '$status.roles[0].role == "production"'
docker compose down --volumes
