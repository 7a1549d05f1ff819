#!/usr/bin/env bash
# tools.sh [helm|cluster]: installs programs from conda-forge into the user's cache, and prints their folder.
#   helm      only Helm (the default)
#   cluster   Helm, kubectl, etcd, kube-apiserver and kube-controller-manager
# Use it as: PATH=$(scripts/kubernetes/tools.sh):$PATH
set -euo pipefail
choice=${1:-helm}
packages=(kubernetes-helm=4.2.0)
case $choice in
    helm) ;;
    cluster) packages+=(kubernetes-server=1.34.3 kubernetes-client=1.34.3 etcd=3.4.16) ;;
    *) echo "usage: tools.sh [helm|cluster]" >&2 && exit 2 ;;
esac

cache=${XDG_CACHE_HOME:-$HOME/.cache}/kagami/kubernetes
tools=$cache/$choice
mkdir -p "$cache"
exec 9>"$tools.lock"
flock 9
# The list is written last, so an installation that was interrupted begins again.
if [ "$(cat "$tools/packages.txt" 2>/dev/null)" != "${packages[*]}" ]; then
    if ! command -v micromamba >/dev/null; then
        echo "tools.sh: micromamba is missing, and it installs ${packages[*]}. Put micromamba in the PATH." >&2
        exit 1
    fi
    rm -rf "$tools"
    micromamba create --yes --quiet --prefix "$tools" --override-channels --channel conda-forge "${packages[@]}" >&2
    echo "${packages[*]}" >"$tools/packages.txt"
fi
echo "$tools/bin"
