#!/usr/bin/env bash
# Packages a swarm binary. Its architecture and glibc requirement are read from the file.
# usage: scripts/dist.sh packages BINARY DIR    a .deb, an .rpm, a tarball, install.sh and SHA256SUMS
#        scripts/dist.sh deb BINARY DIR         only the .deb and SHA256SUMS
#        scripts/dist.sh tree BINARY DIR        the content of the tarball, in DIR/tree
#        scripts/dist.sh client BINARY DIR      an archive of a client, install.sh and SHA256SUMS
# SWARM_RELEASE_URL, the address at which DIR will be published, goes into install.sh. The binaries get it when they are built.
# REVISION (1) and MAINTAINER (the author of the last commit) go into the packages. The man pages are written by
# the binary itself, so a foreign one needs a native build too; NATIVE_BINARY supplies one.
set -euo pipefail
export LC_ALL=C
umask 022

die() { printf 'dist: %s\n' "$*" >&2; exit 1; }

[ $# = 3 ] || die "usage: scripts/dist.sh packages|deb|tree|client BINARY DIR"
[ -f "$2" ] || die "no binary at $2"
mkdir -p "$3"
what=$1 binary=$(realpath "$2") out=$(realpath "$3") native=${NATIVE_BINARY:+$(realpath "$NATIVE_BINARY")}
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Debian has an unrelated package called swarm, with a higher version: apt would "upgrade" to it.
package=swarm-engine
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml) revision=${REVISION:-1}
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
case $what:$(readelf -h "$binary" 2>/dev/null):$(od -An -N8 -tx1 "$binary" | tr -d ' ') in
    client:*:cffaedfe0c000001) system=macos arch=aarch64 target=aarch64-apple-darwin ;;
    client:*:cffaedfe07000001) system=macos arch=x86_64 target=x86_64-apple-darwin ;;
    client:*:4d5a*) system=windows arch=x86_64 target=x86_64-pc-windows-gnu ;;
    client:*X86-64*) system=linux-client arch=x86_64 target=x86_64-unknown-linux-musl ;;
    client:*AArch64*) system=linux-client arch=aarch64 target=aarch64-unknown-linux-musl ;;
    client:*) die "$binary is not an executable for Linux, macOS or Windows" ;;
    *X86-64*) system=linux arch=x86_64 debian_arch=amd64 ;;
    *AArch64*) system=linux arch=aarch64 debian_arch=arm64 ;;
    *) die "$binary is not an x86_64 or aarch64 executable" ;;
esac
tree=$work/swarm-$version-$system-$arch

# third_party_licenses PACKAGE TARGET: the licence of every crate in the binary, with the licence files that it ships.
third_party_licenses() {
    local name number license file
    cargo tree --locked -p "$1" --target "$2" -e normal,no-proc-macro --prefix none --format '{p} {l}' \
        | grep -v '(/\|(\*)$' | sort -u | while read -r name number license; do
        printf '\n==== %s %s: %s\n' "$name" "$number" "$license"
        for file in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$name-${number#v}"/{LICEN[CS]E,COPYING,NOTICE}*; do
            [ ! -f "$file" ] || cat "$file"
        done
    done
    # The dashboard's npm packages.
    [ ! -f src/ui/dist/licenses.txt ] || { echo; cat src/ui/dist/licenses.txt; }
}

# Paths are relative to the installation prefix, except etc/.
stage() {
    local strip=strip
    if [ "$arch" = "$(uname -m)" ]; then
        native=$binary
    else
        strip=$arch-linux-gnu-strip native=${native:-$(scripts/cross-build.sh "$(uname -m)" demo)}
    fi
    install -D -s --strip-program="$strip" "$binary" "$tree/bin/swarm"
    install -D packaging/hook.sh "$tree/lib/swarm/package-hook"
    install -Dm 644 -t "$tree/lib/systemd/system" packaging/systemd/*
    install -Dm 644 packaging/sysusers.conf "$tree/lib/sysusers.d/swarm.conf"
    install -Dm 644 packaging/needrestart.conf "$tree/etc/needrestart/conf.d/swarm.conf"
    install -Dm 644 src/cli/program/completion/swarm.bash "$tree/share/bash-completion/completions/swarm"
    install -Dm 644 src/cli/program/completion/swarm.zsh "$tree/share/zsh/site-functions/_swarm"
    install -Dm 644 src/cli/program/completion/swarm.fish "$tree/share/fish/vendor_completions.d/swarm.fish"
    install -Dm 644 -t "$tree/share/swarm/monitoring" packaging/monitoring/*
    install -Dm 644 LICENSE "$tree/share/doc/$package/LICENSE"
    third_party_licenses swarm "$arch-unknown-linux-gnu" | gzip -9n > "$tree/share/doc/$package/third-party-licenses.gz"
    "$native" man --dir "$tree/share/man/man1"
    gzip -9n "$tree"/share/man/man1/*
}

# stage_root DIR: the tree with the prefix /usr.
stage_root() { mkdir -p "$1/usr"; cp -a "$tree"/{bin,lib,share} "$1/usr/"; cp -a "$tree/etc" "$1/"; }

build_deb() {
    local root=$work/deb doc=$work/deb/usr/share/doc/$package maintainer control glibc
    maintainer=${MAINTAINER:-$(git log -1 --format='%an <%ae>')} || die "not a git checkout; set MAINTAINER='Name <address>'"
    glibc=$(readelf -V "$binary" | grep -o 'GLIBC_[0-9.]*' | sort -V | tail -n 1)
    stage_root "$root"
    mv "$root"/usr/share/zsh/{site-functions,vendor-completions}
    rm "$doc/LICENSE"; install -m 644 packaging/deb/copyright "$doc/"
    gzip -9n < CHANGELOG.md > "$doc/changelog.gz"
    printf '%s (%s) unstable; urgency=medium\n\n  * See changelog.gz.\n\n -- %s  %s\n' \
        "$package" "$version-$revision" "$maintainer" "$(date -uRd "@$SOURCE_DATE_EPOCH")" | gzip -9n > "$doc/changelog.Debian.gz"
    install -D -t "$root/DEBIAN" packaging/deb/{postinst,prerm,postrm}
    (cd "$root" && find etc -type f -printf '/%p\n' > DEBIAN/conffiles && find usr -type f | sort | xargs md5sum > DEBIAN/md5sums)
    control=$(sed "s/@VERSION@/$version/; s/@REVISION@/$revision/; s/@ARCH@/$debian_arch/; s/@GLIBC@/${glibc#GLIBC_}/
        s/@SIZE@/$(du -sk --apparent-size "$root" | cut -f 1)/" packaging/deb/control)
    printf '%s\n' "${control/@MAINTAINER@/"$maintainer"}" > "$root/DEBIAN/control"
    dpkg-deb --root-owner-group -Zgzip -z6 --build "$root" "$out/${package}_$version-${revision}_$debian_arch.deb" >/dev/null
}

build_rpm() {
    stage_root "$work/rpm"
    rpmbuild --quiet -bb --target "$arch-linux" --define "_topdir $work/rpmbuild" --define "_dbpath $work/rpmdb" \
        --define "_buildhost localhost" --define "use_source_date_epoch_as_buildtime 1" --define "clamp_mtime_to_source_date_epoch 1" \
        --define "swarm_root $work/rpm" --define "swarm_version $version" --define "swarm_revision $revision" packaging/swarm.spec
    mv "$work/rpmbuild/RPMS/$arch"/*.rpm "$out/"
}

build_tarball() {
    tar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner -C "$work" -c "${tree##*/}" \
        | gzip -n > "$out/${tree##*/}.tar.gz"
}

build_client() {
    [[ $system != linux-client || $(readelf -l "$binary") != *INTERP* ]] || die "$binary is not linked statically"
    install -Dm 644 LICENSE "$tree/LICENSE"
    third_party_licenses client "$target" > "$tree/third-party-licenses.txt"
    [ "$system" != linux-client ] || printf '\n==== musl: MIT\n' \
        | cat - target/tools/zig/ziglang/lib/libc/musl/COPYRIGHT >> "$tree/third-party-licenses.txt"
    rm -f "$out/swarm-"*"-$system-$arch".*
    if [ "$system" != windows ]; then
        install "$binary" "$tree/swarm"
        build_tarball
    else
        install "$binary" "$tree/swarm.exe"
        touch -d "@$SOURCE_DATE_EPOCH" "$tree"/*
        (cd "$work" && TZ=UTC zip -qX "$out/${tree##*/}.zip" "${tree##*/}"/*)
    fi
}

write_installer() {
    [[ ${SWARM_RELEASE_URL-} =~ ^(https?://[A-Za-z0-9._~:/@%+=-]+)?$ ]] || die "SWARM_RELEASE_URL must be a plain http or https URL"
    sed "s|^version=\$|&$version|; s|^release_url=\$|&${SWARM_RELEASE_URL-}|" scripts/install.sh > "$out/install.sh"
    chmod 755 "$out/install.sh"
}

write_checksums() {
    cd "$out"; shopt -s nullglob
    sha256sum -- *.deb *.rpm *.tar.gz *.zip *.sh > SHA256SUMS
    ls -1sh
}

case $what in
    client) build_client; write_installer; write_checksums ;;
    tree) stage; rm -rf "$out/tree"; mv "$tree" "$out/tree" ;;
    deb) stage; build_deb; write_checksums ;;
    packages)
        stage
        # The other architecture's files stay, so that SHA256SUMS covers both.
        rm -f "$out/${package}_"*"_$debian_arch.deb" "$out/$package-"*".$arch.rpm" "$out/swarm-"*"-linux-$arch.tar.gz"
        build_deb; build_rpm
        install scripts/install.sh "$tree/"; build_tarball
        write_installer
        write_checksums ;;
    *) die "unknown format '$what'; known: packages deb tree client" ;;
esac
