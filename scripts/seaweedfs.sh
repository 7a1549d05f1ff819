#!/usr/bin/env bash
# seaweedfs.sh: installs SeaweedFS for the tests of object storage, and prints its folder.
set -euo pipefail
exec "$(dirname -- "${BASH_SOURCE[0]}")/conda-tools.sh" seaweedfs seaweedfs=4.18
