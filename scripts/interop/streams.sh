#!/usr/bin/env bash
# streams.sh BOOTSTRAP DIRECTORY: runs streams/$STREAMS_PROGRAM.java (WordCount), with its state and its log in DIRECTORY.
# Without arguments the script only fetches Kafka Streams and compiles the programs.
. "$(dirname -- "${BASH_SOURCE[0]}")/lib.sh"
need_fetched kafka
build() {
  mvn -B -q -f "$INTEROP_DIR/streams/pom.xml" "-Dkafka.version=$KAFKA_VERSION" dependency:copy-dependencies \
    -DoutputDirectory="$1" -DincludeScope=runtime && javac --release "$RK_JAVA_NEEDED" -nowarn -d "$1" -cp "$1/*" "$INTEROP_DIR"/streams/*.java
}
built=streams-$KAFKA_VERSION-$(cat "$INTEROP_DIR"/streams/{pom.xml,*.java} | cksum | cut -d' ' -f1)
once "$built" build
[ $# -gt 0 ] || exit 0
[ $# -eq 2 ] || die "usage: streams.sh BOOTSTRAP DIRECTORY"
exec "$RK_JAVA" -Xmx256M -XX:+UseSerialGC -XX:TieredStopAtLevel=1 "-Dlog4j2.configurationFile=$RK_HOME/log4j2-tool.xml" \
  "-Djava.io.tmpdir=$2" -cp "$(kafka_cp):$INTEROP_CACHE/$built:$INTEROP_CACHE/$built/*" "${STREAMS_PROGRAM:-WordCount}" "$@" 2>"$2/log"
