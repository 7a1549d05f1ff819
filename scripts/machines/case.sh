#!/usr/bin/env bash
# case.sh NAME: runs one case. check.sh starts it as the first process of new namespaces, and sets its variables.
set -Eeuo pipefail
[ $$ = 1 ] || { echo "case.sh: run check.sh instead" >&2 && exit 2; }
HERE=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")" && pwd -P)
SCRIPTS=${HERE%/*}
# The scenario `standby-page` has the application, and the checks that the page names.
SETUPS=$SCRIPTS/../tests/src/interop/manual/standby
case_name=$1
exec 2>&1 3>&1
umask 022
mount -t tmpfs -o mode=755 tmpfs "$WORK"
mkdir "$WORK"/{desk,tmp}
cd "$WORK/desk"
export HOME=$PWD TMPDIR=$WORK/tmp PATH=$WORK/workstation/usr/bin:$PATH

. "$HERE/machines.sh"
. "$HERE/production.sh"

explain_and_fail() {
    local name
    set +e
    timeout 20 kagami status --cluster berlin --timeout 10
    for name in "${!outer_process[@]}"; do
        echo "-- $name"
        cat "$WORK/machines/$name/console.log"
        journal_of "$name" --unit 'kagami-*' --output cat --grep 'WARN|ERROR|Failed|waits' --lines 8 | cut -c 1-300
        [ -z "$LOGS" ] || journal_of "$name" | install -D -m 644 /dev/stdin "$LOGS/$case_name/$name.log"
    done
    [ -z "$LOGS" ] || install -D -m 644 -t "$LOGS/$case_name" ./*.log "$WORK/kafka/node-1/server.log"
    # After `set +e`, the case would go on, and end as a success.
    exit 1
}
trap '[ $BASHPID != 1 ] ||
    { echo "FAILED in ${BASH_SOURCE[*]##*/}, lines ${BASH_LINENO[*]}: $BASH_COMMAND"; explain_and_fail; } >&3 2>&1' ERR
# The first process of a namespace gets only the signals that it handles.
trap 'exit 130' INT TERM HUP

step() { echo "-- $1 (after $SECONDS s)"; }

# begin ipv4|ipv6 PACKAGE: the workstation gets the package, and production starts.
begin() {
    lay_network "$1"
    dpkg-deb --extract "$2" "$WORK/workstation"
    start_kafka
    # shellcheck source=/dev/null
    . "$SETUPS/kafka.sh" >application.log
    ln -s "$KAFKA_DATA/__cluster_metadata-0" .
    start_producer
}

# describe_standby FLAGS...
describe_standby() {
    kagami standby init berlin.toml --source kafka-admin.properties --source-name paris --topic 'orders.*' "$@" \
        >init.log
}

# set_key TABLE LINE
set_key() {
    grep -qxF "[$1]" berlin.toml || echo "[$1]" >>berlin.toml
    sed -i "/^\[$1\]$/a $2" berlin.toml
}

add_broker() { sed -i "/^brokers = /s/]/, \"berlin-$1.example.com\"]/" berlin.toml; }

await_ready() { kagami status --cluster berlin --wait --timeout 120 >status.log; }

# The limit is far below the ten minutes after which a node gives up waiting for a safe stop.
apply() { kagami standby apply berlin.toml --kafka-metadata __cluster_metadata-0 --timeout 120 "$@"; }

# The dry run must see that something is owed, and the real run must leave nothing.
apply_change() {
    local code=0
    apply --dry-run "$@" >dry-run.log || code=$?
    [ $code = 4 ] || { cat dry-run.log && echo "the dry run ended with $code" && false; }
    apply --yes "$@" 2>&1 | cut -c 1-200
    expect 'Nothing to change.' apply --dry-run
}

# check_broker_works NAME TOPIC: the topic is copied whole, and this broker has replicas of it that are in sync.
check_broker_works() {
    eventually is_copied "$2" 600
    on "$1" "ls -d /var/lib/kagami/broker/$2-*" >/dev/null
    await_ready
}

# shellcheck source=/dev/null
. "$HERE/cases/$case_name.sh"
step "done"
