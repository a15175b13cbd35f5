#!/bin/sh
# Installs the swarm client on this computer. Given a release tarball, it installs, upgrades or removes all of swarm on a host.
# Needs only POSIX tools, sha256sum or shasum, and curl or wget for a URL.

# The braces make the shell read all of the script first, so that a download that is cut off runs nothing.
{
set -eu
umask 022

# scripts/dist.sh fills these in. SWARM_RELEASE_URL names a mirror.
version=
release_url=
release_url=${SWARM_RELEASE_URL:-$release_url}

usage() {
    cat <<'USAGE'
usage: install.sh [--prefix DIR]                                         the client, on Linux or macOS
       install.sh [--prefix DIR] [--sha256 HEX] TARBALL|URL|DIRECTORY    all of swarm, on a Linux host
       install.sh [--prefix DIR] --uninstall

  --prefix DIR   install below DIR (default: /usr/local)
  --sha256 HEX   the tarball's checksum (default: its line in the SHA256SUMS next to it)
  --uninstall    stop all containers and remove swarm; /var/lib/swarm and /etc/swarm are kept

DIRECTORY is an unpacked tarball. With DESTDIR set, files go below it and the host is left alone.
USAGE
}
say() { printf 'install: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }

prefix=/usr/local source='' checksum='' uninstall='' destdir=${DESTDIR-}
while [ $# -gt 0 ]; do
    case $1 in
        --prefix) [ $# -gt 1 ] || die "--prefix needs a directory"; prefix=${2%/}; shift ;;
        --sha256) [ -n "${2-}" ] || die "--sha256 needs a checksum"; checksum=$2; shift ;;
        --uninstall) uninstall=1 ;;
        -h | --help) usage; exit ;;
        -*) die "unknown option $1; see --help" ;;
        *) [ -z "$source" ] || die "more than one tarball given"; source=$1 ;;
    esac
    shift
done
case $uninstall,$source in 1,?*) usage >&2; exit 2 ;; esac
case $prefix in '' | [!/]*) die "--prefix must be an absolute path" ;; esac
hook=$prefix/lib/swarm/package-hook
# The installed files, one path per line.
manifest=$destdir$prefix/lib/swarm/manifest

# fetch PATH|URL FILE
fetch() {
    case $1 in
        http://* | https://*)
            if command -v curl >/dev/null; then curl -fsSL -o "$2" "$1"
            elif command -v wget >/dev/null; then wget -q -O "$2" "$1"
            else die "cannot download $1: install curl or wget"
            fi ;;
        *) cp -- "$1" "$2" ;;
    esac
}

sha256() {
    if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi | cut -d ' ' -f 1
}

create_work_directory() {
    # /var/tmp is less often mounted noexec than /tmp.
    work=$(mktemp -d "${TMPDIR:-/var/tmp}/swarm-install.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    trap 'exit 1' HUP INT TERM
}

unpack() {
    fetch "$source" "$work/tarball" || die "cannot read $source"
    if [ -z "$checksum" ]; then
        name=${source##*/}
        sums=${source%"$name"}SHA256SUMS
        fetch "$sums" "$work/sums" || die "cannot read $sums; put it next to the tarball, or pass --sha256"
        checksum=$(awk -v name="$name" '$2 == name || $2 == "*" name { print $1; exit }' "$work/sums")
        [ -n "$checksum" ] || die "$sums does not list $name; pass --sha256"
    fi
    actual=$(sha256 < "$work/tarball")
    [ "$actual" = "$(echo "$checksum" | tr A-F a-f)" ] || die "checksum mismatch for $source: expected $checksum, got $actual; download it again"
    mkdir "$work/unpacked"
    tar -xzf "$work/tarball" -C "$work/unpacked" || die "$source is not a gzip-compressed tarball"
    for tree in "$work"/unpacked/*; do break; done
}

# destination FILE: where a file of the tarball goes. systemd searches only two prefixes for units.
destination() {
    case $prefix:$1 in
        *:etc/*) echo "/$1" ;;
        /usr:* | /usr/local:*) echo "$prefix/$1" ;;
        *:lib/systemd/*) echo "/etc/${1#lib/}" ;;
        *) echo "$prefix/$1" ;;
    esac
}

# Writes the new version beside the old one and renames it, because the daemon and its shims are running the old one.
install_file() {
    to=$(destination "$1")
    [ -d "$destdir${to%/*}" ] || mkdir -p "$destdir${to%/*}"
    case $1 in
        lib/systemd/*) sed "s|/usr/bin/swarm|$prefix/bin/swarm|g" "$tree/$1" > "$destdir$to.new" ;;
        *) cp "$tree/$1" "$destdir$to.new" ;;
    esac
    mv -f "$destdir$to.new" "$destdir$to"
    echo "$to"
}

remove_listed() { while read -r file; do rm -f "$destdir$file"; done; }

client_archive() {
    case $(uname -s) in
        Linux) system=linux-client ;;
        Darwin) system=macos ;;
        *) die "there is no client for $(uname -s); on Windows, unpack $release_url/swarm-$version-windows-x86_64.zip" ;;
    esac
    case $(uname -m) in
        x86_64 | amd64) architecture=x86_64 ;;
        aarch64 | arm64) architecture=aarch64 ;;
        *) die "there is no client for $(uname -m), only for x86_64 and arm64" ;;
    esac
    echo "swarm-$version-$system-$architecture.tar.gz"
}

install_client() {
    if [ -z "$release_url" ] || [ -z "$version" ]; then
        die "this script belongs to no published release; in a clone, run \"make install\", or see --help"
    fi
    # The client must not replace or hide the binary that a node runs. Only that binary knows the flag.
    for installed in "$destdir$prefix/bin/swarm" "$destdir/usr/local/bin/swarm" "$destdir/usr/bin/swarm"; do
        if "$installed" daemon --help 2>/dev/null < /dev/null | grep -q -e --stop-containers; then
            die "$installed is all of swarm, with the daemon, and was not changed. If this computer is a node, upgrade it with" \
                "\"swarm machine upgrade\". Otherwise uninstall that swarm first."
        fi
    done
    archive=$(client_archive)
    source=${release_url%/}/$archive
    create_work_directory
    unpack
    "$tree/swarm" --version >/dev/null || die "the client does not run here; set TMPDIR if ${work%/*} is noexec"

    bin=$destdir$prefix/bin
    as_owner='command'
    if ! mkdir -p "$bin" 2>/dev/null || [ ! -w "$bin" ]; then
        command -v sudo >/dev/null || die "cannot write to $bin; run this as root, or pass --prefix \"\$HOME/.local\""
        say "using sudo to write to $bin"
        as_owner=sudo
        sudo mkdir -p "$bin"
    fi
    $as_owner install -m 755 "$tree/swarm" "$bin/swarm.new"
    $as_owner mv -f "$bin/swarm.new" "$bin/swarm"
    say "installed swarm $version as $prefix/bin/swarm"
    [ "$(command -v swarm)" = "$bin/swarm" ] || say "put $prefix/bin first in your PATH to use it"
}

if [ -z "$uninstall$source" ]; then
    install_client
    exit
fi

# The prefix is written into the units without quoting.
case $prefix in *[!A-Za-z0-9/._+-]*) die "--prefix must be an absolute path of letters, digits and /._+-" ;; esac
[ -n "$destdir" ] || [ "$(id -u)" = 0 ] || die "must run as root; use sudo"

if [ -n "$uninstall" ]; then
    [ -f "$manifest" ] || { say "nothing to remove: $prefix has no installation for a host. To remove a client, delete its binary."; exit; }
    [ -n "$destdir" ] || "$hook" removing || die "no file was removed; fix the error above and try again"
    remove_listed < "$manifest"
    rm "$manifest"
    rm -rf "$destdir$prefix/bin/.swarm-upgrade"
    rmdir "${manifest%/*}" "$destdir$prefix/share/doc/swarm-engine" "$destdir$prefix/share/swarm/monitoring" \
        "$destdir$prefix/share/swarm" 2>/dev/null || true
    if [ -z "$destdir" ] && [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
    say "removed swarm; kept /var/lib/swarm, which holds volumes and cluster state"
    exit
fi

if [ -f "$destdir/usr/lib/swarm/package-hook" ] && [ ! -f "$destdir/usr/lib/swarm/manifest" ]; then
    die "the package swarm-engine is installed; upgrade it with the package manager"
fi
unit=$(destination lib/systemd/system/swarm.service)
if [ -f "$destdir$unit" ] && ! grep -qsxF "$unit" "$manifest"; then
    die "$unit belongs to another installation; move its options to /etc/swarm/daemon.json, delete it, and try again"
fi
create_work_directory
if [ -d "$source" ]; then tree=$source; else unpack; fi
for file in bin/swarm lib/swarm/package-hook; do [ -f "$tree/$file" ] || die "$source is not a swarm release: it has no $file"; done
[ -n "$destdir" ] || "$tree/bin/swarm" --version >/dev/null ||
    die "the binary does not run here; use the tarball for $(uname -m), check the glibc version, and set TMPDIR if ${work%/*} is noexec"

(cd "$tree" && find bin etc lib share -type f) | sort > "$work/files"
while read -r file; do install_file "$file"; done < "$work/files" > "$work/manifest"
if [ -f "$manifest" ]; then grep -vxFf "$work/manifest" "$manifest" | remove_listed; fi
cp "$work/manifest" "$manifest"
if [ -z "$destdir" ]; then
    "$hook" installed
    PATH=$PATH:/usr/sbin:/sbin command -v nft >/dev/null || say "to make this computer a node, install the package nftables"
fi
say "installed $prefix/bin/swarm"
}
