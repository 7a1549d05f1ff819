# shellcheck shell=bash
# What docs/standby/change-and-upgrade.md expects its reader to have.
# mirrormaker.rs sets PARIS, MADRID, BERLIN and KAFKA_TOOL.

export KAGAMI_CLUSTERS=$PWD
echo "bootstrap.servers=$PARIS" >paris.properties
echo "bootstrap.servers=$BERLIN" >berlin.properties
kagami topic create --cluster paris --topic orders --partitions 1
printf 'order-%s\n' 0 1 2 | kcat -P -b "$PARIS" -t orders
kcat -b "$PARIS" -G billing -X auto.offset.reset=earliest -c 2 orders

printf '%s\n' clusters=paris,madrid "paris.bootstrap.servers=$PARIS" "madrid.bootstrap.servers=$MADRID" \
    'paris->madrid.enabled=true' 'paris->madrid.topics=orders.*' sync.topic.configs.interval.seconds=1 \
    {,{offset-syncs,checkpoints,heartbeats}.topic.,{config,offset,status}.storage.}replication.factor=1 \
    {offset,status}.storage.partitions=1 >mm2.properties

start_mirror_maker() {
    "$KAFKA_TOOL" connect-mirror-maker "$1" --clusters madrid >mirror-maker.log 2>&1 &
    mirror_maker=$!
    await_at_madrid paris.orders
}

await_at_madrid() {
    until described=$(kagami topic describe --bootstrap-server "$MADRID" --topic paris.orders 2>/dev/null) &&
        [[ $described == *"$1"* ]]; do
        kill -0 "$mirror_maker"
        sleep 0.5
    done
}

# A config that is set after the fence shows that MirrorMaker has read the fence too.
require_no_fence_at_madrid() {
    kagami topic alter --cluster paris --topic orders --config segment.ms=7200000
    await_at_madrid 7200000
    [[ $described != *max.message.bytes* && $described != *gzip* ]]
}
