#!/usr/bin/env bash
# librdkafka.sh <bootstrap> [test numbers]
# librdkafka's own regression tests (C and C++, one program), built from the sources that the npm
# package @confluentinc/kafka-javascript carries. Only the tests that need a broker are run (-L), in quick mode (-Q),
# each in a process of its own, because the runner ends its whole process at the first test that times out.
# In quick mode some 26 tests do nothing and say PASSED, on real Kafka too. A pass within 0.2 s counts as skipped;
# with RDK_FULL=1 such a test is run again in full.
#   RDK_NPM            package and version (default @confluentinc/kafka-javascript@1.11.1: librdkafka 2.16.0)
#   RDK_PARALLEL       tests at once (default 2)
#   RDK_TEST_S         seconds for one test (default 400; full ones get four times as long)
#   TEST_KAFKA_VERSION broker version that the tests assume (default 4.4.0: share groups on)
#   RDK_GROUP_PROTOCOL classic (default) or consumer (KIP-848 groups everywhere)
#   RDK_CONF           more lines for test.conf, e.g. "security.protocol=sasl_plaintext\nsasl.mechanisms=..."
#   SUITE_SKIP         comma-separated numbers to leave out
#   KAFKA_PATH         a Kafka with bin/kafka-topics.sh and kafka-acls.sh; default: stand-ins that run the
#                      Java tools from Maven (tests 0052 0077 0098 0109 0115 0119 need it)
# Needs gcc, g++, make, javac, the OpenSSL, zlib and zstd headers, and for four tests rapidjson-dev. Test 0103
# makes topics of replication factor 3; 0081, 0115 and 0119 want an authorizer that allows what no ACL forbids.
# The tests of share groups want group.share.min.record.lock.duration.ms=1000.
. "$(dirname -- "${BASH_SOURCE[0]}")/lib.sh"
PKG=${RDK_NPM:-@confluentinc/kafka-javascript@1.11.1}
D=$SUITE_CACHE/librdkafka-$(printf '%s' "$PKG" | tr -c 'A-Za-z0-9.\n' '-')
if [ ! -x "$D/src/tests/test-runner" ] || ! grep -q 'WITH_ZSTD 1' "$D/src/config.h"; then
  rm -rf "$D"; mkdir -p "$D/npm"
  (cd "$D/npm" && lo npm pack --silent "$PKG" && tar xzf ./*.tgz) >>"$SUITE_LOG" 2>&1 || setup_failed "npm pack $PKG"
  mv "$D/npm/package/deps/librdkafka" "$D/src" || setup_failed "$PKG carries no librdkafka"
  rm -rf "$D/npm"
  # RapidJSON 1.1.0 has an error in an unused template, which GCC refuses. Four tests would then skip themselves.
  (cd "$D/src" && lo ./configure --CXXFLAGS=-Wno-template-body --enable-zstd --disable-lz4-ext --disable-sasl --disable-curl && lo make -j2 libs && lo make -C tests -j2 test-runner) >>"$SUITE_LOG" 2>&1 || setup_failed "build"
fi
cd "$D/src/tests" || setup_failed "no sources"
C=$D/test.conf
# By default the runner multiplies its time limits by 2.7, and the tests count on that. With -p1 the runner does not.
printf '%b\n' "metadata.broker.list=$BOOT" test.topic.random=true test.timeout.multiplier=2.7 "${RDK_CONF:-}" >"$C"
if [ -z "${KAFKA_PATH:-}" ]; then
  KAFKA_PATH=$D/kafka-path; mkdir -p "$KAFKA_PATH/bin"; fetch_kafka_tools; J=$KAFKA_TOOLS/jars
  for p in topics:TopicCommand acls:AclCommand configs:ConfigCommand; do
    printf '#!/bin/sh\nexec java -Xmx256m -XX:TieredStopAtLevel=1 -Dlog4j2.configurationFile=%s/../log4j2.properties -cp "%s/*" org.apache.kafka.tools.%s "$@"\n' "$J" "$J" "${p#*:}" >"$KAFKA_PATH/bin/kafka-${p%%:*}.sh"
  done
  ln -sfn "$J" "$KAFKA_PATH/libs"
  printf '#!/bin/sh\nexec java -Xmx256m -XX:TieredStopAtLevel=1 -cp "$CLASSPATH:%s/*" "$@"\n' "$J" \
    >"$KAFKA_PATH/bin/kafka-run-class.sh"
  chmod +x "$KAFKA_PATH"/bin/*.sh
fi
export KAFKA_PATH BROKERS=$BOOT
# With this variable the suite skips test 0055, so the counts would depend on who calls the script.
unset CI
export RDKAFKA_TEST_CONF=$C TEST_KAFKA_VERSION=${TEST_KAFKA_VERSION:-4.4.0} TESTS_SKIP=${SUITE_SKIP:-}
export TEST_CONSUMER_GROUP_PROTOCOL=${RDK_GROUP_PROTOCOL:-classic} LD_LIBRARY_PATH=../src:../src-cpp
# The tests from 8000 on are for runs by hand: 8000 never ends, and 8001 uses no broker.
[ $# -gt 0 ] || set -- $(ls | grep -oE '^0[0-9]{3}' | sort -u)
O=$D/results; rm -rf "$O"; mkdir -p "$O"
run() { # NUMBER SECONDS [-Q]: rows "NAME STATUS SECONDS" of the runner's table, or one of our own where the process was ended
  TESTS=$1 timeout -k 5 "$2" ./test-runner ${3:-} -L -p1 >"$O/$1.log" 2>&1 </dev/null; local rc=$?
  sed 's/\x1b\[[0-9;]*m//g' "$O/$1.log" | awk -F'|' '/^\| *[0-9][0-9][0-9][0-9]_/ {gsub(/[ s]/,"",$4); gsub(/ /,"",$2); gsub(/ /,"",$3); print $2, $3, $4}' >"$O/$1.rows"
  [ -s "$O/$1.rows" ] || [ $rc = 0 ] || echo "$1 FAILED(ended:$rc) $2" >"$O/$1.rows"
}
one() {
  case ",$TESTS_SKIP," in *",$1,"*) return 0;; esac
  # In quick mode 0082 skips itself. On a busy machine the tests of share groups may take more than 0.2 s to do nothing.
  case ${RDK_FULL:+$1} in 0082 | 017? | 018?) run "$1" $((${RDK_TEST_S:-400} * 4)); return 0;; esac
  run "$1" "${RDK_TEST_S:-400}" -Q
  awk '$2 == "PASSED" && $3 < 0.2 {found = 1} END {exit !found}' "$O/$1.rows" || return 0
  if [ -n "${RDK_FULL:-}" ]; then run "$1" $((${RDK_TEST_S:-400} * 4))
  else awk '$2 == "PASSED" && $3 < 0.2 {$2 = "SKIPPED(idle)"} {print}' "$O/$1.rows" >"$O/$1.new"; mv "$O/$1.new" "$O/$1.rows"; fi
}
export -f run one; export O
bounded xargs -P "${RDK_PARALLEL:-2}" -I{} bash -c 'one {}' < <(printf '%s\n' "$@")
n() { cat "$O"/*.rows 2>/dev/null | grep -cE " $1"; }
cat "$O"/*.rows 2>/dev/null | sed -n 's/ FAILED.*//p' | report "$(n PASSED)" "$(n FAILED)" "$(n SKIPPED)"
