#!/usr/bin/env bash
# policies.sh: compiles policies/HostedPolicy.java, and prints the value for KAFKA_PLUGINS.
# shellcheck source=lib.sh
. "$(dirname -- "${BASH_SOURCE[0]}")/lib.sh"
need_fetched kafka
plugin=$INTEROP_DIR/policies/HostedPolicy.java
built=policies-$KAFKA_VERSION-$(cksum <"$plugin" | cut -d' ' -f1)
# An old Kafka loads the plugin too.
once "$built" javac --release 17 -nowarn -cp "$(kafka_cp)" "$plugin" -d
printf '%s\n' "$INTEROP_CACHE/$built"
