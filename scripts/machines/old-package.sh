#!/usr/bin/env bash
# old-package.sh FILE: packs the last release with that release's programs, units, maintainer scripts and conffiles.
# The release's own script would also need its crates, for the licences.
set -euo pipefail
tree=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")/../.." && pwd -P)
release=$("$tree/scripts/upgrade.sh" --previous)
programs=${KAGAMI_OLD_BIN:-$("$tree/scripts/upgrade.sh" --build)}
umask 022
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

mkdir -p "$work"/root/{usr/bin,lib/systemd}
git -C "$tree" archive "$release:scripts/package" debian etc systemd | tar -x --no-same-permissions -C "$work"
mv "$work/debian" "$work/root/DEBIAN"
mv "$work/etc" "$work/root"
mv "$work/systemd" "$work/root/lib/systemd/system"
install --strip -t "$work/root/usr/bin" "$programs"/kagami{,-broker,-controller}
find "$work/root/etc" -type f -printf '/etc/%P\n' >"$work/root/DEBIAN/conffiles"
# dpkg asks about an edited conffile only if the two packages differ in it.
find "$work/root/etc" -type f -exec sed -i '1i # Of the last release.' {} +
printf '%s\n' 'Package: kagami' 'Version: 0.0.1-1' "Architecture: $(dpkg --print-architecture)" \
    'Maintainer: Not set <not-set@example.org>' 'Depends: adduser' 'Description: Kagami' >"$work/root/DEBIAN/control"
dpkg-deb --root-owner-group -Znone --build "$work/root" "$1" >/dev/null
