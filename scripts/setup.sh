#!/usr/bin/env bash
# setup.sh: installs what CI needs beside the build itself: clients, their tools, and headers.
# Kafka's jars, npm and PyPI packages are fetched by the scripts that use them.
# Debian's Python, Go, JDK, Maven and Node.js are too old, so this script only checks their versions.
set -euo pipefail
# require NAME VERSION COMMAND...
require() {
  local found
  found=$("${@:3}" 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)*' | sed -n 1p) || true
  printf '%s\n' "$2" "$found" | sort --version-sort --check=quiet ||
    { echo "setup.sh: install $1 $2 or newer. This machine has ${found:-none}." >&2; exit 1; }
}
require Python 3.15 python3 --version
require Go 1.27 go version
require JDK 25 javac --version
require Maven 3.10 mvn --batch-mode --version
require Node.js 26 node --version
missing=() bare=()
command -v kcat >/dev/null 2>&1 || missing+=(kcat)
command -v shellcheck >/dev/null 2>&1 || missing+=(shellcheck)
command -v curl >/dev/null 2>&1 || missing+=(curl)
command -v openssl >/dev/null 2>&1 || missing+=(openssl)
[ -f /usr/include/librdkafka/rdkafka.h ] || missing+=(librdkafka-dev)
# For the build of librdkafka's own tests.
command -v g++ >/dev/null 2>&1 && command -v make >/dev/null 2>&1 || missing+=(g++ make)
[ -f /usr/include/openssl/ssl.h ] || missing+=(libssl-dev)
[ -f /usr/include/zlib.h ] || missing+=(zlib1g-dev)
[ -f /usr/include/zstd.h ] || missing+=(libzstd-dev)
[ -d /usr/include/rapidjson ] || missing+=(rapidjson-dev)
# For Kafka before 4.0.
[ -n "${REAL_KAFKA_OLD_JAVA:-}" ] || compgen -G '/usr/lib/jvm/java-17-openjdk-*/bin/java' >/dev/null ||
  missing+=(openjdk-17-jre-headless)
# For the console, the alerts, Kerberos and the package. What these packages recommend is large, and no test needs it.
for need in chromium:chromium chromedriver:chromium-driver promtool:prometheus debootstrap:debootstrap \
  lintian:lintian systemd-analyze:systemd dpkg-shlibdeps:dpkg-dev ip:iproute2 buildah:buildah \
  socat:socat jq:jq pgrep:procps pkg-config:pkg-config ssh:openssh-client \
  krb5kdc:krb5-kdc kadmin.local:krb5-admin-server krb5-config:libkrb5-dev; do
  PATH=$PATH:/usr/sbin command -v "${need%:*}" >/dev/null 2>&1 || bare+=("${need#*:}")
done
dpkg-query --status libclang-dev >/dev/null 2>&1 || bare+=(libclang-dev)
# For the benchmark that counts instructions.
command -v valgrind >/dev/null 2>&1 || bare+=(valgrind)
[ $((${#missing[@]} + ${#bare[@]})) -gt 0 ] || exit 0
sudo=; [ "$(id -u)" = 0 ] || sudo=sudo
$sudo apt-get update -qq
DEBIAN_FRONTEND=noninteractive $sudo apt-get install -y -qq "${missing[@]}" >/dev/null
DEBIAN_FRONTEND=noninteractive $sudo apt-get install -y -qq --no-install-recommends "${bare[@]}" >/dev/null
