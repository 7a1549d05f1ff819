#!/usr/bin/env bash
# image.sh REPOSITORY [PROGRAMS]: builds the programs, the package, and the container image REPOSITORY:VERSION.
#   REPOSITORY   where you will push the image, such as registry.example.org/kagami
#   PROGRAMS     a folder with the four programs, if they are built already
# Needs all that package.sh and kerberos.sh need, and podman, docker or buildah. KAGAMI_BUILDER chooses among these.
set -euo pipefail
tree=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")/.." && pwd -P)
if [ $# -lt 1 ] || [ $# -gt 2 ] || [[ $1 == -* || ${1##*/} == *:* ]]; then
    echo "usage: image.sh REPOSITORY [PROGRAMS]. Give no tag: the tag is the version of the programs." >&2
    exit 2
fi
builder=${KAGAMI_BUILDER:-$(command -v podman || command -v docker || command -v buildah || true)}
[ -n "$builder" ] || { echo "image.sh: install podman, docker or buildah" >&2; exit 1; }

programs=${2:-${CARGO_TARGET_DIR:-$tree/target}/dist}
if [ $# = 1 ]; then
    cargo build --profile dist --locked --manifest-path "$tree/Cargo.toml"
    "$tree/scripts/kerberos.sh" "$programs"
fi

# A new folder, because the Containerfile installs every package that it finds.
context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
"$tree/scripts/package.sh" --fast "$programs" "$context" >/dev/null
rm "$context"/*.tar.gz
image=$1:$("$programs/kagami" --version | cut -d ' ' -f 2)
"$builder" build --file "$tree/scripts/package/Containerfile" --tag "$image" "$context"
echo "Built $image. To push it, run: ${builder##*/} push $image"
