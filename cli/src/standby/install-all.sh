#!/bin/sh
# install.sh [--overwrite | --files-only]: runs the install.sh of each node on its machine, and stops at the first error.
# Each machine needs the package, and your user needs ssh, and sudo without a password.
set -eu
cd "$(dirname "$0")"
option=$*
case $option in
    '' | --overwrite | --files-only) ;;
    *) echo "usage: install.sh [--overwrite | --files-only]" >&2 && exit 2 ;;
esac

install_node() {
    echo "$1 at $2:"
    if [ "$2" = localhost ]; then
        sudo sh "$1/install.sh" "$option"
        return
    fi
    # shellcheck disable=SC2029 # Only the option is expanded on this machine.
    tar -C "$1" -cf - . | ssh "$2" "copy=\$(mktemp -d) && trap 'rm -r \"\$copy\"' EXIT &&
        mkdir \"\$copy/node\" && tar -C \"\$copy/node\" -xmf - && sudo -n sh \"\$copy/node/install.sh\" $option"
}

