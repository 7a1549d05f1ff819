#!/usr/bin/env bash
# decrypt.sh KEY_FILE FOLDER NAME: runs decrypt.py in an environment that has its library.
# shellcheck source=/dev/null
. "$(dirname -- "${BASH_SOURCE[0]}")/lib.sh"
install() { "${PYTHON:-python3}" -m venv "$1/venv" && "$1/venv/bin/pip" -q install cryptography==51.0.1; }
once cryptography install
exec "$INTEROP_CACHE/cryptography/venv/bin/python" "$INTEROP_DIR/decrypt.py" "$@"
