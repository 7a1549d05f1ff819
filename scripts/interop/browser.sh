#!/usr/bin/env bash
# browser.sh [PROGRAM args…]: runs a program of this folder with selenium-webdriver and axe-core at hand.
# Without a program it only installs them. Needs Debian's chromium and chromium-driver.
. "$(dirname -- "${BASH_SOURCE[0]}")/lib.sh"
install() {
  echo '{"name":"browser","private":true}' >"$1/package.json"
  (cd "$1" && npm install --no-audit --no-fund --ignore-scripts selenium-webdriver@4.55.0 axe-core@4.14.2)
}
once browser install
[ $# -ge 1 ] || exit 0
CHROMIUM=$(command -v chromium) || die "install the package chromium"
CHROMEDRIVER=$(command -v chromedriver) || die "install the package chromium-driver"
export CHROMIUM CHROMEDRIVER NODE_PATH=$INTEROP_CACHE/browser/node_modules
exec node "$INTEROP_DIR/$1" "${@:2}"
