#!/usr/bin/env bash
# go.sh PROGRAM args…: runs a program of this folder with franz-go or sarama. Each state of the source is built once.
. "$(dirname -- "${BASH_SOURCE[0]}")/lib.sh"
[ $# -ge 1 ] || die "usage: go.sh PROGRAM args…"
program=$INTEROP_DIR/$1; shift
# The version and the caches of ../suites/franz_go.sh, so that Go compiles the client only once.
suites=${SUITE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kafka-suites}
export GOMODCACHE=$suites/gomod GOCACHE=$suites/gocache GOFLAGS=-mod=mod
case $program in
  */sarama.go) modules=(github.com/Shopify/sarama@v1.38.1) ;;
  *) modules=(github.com/twmb/franz-go@v1.22.6 github.com/twmb/franz-go/pkg/kadm@v1.20.1) ;;
esac
build() {
  cp "$program" "$1" && cd "$1" && go mod init program && go get "${modules[@]}" && go build
}
built=go-$(cksum <"$program" | cut -d' ' -f1)
once "$built" build
exec "$INTEROP_CACHE/$built/program" "$@"
