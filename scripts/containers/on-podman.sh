#!/usr/bin/env bash
# on-podman.sh [CASE...]: the cases of `check.sh compose`. A failed case does not stop the later ones.
# shellcheck disable=SC2317,SC2329 # The cases are called by their names.
set -uo pipefail
tree=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")/../.." && pwd -P)
export COMPOSE_PROJECT_NAME=kagami-check COMPOSE_FILE=$tree/deploy/compose/compose.yaml COMPOSE_PROGRESS=quiet
kafka=127.0.0.1:29092
backlog_partitions=64 backlog_records=6000

fail() { echo "$*" >&2 && exit 1; }
state() { podman inspect --format "{{.State.$2}}" "$1"; }
has_logged() { [[ $(podman logs "$1" 2>&1) == *"$2"* ]]; }
is_unhealthy() { ! podman healthcheck run "$1"; }

# await CONTAINER COMMAND...: fails at once if the container has ended.
await() {
    local deadline=$((SECONDS + 300))
    until [ "$(podman inspect --format '{{.RestartCount}}' "$1")" = 0 ] && "${@:2}" &>/dev/null; do
        [ "$(state "$1" OOMKilled)" = false ] || fail "$1 has exceeded its memory limit"
        [ "$(state "$1" Running)" = true ] || fail "$1 has ended with exit code $(state "$1" ExitCode)"
        [ "$(podman inspect --format '{{.RestartCount}}' "$1")" = 0 ] || fail "$1 has crashed"
        ((SECONDS < deadline)) || fail "waited in vain for: ${*:2}"
        sleep 1
    done
}

# expect_refusal PATTERN ARGUMENT...: runs a container that must fail with such a message.
expect_refusal() {
    local output
    if output=$(timeout 60 podman run --rm "${@:2}" 2>&1); then fail "no refusal: $output"; fi
    grep -qE -- "$1" <<<"$output" || fail "the refusal lacks \"$1\": $output"
}

# Records of 100 kB that do not compress, together more than twice the memory limit.
start_kafka_with_backlog() {
    docker compose up --wait kafka store
    kagami topic create --bootstrap-server "$kafka" --topic backlog --partitions "$backlog_partitions"
    head -c $((backlog_records * 75000)) /dev/zero | openssl enc -aes-128-ctr -K 00 -iv 00 2>/dev/null |
        base64 --wrap 100000 | kcat -b "$kafka" -P -t backlog -X sticky.partitioning.linger.ms=0
}

the_pages_commands_work() { env -u COMPOSE_FILE "$tree/scripts/package/trial.sh"; }

no_layer_keeps_the_package() {
    local layer layers=0
    podman save --quiet --format docker-dir --output saved kagami
    for layer in $(jq -r '.layers[].digest | ltrimstr("sha256:")' saved/manifest.json); do
        tar --list --file "saved/$layer" >>files
        layers=$((layers + 1))
    done
    grep -q 'usr/bin/kagami-broker$' files || fail "none of $layers layers has the broker"
    if grep 'kagami_.*\.deb$' files; then fail "a layer keeps the package"; fi
}

the_health_check_follows_readiness() {
    # The controller shares the broker's loopback address, which the shipped configs name.
    local id daemon
    id=$(kagami storage random-uuid)
    for daemon in controller broker; do
        podman run --rm -v "$daemon:/var/lib/kagami" kagami \
            kagami storage format --config "/etc/kagami/$daemon.properties" --cluster-id "$id"
    done
    podman run --detach --name broker -v broker:/var/lib/kagami kagami
    await broker podman exec broker bash -c '</dev/tcp/127.0.0.1/9492'
    is_unhealthy broker || fail "a broker without a controller is healthy"
    podman run --detach --name controller --network container:broker -v controller:/var/lib/kagami kagami \
        kagami-controller --config=/etc/kagami/controller.properties --override metrics.listener=0.0.0.0:9999
    await controller podman healthcheck run controller
    await broker podman healthcheck run broker
    [[ $(podman exec controller kagami-healthcheck) == *":9999 answers with 200"* ]]

    podman run --detach --name dev kagami kagami dev
    await dev podman healthcheck run dev
    podman run --detach --init --name idle kagami sleep 600
    is_unhealthy idle || fail "a container without a server is healthy"
}

the_first_process_ends_at_sigterm() {
    # Nothing listens at this port of the container, so the command keeps waiting.
    podman run --detach --name waiting kagami kagami status --bootstrap-server 127.0.0.1:1 --wait --timeout 600
    podman run --detach --name dev kagami kagami dev
    await dev podman healthcheck run dev
    local name
    for name in waiting dev; do
        [ "$(state "$name" Running)" = true ] || fail "$name has ended by itself"
        podman stop --time 20 "$name"
        [ "$(state "$name" ExitCode)" != 137 ] || fail "$name has ignored SIGTERM"
    done
}

dev_on_a_read_only_root_gives_advice_that_works() {
    local read_only=(--read-only --read-only-tmpfs=false kagami kagami dev)
    expect_refusal --directory "${read_only[@]}"
    podman run --detach --name dev "${read_only[@]}" --directory /var/lib/kagami/dev
    await dev podman exec dev kagami status --bootstrap-server 127.0.0.1:9092 --timeout 5
}

permission_denied_names_the_user_id() {
    install -d -m 755 of-root
    local foreign=(--user 4711 -v "$PWD/of-root:/var/lib/kagami" kagami kagami)
    expect_refusal 'Permission denied.*4711' "${foreign[@]}" dev --directory /var/lib/kagami/dev
    expect_refusal 'Permission denied.*4711' "${foreign[@]}" storage format --config /etc/kagami/broker.properties \
        --cluster-id "$(kagami storage random-uuid)"
}

a_store_that_ends_with_its_container_is_refused() {
    # The refusal comes before the first request to Kafka, so none has to listen.
    local backup=(kagami kagami backup run --from 127.0.0.1:1 --to /var/backups/kagami --directory /var/lib/kagami/b)
    install -d -m 1777 on-host
    podman run --detach --name own "${backup[@]}"
    podman run --detach --name memory --tmpfs /var/backups/kagami "${backup[@]}"
    podman run --detach --name mounted -v "$PWD/on-host:/var/backups/kagami" "${backup[@]}"
    podman wait own memory mounted
    has_logged own "lost when the container is removed"
    has_logged memory "lies in memory"
    [ "$(state own ExitCode) $(state memory ExitCode) $(state mounted ExitCode)" = "2 2 3" ]
    if has_logged mounted "backup is lost"; then fail "a folder of the host counts as lost"; fi
}

a_broker_with_256_mib_copies_its_backlog() {
    echo 'services: {broker: {mem_limit: 256m, memswap_limit: 256m}}' >limit.yaml
    COMPOSE_FILE+=:$PWD/limit.yaml
    start_kafka_with_backlog
    docker compose run --rm connect
    local broker=$COMPOSE_PROJECT_NAME-broker-1
    [ "$(podman inspect --format '{{.HostConfig.Memory}}' "$broker")" = $((256 << 20)) ]
    has_copied() {
        docker compose run --rm kagami mirror describe --cluster berlin --json --timeout 10 |
            jq -e "map(select(.topic == \"backlog\").destination_offset) | add == $backlog_records"
    }
    await "$broker" has_copied
}

the_pages_backup_survives_its_backlog_and_a_lost_volume() {
    start_kafka_with_backlog
    seq 100 | kcat -b "$kafka" -P -t orders
    echo bootstrap.servers=kafka:9092 >kafka.properties
    printf '%s\n' AWS_ENDPOINT_URL=http://store:8333 AWS_ACCESS_KEY_ID=trial AWS_SECRET_ACCESS_KEY=only-for-a-trial \
        >store.env
    chown 1000 kafka.properties && chmod 600 kafka.properties
    cp --preserve kafka.properties kafka-admin.properties

    # The page's reader is an ordinary user, whose containers reach Kafka and the store.
    id() { echo 1000; }
    docker() { podman "$1" --network "${COMPOSE_PROJECT_NAME}_default" --memory 256m --memory-swap 256m "${@:2}"; }
    local blocks
    # shellcheck disable=SC2016 # The backticks are Markdown.
    mapfile -d '' -t blocks < <(sed -n '/^## A backup/,/^## /p' "$tree/docs/standby/containers.md" |
        sed -n '/^```sh/,/^```$/{/^```sh/d;s/^```$/\x00/;p}')
    local start=${blocks[0]} check=${blocks[1]} restore="${blocks[2]%$'\n'} --yes"
    if eval "$check"; then fail "the check accepts an empty store"; fi
    eval "$start"
    await backup has_logged backup "The backup has caught up"
    await backup podman healthcheck run backup
    eval "$check"

    podman logs backup
    podman rm --force --time 0 backup
    podman volume rm backup
    seq 101 200 | kcat -b "$kafka" -P -t orders
    eval "$start"
    await backup has_logged backup "The backup has caught up"
    podman logs backup
    eval "$check"
    eval "$restore"
    # Only a restore whose notes outlive its container can continue.
    compgen -G "$(podman volume inspect --format '{{.Mountpoint}}' restore)/.local/state/kagami/restore-*"
    eval "${restore//orders/backlog}"
    [ "$(kcat -b "$kafka" -C -t restored-orders -e -q)" = "$(seq 200)" ]
    [ "$(kcat -b "$kafka" -C -t restored-backlog -e -q -f '%o\n' | wc -l)" = "$backlog_records" ]
    podman stop --time 30 backup
    [ "$(state backup ExitCode)" = 0 ]
}

[ $# != 0 ] || set -- the_pages_commands_work no_layer_keeps_the_package the_health_check_follows_readiness \
    the_first_process_ends_at_sigterm dev_on_a_read_only_root_gives_advice_that_works \
    permission_denied_names_the_user_id a_store_that_ends_with_its_container_is_refused \
    a_broker_with_256_mib_copies_its_backlog the_pages_backup_survives_its_backlog_and_a_lost_volume
status=0
for name; do
    begin=$SECONDS result=ok log=/var/log/$name.log
    (
        set -Ee
        trap 'echo "failed in line $LINENO: $BASH_COMMAND" >&2' ERR
        cd "$(mktemp -d -p "$CHECK_WORK")"
        "$name"
    ) </dev/null &>"$log"
    # shellcheck disable=SC2181 # Within a condition, `set -e` would have no effect.
    if [ $? != 0 ]; then
        result=FAILED status=1
        for container in $(podman ps --all --format '{{.Names}}'); do
            echo "-- $container: $(state "$container" Status)"
            podman logs --tail 10 "$container" 2>&1 | cut -c -300
        done
        tail -n 20 "$log"
    fi
    podman rm --all --force --time 0 >/dev/null
    podman volume rm --all >/dev/null
    printf '%-6s %5d s  %s\n' $result $((SECONDS - begin)) "${name//_/ }"
done
exit $status
