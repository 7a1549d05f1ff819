#!/usr/bin/env bash
# engine.sh ARGUMENTS: stands in for `docker` in the namespaces of check.sh. It knows only the commands of trial.sh.
# Each container has its own network, processes and volumes. A published port is forwarded to the container's address.
# It pulls nothing: SeaweedFS runs in Kagami's image, and Kafka runs from its jars.
#   ENGINE_STATE     a folder with `root`, the files of the image
#   ENGINE_COMPOSE   Docker Compose, which reads and checks the compose file
#   ENGINE_KAFKA     the folder that scripts/kafka/fetch.sh prints
set -euo pipefail
self=$(realpath "${BASH_SOURCE[0]}")
state=${ENGINE_STATE:?run scripts/package/check.sh instead}
root=$state/root

refuse() { echo "engine.sh: $*" >&2 && exit 125; }
field() { jq -r ".services.$1 | $2" "$state/services.json"; }
words_of() { jq -j ".services.$1 | ($2) | . + \"\\u0000\"" "$state/services.json"; }
address() { echo "10.92.0.$(jq ".services | keys | index(\"$1\") + 1" "$state/services.json")"; }

# attach SERVICE: gives the service a network and a name, and publishes its ports.
attach() {
    local host published target
    [ ! -e "/run/netns/$1" ] || return 0
    ip netns add "$1"
    ip link add "to-$1" up master containers type veth peer name eth0 netns "$1"
    ip -n "$1" address add "$(address "$1")/24" dev eth0
    ip -n "$1" link set eth0 up
    ip -n "$1" link set lo up
    echo "$(address "$1") $1" >>"$root/etc/hosts"
    while read -r host published target; do
        [ "$host" = 127.0.0.1 ] || refuse "$1 publishes port $published beyond loopback"
        socat "TCP-LISTEN:$published,bind=$host,fork,reuseaddr" "TCP:$(address "$1"):$target" &>/dev/null &
    done < <(field "$1" '.ports[]? | "\(.host_ip) \(.published) \(.target)"')
}

# Kafka's image turns each variable into a config in the same way.
become_kafka() {
    local config=$state/kafka.properties
    local java=(java -Xmx512m -XX:TieredStopAtLevel=1 -cp "$ENGINE_KAFKA/jars/*")
    field kafka '.environment | to_entries[] | "\(.key[6:] | ascii_downcase | gsub("_"; "."))=\(.value)"' >"$config"
    echo "log.dirs=$state/volumes/kafka" >>"$config"
    mount --bind "$root/etc/hosts" /etc/hosts
    "${java[@]}" kafka.tools.StorageTool format -c "$config" -t q1Sh-9_ISia_zwGINzRvyQ --ignore-formatted
    exec "${java[@]}" kafka.Kafka "$config"
}

# become SERVICE [COMMAND...]: the first process of a container.
become() {
    local name=$1 user=9092:9092 type source target mode words
    shift
    hostname "$name"
    [ "$name" != kafka ] || become_kafka
    [ "$name" != store ] || user=0:0
    mount -t proc proc "$root/proc"
    mount -t tmpfs tmpfs "$root/tmp"
    mount --rbind /dev "$root/dev"
    while read -r type target mode source; do
        mkdir -p "$root$target"
        if [ "$type" = volume ]; then
            source=$state/volumes/$source
            # A new volume gets the content and the owner of the image's folder.
            [ -e "$source" ] || cp -a "$root$target" "$source"
        fi
        mount --bind -o "$mode" "$source" "$root$target"
    done < <(field "$name" '.volumes[]? | "\(.type) \(.target) \(if .read_only then "ro" else "rw" end) \(.source)"')
    # A word can have several lines, so a NUL ends it.
    mapfile -d '' -t words < <(
        words_of "$name" '(.environment // {} | to_entries[] | "\(.key)=\(.value)"), .entrypoint[]?'
        [ $# != 0 ] || words_of "$name" '.command[]?'
    )
    exec chroot --userspec "$user" "$root" /usr/bin/env -i -C "$(field "$name" '.working_dir // "/"')" \
        PATH=/usr/bin HOME=/var/lib/kagami "${words[@]}" "$@"
}

launch() { exec nsenter "--net=/run/netns/$1" unshare --uts --pid --kill-child --mount-proc "$self" become "$@"; }

start() {
    [ ! -e "$state/$1.pid" ] || return 0
    attach "$1"
    launch "$@" &>>"$state/$1.log" &
    echo $! >"$state/$1.pid"
}

stop() {
    local parent
    parent=$(<"$state/$1.pid")
    pkill --parent "$parent" || true
    while pgrep --parent "$parent" >/dev/null; do sleep 0.2; done
    rm "$state/$1.pid"
}

start_healthy() {
    local test
    start "$1"
    mapfile -t test < <(field "$1" '.healthcheck.test[1:][]')
    until nsenter "--net=/run/netns/$1" "${test[@]}" 2>/dev/null; do
        kill -0 "$(<"$state/$1.pid")" || refuse "$1 has ended"
        sleep 1
    done
}

start_dependencies() {
    local name
    for name in $(field "$1" '.depends_on // {} | keys[]'); do
        start_dependencies "$name"
        case $(field "$1" ".depends_on.$name.condition") in
            service_completed_successfully) attach "$name"; (launch "$name") ;;
            service_started) start "$name" ;;
            service_healthy) start_healthy "$name" ;;
        esac
    done
}

case $* in
    "become "*) become "${@:2}" ;;
    network)
        mkdir -p /run/netns "$state/volumes"
        mount -t tmpfs tmpfs /run/netns
        echo "127.0.0.1 localhost" >"$root/etc/hosts"
        ip link set lo up
        ip link add containers up address 02:00:00:00:00:01 type bridge
        ip address add 10.92.0.254/24 dev containers
        ;;
    "run --detach --rm --name trial -p "*" kagami kagami "*)
        jq -R '. / ":" | {services: {trial: {ports: [{host_ip: .[0], published: .[1], target: .[2]}]}}}' \
            <<<"$7" >"$state/services.json"
        start trial "${@:9}"
        ;;
    "stop trial") stop trial && ip link delete to-trial ;;
    "compose up --wait "*)
        "$ENGINE_COMPOSE" --profile '*' config --format json >"$state/services.json"
        start_healthy "$4"
        ;;
    "compose run --rm "*)
        start_dependencies "$4"
        attach "$4"
        launch "${@:4}"
        ;;
    "compose stop "*) stop "$3" ;;
    "compose down" | "compose down --volumes")
        for file in "$state"/*.pid; do stop "$(basename "$file" .pid)"; done
        [ $# = 2 ] || rm -r "$state"/volumes/*
        ;;
    *) refuse "unknown command: $*" ;;
esac
