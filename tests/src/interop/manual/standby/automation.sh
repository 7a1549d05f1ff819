# shellcheck shell=bash
# What docs/reference/http-api.md expects its reader to have. The standby is one machine at the address of the
# second controller, so each request must get past a controller that is down.

kagami standby init berlin.toml --source kafka-admin.properties --one-machine "$MACHINE" \
    --bucket "$BUCKET" --bucket-endpoint "$STORE"
kagami standby render berlin.toml
sh berlin/install.sh
eventually kagami status --cluster berlin --wait
echo shop-secret | kagami user create --cluster berlin --user shop --password-stdin

echo mirror-secret | tee mirror.password | at_kafka user create --user mirror --password-stdin
grant() { at_kafka acl add --principal User:mirror --operation "$@"; }
grant read,describe-configs,alter-configs,write,create,alter --topic orders --pattern prefixed
grant describe,describe-configs,alter --cluster
grant describe --topic __consumer_offsets
grant read --group '*'
