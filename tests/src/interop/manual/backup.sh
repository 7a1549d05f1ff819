# shellcheck shell=bash
# What docs/backup/backup.md expects its reader to have.
# backup.rs sets KAFKA and NEW_KAFKA.

kagami topic create --bootstrap-server "$KAFKA" --topic orders --partitions 1
kagami topic create --bootstrap-server "$KAFKA" --topic customers --partitions 1 --config cleanup.policy=compact
printf 'order-%s\n' 0 1 2 | kcat -b "$KAFKA" -P -t orders
printf '%s\n' ada:London grace:Arlington | kcat -b "$KAFKA" -P -t customers -K:
kcat -b "$KAFKA" -G billing -X auto.offset.reset=earliest -c 2 orders

echo "bootstrap.servers=$KAFKA" >kafka.properties
echo "bootstrap.servers=$NEW_KAFKA" >kafka-admin.properties
mkdir first-backup
export XDG_STATE_HOME=$PWD/state
