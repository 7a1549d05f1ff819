#!/usr/bin/env bash
# minio.sh: installs MinIO's server for the tests of object storage, and prints its folder.
set -euo pipefail
exec "$(dirname -- "${BASH_SOURCE[0]}")/conda-tools.sh" minio minio-server=2025.01.20.14.49.07
