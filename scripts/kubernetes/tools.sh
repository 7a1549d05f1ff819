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

exec "$(dirname -- "${BASH_SOURCE[0]}")/../conda-tools.sh" "kubernetes/$choice" "${packages[@]}"
