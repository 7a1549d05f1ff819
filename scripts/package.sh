#!/usr/bin/env bash
# package.sh [--fast] [PROGRAMS [OUT]]: makes a Debian package, an archive, and an archive of the symbols.
#   PROGRAMS   the folder with the built programs (default: target/dist, of `cargo build --profile dist`
#              and `scripts/kerberos.sh target/dist`)
#              If it has kagami-chaos, that program gets a package of its own, and joins the archive.
#   OUT        where the files go (default: target/package)
#   --fast     compresses little
# KAGAMI_MAINTAINER is "Name <address>" in the package. Needs cargo, python3, dpkg-dev and binutils.
set -euo pipefail
umask 022
tree=$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")/.." && pwd -P)
parts=$tree/scripts/package
compression=(-Zxz) gzip_level=9
if [ "${1:-}" = --fast ]; then compression=(-Zgzip -z1) gzip_level=1; shift; fi
built=$(realpath -m "${1:-$tree/target/dist}") out=$(realpath -m "${2:-$tree/target/package}")
programs=(kagami kagami-broker kagami-controller kagami-kerberos)
for program in "${programs[@]}"; do
  [ -x "$built/$program" ] || { echo "package.sh: $built/$program is missing; build it first" >&2; exit 1; }
  "$parts/glibc.sh" "$built/$program"
done
version=$("$built/kagami" --version | cut -d ' ' -f 2)
# Debian demands an address. This domain is reserved for examples.
maintainer=${KAGAMI_MAINTAINER:-Not set <not-set@example.org>}
architecture=$(dpkg --print-architecture)
name=kagami-$version-linux-$architecture

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/debian/kagami share=$work/debian/kagami/usr/share
mkdir -p "$out" "$root"/{DEBIAN,usr/bin,lib/systemd/system} "$share"/{doc/kagami,man/man1} "$work/$name-symbols"
cd "$work"

for program in "${programs[@]}"; do
  symbols=$name-symbols/$program.debug
  objcopy --only-keep-debug "$built/$program" "$symbols"
  objcopy --strip-all -R .comment --add-gnu-debuglink="$symbols" "$built/$program" "$root/usr/bin/$program"
done
# These files are no conffiles, about whose edits dpkg would ask in an upgrade. postinst copies them to /etc.
mkdir -p "$share/kagami" "$root"/etc/{default,kagami/clusters}
cp -r "$parts/etc" "$share/kagami"
install -D -t "$root/usr/libexec/kagami" "$parts/await-mounts"
cp "$parts"/systemd/* "$root/lib/systemd/system"
install -D -m 644 -t "$share/kagami/monitoring" "$tree"/scripts/monitoring/{alerts.yml,dashboard.json}
install -D -t "$share/kagami/scripts" "$tree"/scripts/{failover-if-lost,there-and-back}.sh
cp -r "$tree"/docs/* "$parts/debian/copyright" "$share/doc/kagami"
"$parts/licences.py" | gzip -9n >"$share/doc/kagami/libraries.txt.gz"
gzip -9n <"$tree/CHANGELOG.md" >"$share/doc/kagami/changelog.gz"
printf 'kagami (%s-1) stable; urgency=medium\n\n  * See changelog.gz.\n\n -- %s  %s\n' "$version" "$maintainer" \
  "$(date -R -d "@${SOURCE_DATE_EPOCH:-$EPOCHSECONDS}")" | gzip -9n >"$share/doc/kagami/changelog.Debian.gz"
"$built/kagami" manual --to "$share/man/man1" >/dev/null
cp "$parts/kagami-broker.1" "$share/man/man1"
gzip -9n "$share"/man/man1/*
ln -s kagami-broker.1.gz "$share/man/man1/kagami-controller.1.gz"
completion() { "$built/kagami" completion "$1" | install -D -m 644 /dev/stdin "$share/$2"; }
completion bash bash-completion/completions/kagami
completion zsh zsh/vendor-completions/_kagami
completion fish fish/vendor_completions.d/kagami.fish
chmod -R u=rwX,go=rX "$root"

# dpkg-shlibdeps works only in a folder that looks like a source package.
printf 'Source: kagami\n\nPackage: kagami\nArchitecture: any\n' >debian/control
# A newer GCC may have put its own libgcc_s first in the search path. The package must depend on Debian's.
depends() { dpkg-shlibdeps -l"/lib/$(dpkg-architecture -qDEB_HOST_MULTIARCH)" -O "$@"; }
libraries=$(depends "$root"/usr/bin/*)
cat >"$root/DEBIAN/control" <<END
Package: kagami
Version: $version-1
Architecture: $architecture
Maintainer: $maintainer
Installed-Size: $(du -sk "$root" | cut -f 1)
Depends: adduser, ${libraries#shlibs:Depends=}
Recommends: ca-certificates
Section: net
Priority: optional
Description: Kafka-protocol brokers with built-in mirroring
 Kagami keeps an exact copy of a Kafka cluster, and takes over with one command.
 This package holds the broker, the controller and the operator's command.
END
install -m 755 "$parts"/debian/{postinst,prerm,postrm} "$root/DEBIAN"
packages=()
pack() {
  (cd "debian/$1" && find . -path ./DEBIAN -prune -o -type f -printf '%P\0' | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
  packages+=("$out/$1_$version-1_$architecture.deb")
  dpkg-deb --root-owner-group "${compression[@]}" --build "debian/$1" "${packages[-1]}" >/dev/null
}
pack kagami

if [ -e "$built/kagami-chaos" ]; then
  chaos=$work/debian/kagami-chaos
  "$parts/glibc.sh" "$built/kagami-chaos"
  mkdir -p "$chaos"/{DEBIAN,usr/bin,usr/share/{doc/kagami-chaos,man/man1}}
  objcopy --strip-all -R .comment "$built/kagami-chaos" "$chaos/usr/bin/kagami-chaos"
  cp "$share"/doc/kagami/{copyright,changelog.Debian.gz} "$chaos/usr/share/doc/kagami-chaos"
  "$parts/licences.py" tests/Cargo.toml | gzip -9n >"$chaos/usr/share/doc/kagami-chaos/libraries.txt.gz"
  gzip -9n <"$parts/kagami-chaos.1" >"$chaos/usr/share/man/man1/kagami-chaos.1.gz"
  chmod -R u=rwX,go=rX "$chaos"
  libraries=$(depends "$chaos/usr/bin/kagami-chaos")
  cat >"$chaos/DEBIAN/control" <<END
Package: kagami-chaos
Version: $version-1
Architecture: $architecture
Maintainer: $maintainer
Installed-Size: $(du -sk "$chaos" | cut -f 1)
Depends: kagami (= $version-1), ${libraries#shlibs:Depends=}
Section: net
Priority: optional
Description: chaos tests for Kagami
 Starts temporary clusters from the installed programs, breaks them under load,
 and checks that no acknowledged record is lost.
END
  pack kagami-chaos
  cp -r "$chaos/usr" "$root"
fi

mkdir "$name"
mv "$share/kagami/etc" "$root"/{usr/*,lib} "$name"
cp "$tree/LICENSE" "$name"
for folder in "$name" "$name-symbols"; do
  tar --owner=0 --group=0 --sort=name -c "$folder" | gzip -n "-$gzip_level" >"$out/$folder.tar.gz"
done
du -h "${packages[@]}" "$out/$name"{,-symbols}.tar.gz
