#!/usr/bin/env bash
# remote-storage.sh: compiles remote-storage/FolderStorage.java, and prints the value for Kafka's
# remote.log.storage.manager.class.path.
# shellcheck source=lib.sh
. "$(dirname -- "${BASH_SOURCE[0]}")/lib.sh"
need_fetched kafka
plugin=$INTEROP_DIR/remote-storage/FolderStorage.java
built=remote-storage-$KAFKA_VERSION-$(cksum <"$plugin" | cut -d' ' -f1)
# An old Kafka loads the plugin too.
once "$built" javac --release 17 -nowarn -cp "$(kafka_cp)" "$plugin" -d
printf '%s\n' "$INTEROP_CACHE/$built"
