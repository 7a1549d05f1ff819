#!/usr/bin/env bash
# fresh-build.sh: builds Kagami in a fresh Debian 12, to find a package that the build needs and that no list names.
# It runs the README's first command, builds kagami-kerberos with the manual's packages, and then runs the
# Containerfile's build stage, which compiles a whole release.
# Needs root, and what scripts/setup.sh installs. The packages come from the mirror that apt uses.
set -euo pipefail
self=$(realpath "${BASH_SOURCE[0]}")
cd "${self%/*}/../.."
refuse() { echo "fresh-build.sh: $*" >&2 && exit 1; }
step() { echo "== $1 (after $SECONDS s)"; }

# The builds get the caller's toolchain and crates. The caller downloads, so that its cache gets no files of root.
if [ "${1:-}" != --inside ]; then
    [ $# = 0 ] || refuse "this script takes no arguments"
    for manifest in Cargo.toml kerberos/Cargo.toml; do cargo fetch --quiet --locked --manifest-path "$manifest"; done
    as_root=(env)
    [ "$(id -u)" = 0 ] || as_root=(sudo env)
    work=$(mktemp -d -p /var/tmp)
    trap '"${as_root[@]}" rm -rf --one-file-system "$work"' EXIT
    trap 'exit 130' INT TERM HUP
    mkdir "$work/source"
    git ls-files -z --cached --others --exclude-standard |
        tar --create --null --files-from - --ignore-failed-read | tar --extract -C "$work/source"
    # All mounts and processes exist only in new namespaces. The kernel removes them when this script ends.
    "${as_root[@]}" PATH="$PATH:/usr/sbin" setpriv --pdeathsig KILL unshare --mount --pid --kill-child --mount-proc \
        "$self" --inside "$work" "$(rustc --print sysroot)" "${CARGO_HOME:-$HOME/.cargo}/registry"
    exit
fi
work=$2 toolchain=$3 registry=$4

# shellcheck disable=SC2016 # The backticks are Markdown.
{
    first_command=$(sed -n '/^```sh$/{n;s/ *#.*//p;q}' README.md)
    manual_packages=$(sed -n '/^## Make the package$/,/^```/p' docs/start/install.md | grep -oE '`[a-z0-9.+-]+`' |
        tr -d '`' | xargs) || refuse 'docs/start/install.md names no package under "Make the package"'
}
[[ $first_command == "cargo "* ]] || refuse "the README's first command is \"$first_command\", which builds nothing"
rust_image=$(sed -n 's/^FROM \(.*\) AS build$/\1/p' Containerfile)
[[ $rust_image == rust:*-slim-bookworm ]] || refuse "a fresh Debian 12 cannot stand for the image \"$rust_image\""

cd "$work"
mkdir tmp
# shellcheck disable=SC2016 # apt expands the field.
mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' 'Release: bookworm' | sed -n 1p)
[ -n "$mirror" ] || refuse "apt has no source for Debian 12 (bookworm)"
eval "$(apt-config shell http_proxy Acquire::http::Proxy)"
export http_proxy=${http_proxy:-} TMPDIR=$work/tmp BUILDAH_ISOLATION=chroot
# In a chroot, buildah needs no container engine.
builder() { buildah --root "$work/images" --runroot "$work/run" --storage-driver vfs "$@"; }
rust=(--volume "$toolchain:/opt/rust:ro" --volume "$registry/index:/opt/cargo/registry/index:ro"
    --volume "$registry/cache:/opt/cargo/registry/cache:ro")

step "a fresh Debian"
# Rust's slim image adds these three packages to Debian. They include the C compiler that the README asks for.
debootstrap --variant=minbase --include=ca-certificates,gcc,libc6-dev bookworm root "$mirror" >debootstrap.log 2>&1 ||
    { tail -n 20 debootstrap.log >&2 && exit 1; }
rm root/var/cache/apt/archives/*.deb
container=$(builder from scratch)
builder copy --quiet "$container" root /
builder config --env PATH=/opt/rust/bin:/usr/sbin:/usr/bin --env CARGO_HOME=/opt/cargo --env CARGO_NET_OFFLINE=true \
    "$container"
builder commit --quiet "$container" "$rust_image" >/dev/null

builder copy --quiet "$container" source /source
builder config --workingdir /source "$container"
run() { builder run "${rust[@]}" "$container" sh -ec "$1"; }
step "the README: $first_command"
run "$first_command"
step "the manual: $manual_packages"
run "apt-get update -qq; apt-get install -y -qq --no-install-recommends $manual_packages >/dev/null"
run scripts/kerberos.sh
builder rm "$container" >/dev/null

step "the Containerfile's build stage"
builder build --pull-never "${rust[@]}" --target build --file source/Containerfile source
step "done"
