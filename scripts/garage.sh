#!/usr/bin/env bash
# garage.sh: installs Garage for the tests of object storage, and prints its folder.
set -euo pipefail
exec "$(dirname -- "${BASH_SOURCE[0]}")/conda-tools.sh" garage garage=2.2.0
