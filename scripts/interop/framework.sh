#!/usr/bin/env bash
# framework.sh CLASS BOOTSTRAP DIRECTORY: runs frameworks/CLASS.java, with its state and its log in DIRECTORY.
# With only CLASS the script fetches the jars and compiles the program.
. "$(dirname -- "${BASH_SOURCE[0]}")/lib.sh"
[ $# -eq 1 ] || [ $# -eq 3 ] || die "usage: framework.sh CLASS [BOOTSTRAP DIRECTORY]"
program=$INTEROP_DIR/frameworks/$1.java
case $1 in
  FlinkCopy) pom=$INTEROP_DIR/frameworks/flink.xml base='' ;;
  SpringCopy) pom=$INTEROP_DIR/frameworks/spring.xml base='' ;;
  StreamsCount) need_fetched kafka; pom=$INTEROP_DIR/streams/pom.xml base=$(kafka_cp): ;;
  # Like MirrorMaker 2, the file connectors are not served for the newest release.
  ConnectFiles) need_fetched mm2; pom=$INTEROP_DIR/frameworks/connect.xml base=$(mm2_cp): KAFKA_VERSION=$MM2_VERSION ;;
  *) die "no program $1" ;;
esac
fetch() {
  mvn -B -q -f "$pom" "-Dkafka.version=$KAFKA_VERSION" dependency:copy-dependencies -DoutputDirectory="$1" -DincludeScope=runtime
}
jars=$1-jars-$KAFKA_VERSION-$(rk_sum "$pom")
once "$jars" fetch
path="$base$INTEROP_CACHE/$jars/*"
compile() { javac -nowarn -proc:none -d "$1" -cp "$path" "$program"; }
built=$jars-$(rk_sum "$program")
once "$built" compile
[ $# -eq 3 ] || exit 0
exec "$RK_JAVA" -Xmx512M -XX:+UseSerialGC -XX:TieredStopAtLevel=1 "-Dlog4j2.configurationFile=$RK_HOME/log4j2-tool.xml" \
  -Dorg.slf4j.simpleLogger.defaultLogLevel=warn --add-opens=java.base/java.util=ALL-UNNAMED "-Djava.io.tmpdir=$3" \
  -cp "$path:$INTEROP_CACHE/$built" "$@" 2>>"$3/log"
