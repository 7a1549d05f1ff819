#!/bin/sh
# node.sh ROLE ID: runs a node from the folder that `kagami standby render` has written. The first run formats it.
set -eu
role=$1 folder=/files/berlin/$1-$2 config=/tmp/node.properties
sed "s|=/etc/kagami/|=$folder/|" "$folder/$role.properties" >$config
set -- --config $config --cluster-id "$(cat "$folder/cluster.id")" --ignore-formatted
[ "$role" = broker ] || set -- "$@" --add-scram-file "$folder/users"
kagami storage format "$@"
exec "kagami-$role" --config $config
