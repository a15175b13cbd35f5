#!/usr/bin/env bash
# Checks the output of `make dist` without installing it: checksums, lintian, the rpm's metadata, the units, and
# install.sh (with DESTDIR) against a web server on the loopback interface, and the hook with a mock systemctl.
# usage: scripts/check-dist.sh DIR
set -euo pipefail

say() { printf 'check-dist: %s\n' "$*" >&2; }
die() { say "FAILED: $*"; exit 1; }

cd "${1:?usage: scripts/check-dist.sh DIR}"
[ -f SHA256SUMS ] || die "no packages in $1; run: make dist"
work=$(mktemp -d) server=''
trap '[ -z "$server" ] || kill "$server"; rm -rf "$work"' EXIT
tarball=$(echo swarm-*-linux-"$(uname -m)".tar.gz)
[ -f "$tarball" ] || die "no tarball for this machine's architecture; run: make dist"

sha256sum --check --quiet SHA256SUMS
say "lintian"
lintian --allow-root --fail-on error --tag-display-limit 3 ./*.deb
say "rpm"
for package in *.rpm; do
    requires=$(rpm --dbpath "$work/rpmdb" -qp --requires "$package")
    [[ $requires = *GLIBC_* && $requires = *nftables* ]] || die "$package does not require glibc and nftables"
done

say "systemd-analyze verify"
DESTDIR=$work/verify ./install.sh --prefix /usr "$tarball"
sed -i "s|/usr/bin/swarm|$work/verify&|g" "$work"/verify/usr/lib/systemd/system/*
# Unknown settings are only warnings, so any output about our units counts.
output=$(MANPATH=$work/verify/usr/share/man systemd-analyze verify "$work"/verify/usr/lib/systemd/system/* 2>&1) || die "$output"
[[ $output != *swarm* ]] || die "$output"

say "install.sh"
mkdir "$work/www"; cp "$tarball" SHA256SUMS "$work/www/"
exec 3< <(exec python3 -u -m http.server --bind 127.0.0.1 --directory "$work/www" 0 2>/dev/null); server=$!
read -r -t 60 -u 3 _ _ _ _ _ port _
url=http://127.0.0.1:$port
export DESTDIR=$work/root no_proxy=127.0.0.1
files() { [ ! -d "$DESTDIR" ] || find "$DESTDIR" -type f -printf '%P %s %m\n' | sort; }
# rejects MESSAGE ARGUMENT...: install.sh fails with that message and changes nothing.
rejects() {
    local before output
    before=$(files)
    ! output=$(./install.sh "${@:2}" 2>&1) || die "install.sh accepted ${*:2}"
    [[ $output = *"$1"* ]] || die "expected '$1', got: $output"
    [ "$(files)" = "$before" ] || die "install.sh ${*:2} changed files"
}

rejects "usage:" --uninstall "$tarball"
rejects "absolute path" --prefix relative "$tarball"
rejects "cannot read $url/missing.tar.gz" "$url/missing.tar.gz"
./install.sh "$url/$tarball"
"$DESTDIR/usr/local/bin/swarm" --version >/dev/null
grep -q '^ExecStart=/usr/local/bin/swarm daemon' "$DESTDIR/usr/local/lib/systemd/system/swarm.service" || die "the unit has the wrong prefix"
first=$(files)
touch "$DESTDIR/usr/local/share/man/man1/swarm-obsolete.1.gz"
echo /usr/local/share/man/man1/swarm-obsolete.1.gz >> "$DESTDIR/usr/local/lib/swarm/manifest"
./install.sh --sha256 "$(sha256sum "$tarball" | cut -d ' ' -f 1)" "$tarball"
[ "$(files)" = "$first" ] || die "an upgrade does not give the files of a new installation"

echo damage >> "$work/www/$tarball"
rejects "checksum mismatch" "$url/$tarball"
cp install.sh "$work/www/other.tar.gz"
rejects "does not list other.tar.gz" "$url/other.tar.gz"
rejects "not a gzip-compressed tarball" --sha256 "$(sha256sum install.sh | cut -d ' ' -f 1)" "$url/other.tar.gz"
rm "$work/www/SHA256SUMS"
rejects "pass --sha256" "$url/$tarball"
rejects "not a swarm release" "$work/www"

mkdir -p "$DESTDIR/etc/systemd/system"; echo '[Service]' > "$DESTDIR/etc/systemd/system/swarm.service"
rejects "belongs to another installation" --prefix /opt/swarm "$tarball"
rm "$DESTDIR/etc/systemd/system/swarm.service"
./install.sh --prefix /opt/swarm "$tarball"
grep -q '^ExecStart=/opt/swarm/bin/swarm daemon' "$DESTDIR/etc/systemd/system/swarm.service" || die "the unit has the wrong prefix"
./install.sh --prefix /opt/swarm --uninstall
./install.sh --uninstall
./install.sh --uninstall
[ -z "$(files)" ] || die "left after --uninstall: $(files)"

say "install.sh without a tarball"
mkdir "$work/bin" "$work/mac"
# A Mac has shasum in place of sha256sum.
for tool in awk cat curl cut grep gzip install mkdir mktemp mv rm sh shasum tar tr; do ln -s "$(command -v "$tool")" "$work/mac/"; done
# shellcheck disable=SC2016 # for the mock to expand
printf '#!/bin/sh\nif [ "$1" = -s ]; then echo "${SYSTEM-Darwin}"; else echo arm64; fi\n' > "$work/mac/uname"; chmod +x "$work/mac/uname"
client=${tarball%-linux-*}-macos-aarch64
install -D /bin/true "$work/$client/swarm"
tar -C "$work" -czf "$work/www/$client.tar.gz" "$client"
(cd "$work/www" && sha256sum "$client.tar.gz" > SHA256SUMS)
on_mac() { PATH=$work/mac SWARM_RELEASE_URL=$url/ sh; }
head -c -20 install.sh | on_mac 2>/dev/null || true
[ -z "$(files)" ] || die "a script that was cut off has installed $(files)"
[[ $(SYSTEM=MINGW64_NT on_mac < install.sh 2>&1) = *"on Windows, unpack $url"* ]] || die "an unknown system was not refused"
on_mac < install.sh
cmp /bin/true "$DESTDIR/usr/local/bin/swarm"
echo damage >> "$work/www/$client.tar.gz"
[[ $(on_mac < install.sh 2>&1) = *"checksum mismatch"* ]] || die "a damaged client was not refused"
rm "$DESTDIR/usr/local/bin/swarm"
./install.sh "$tarball"
SWARM_RELEASE_URL=$url rejects "with the daemon, and was not changed"
./install.sh --uninstall

say "package-hook"
printf '#!/bin/sh\necho "systemctl $*"\n' > "$work/bin/systemctl"; printf '#!/bin/sh\n' > "$work/bin/getent"; chmod +x "$work"/bin/*
unit=$DESTDIR/etc/systemd/system/swarm.service
mkdir -p "$DESTDIR/run/systemd/system" "${unit%/*}/multi-user.target.wants"
# hook PATTERN: runs it as a package does on a host where swarm is enabled. Its output must match.
hook() {
    ln -sf "$unit" "${unit%/*}/multi-user.target.wants/"
    output=$(PATH=$work/bin:$PATH SWARM_HOOK_ROOT=$DESTDIR SWARM_CONFIG_FILE=$work/daemon.json "$DESTDIR/usr/lib/swarm/package-hook" installed 2>&1)
    [[ $output =~ $1 ]] || die "expected '$1', got: $output"
}
echo '{}' > "$work/daemon.json"
./install.sh "$tarball"; ./install.sh --prefix /usr "$tarball"
hook 'enable swarm.service.*removed the installation.*try-restart swarm.service$'
[[ $(files) != *usr/local/* && $(files) = *needrestart* ]] || die "the hook removed the wrong files: $(files)"

echo '[Service]' > "$unit"; touch "$DESTDIR/usr/local/bin/swarm"
hook 'overrides the installed unit.*hides'

# daemon DETAILS: answers as a running daemon whose version has these details.
daemon() {
    mkdir -p "$DESTDIR/run/swarm"; rm -f "$DESTDIR/run/swarm/swarm.sock"
    python3 - "$DESTDIR/run/swarm/swarm.sock" "$1" <<'PYTHON' &
import http.server, socketserver, sys

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.wfile.write(b'HTTP/1.0 200 OK\r\n\r\n{"Components": [{"Name": "swarm", "Details": %s}]}' % sys.argv[2].encode())

socketserver.UnixStreamServer(sys.argv[1], Handler).serve_forever()
PYTHON
    until [ -S "$DESTDIR/run/swarm/swarm.sock" ]; do sleep 0.1; done
}
daemon '{}'; hook 'release before 0.4.0.*reboot them all.$'; kill $!
daemon '{"FeatureLevel": "4"}'; hook 'try-restart swarm.service$'; kill $!

echo '{"unknown": 1}' > "$work/daemon.json"
hook 'was not restarted.*restart swarm$'
say "passed"
