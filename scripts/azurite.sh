#!/usr/bin/env bash
# azurite.sh: installs Microsoft's emulator of Azure Blob Storage for the tests of object storage, and prints its folder.
. "$(dirname -- "${BASH_SOURCE[0]}")/interop/lib.sh"
install() {
  echo '{"name":"tests","private":true}' >"$1/package.json"
  (cd "$1" && npm install --no-audit --no-fund --ignore-scripts azurite@3.38.0)
}
once azurite install
echo "$INTEROP_CACHE/azurite/node_modules/.bin"
