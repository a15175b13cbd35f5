#!/usr/bin/env bash
# Installs what building, testing and the demo need and the machine lacks. Debian 12, Ubuntu 24.04.
# usage: scripts/setup.sh PART...    (the parts are at the end of this file)
# Prints nothing when nothing is missing. Run as root, or as a user who may use sudo.
set -euo pipefail

say() { printf 'setup: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }
# skips REASON TESTS: CI may skip no test for want of a program, so it fails here and not an hour later.
skips() {
    case ${CI-} in
        '' | 0 | false) say "$1: $2 will be skipped" ;;
        *) die "$1, and CI may not skip $2" ;;
    esac
}

as_root() {
    if [ "$(id -u)" = 0 ]; then "$@"
    elif command -v sudo >/dev/null; then sudo "$@"
    else die "needs root for: $* (run as root, or install sudo)"
    fi
}

# Once per run.
apt_update() {
    [ -n "${updated-}" ] || { as_root apt-get -qq update >&2 && updated=yes; }
}

apt_install() {
    as_root env DEBIAN_FRONTEND=noninteractive apt-get -qq -y --no-install-recommends -o Dpkg::Use-Pty=0 install "$@" >/dev/null
}

# The package of each command or absolute path, so that a machine which has the command by other means is left alone.
packages() {
    local missing=() pair
    for pair in "$@"; do
        [[ $pair = /* && -e ${pair%%=*} ]] || command -v "${pair%%=*}" >/dev/null || PATH=$PATH:/usr/sbin:/sbin command -v "${pair%%=*}" >/dev/null || missing+=("${pair#*=}")
    done
    [ -e /usr/include/stdlib.h ] || missing+=(libc6-dev)
    [ -e /etc/ssl/certs/ca-certificates.crt ] || missing+=(ca-certificates)
    [ ${#missing[@]} = 0 ] && return
    command -v apt-get >/dev/null || die "apt-get not found; install these Debian packages by hand: ${missing[*]}"
    say "installing ${missing[*]}"
    apt_update
    apt_install "${missing[@]}"
}

# cargo_tool COMMAND CRATE: built from source, once; nothing prebuilt is downloaded.
cargo_tool() {
    cargo "$1" --version >/dev/null 2>&1 && return
    say "building $2 (first run only, takes a few minutes)"
    cargo install --quiet --locked "$2"
}

# rust_tool NAME VERSION: from conda-forge, or else built from source into target/tools.
rust_tool() {
    take_conda "$1" "$1=$2" && return
    say "building $1 (first run only, takes a few minutes; with micromamba installed it is downloaded instead)"
    # Some tools optimise their dependencies even in a debug build, which takes several times as long.
    cargo install --quiet --locked --debug --root "$top/target/tools" \
        --config 'profile.dev.package."*".opt-level=0' --config profile.dev.debug=false "$1@$2"
    ln -sf "bin/$1" "$top/target/tools/$1"
}

# take_out COMMAND PACKAGE...: one program out of the first of these packages that there is, into
# target/tools. For programs that tests use, whose packages would start a service if they were installed.
take_out() {
    local tools=$top/target/tools command=$1 work package; shift
    command -v "$command" >/dev/null || [ -x "$tools/$command" ] || {
        say "fetching $command (not its service) into target/tools"
        apt_update
        work=$(mktemp -d); mkdir -p "$tools"
        for package in "$@"; do
            (cd "$work" && apt-get -qq -o APT::Sandbox::User=root download "$package" 2>/dev/null) || continue
            dpkg-deb --fsys-tarfile "$work"/*.deb | tar -xO --wildcards "./usr/*bin/$command" > "$tools/$command.part" 2>/dev/null || { rm -f "$work"/*.deb; continue; }
            chmod 755 "$tools/$command.part"; mv "$tools/$command.part" "$tools/$command"
            break
        done
        rm -rf "$work"
        [ -x "$tools/$command" ] || skips "cannot fetch $command from the packages $*" "tests that need it"
    }
}

# take_files PACKAGE NAME...: these files of a package into target/tools, with the libraries that it needs installed.
take_files() {
    local tools=$top/target/tools package=$1 work name libraries; shift
    [ -e "$tools/${*: -1}" ] && return
    say "fetching $package (not its service) into target/tools"
    apt_update || return
    mapfile -t libraries < <(apt-cache depends "$package" | awk '$1 == "Depends:" && $2 ~ /^lib/ { print $2 }')
    apt_install --no-upgrade "${libraries[@]}" || return
    work=$(mktemp -d); mkdir -p "$tools"
    (cd "$work" && apt-get -qq -o APT::Sandbox::User=root download "$package") && dpkg-deb -x "$work"/*.deb "$work/root"
    for name in "$@"; do
        find "$work/root/usr" -type f -name "$name" -not -path '*/doc/*' -not -path '*/bash-completion/*' -exec cp {} "$tools" ';'
    done
    rm -rf "$work"
    [ -e "$tools/${*: -1}" ]
}

# docker-py, of the version the tests were written with, into target/tools/python.
take_docker_py() {
    local into=$top/target/tools/python
    PYTHONPATH=$into python3 -c 'import docker' 2>/dev/null && return
    say "installing docker-py into target/tools/python"
    python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore --target "$into" docker==7.1.0 >&2 \
        || skips "cannot install docker-py" "tests that need it"
}

# take_conda NAME PACKAGE [PROGRAM]: a program that Debian does not package, from conda-forge into target/tools.
# PROGRAM is its name in the package, if that is not NAME.
# Fails if the program is not installed and micromamba is missing or cannot fetch it.
take_conda() {
    local tools=$top/target/tools work found
    [ -x "$tools/$1" ] && return
    mkdir -p "$tools"
    if found=$(command -v "$1"); then ln -sf "$found" "$tools/$1"; return; fi
    command -v micromamba >/dev/null || return 1
    say "fetching $1 into target/tools"
    work=$(mktemp -d)
    micromamba create --quiet --yes --root-prefix "$work/root" --prefix "$work/env" --override-channels --channel conda-forge "$2" >&2 \
        && install -m 755 "$(compgen -G "$work/env/bin/${3:-$1}" || find "$work/env/plugins" -name "$1_v*")" "$tools/$1"
    rm -rf "$work"
    [ -x "$tools/$1" ]
}

# PostgreSQL's server as target/tools/postgres: the installed one, or else Debian's package, unpacked and not
# installed, so that no service is started. Only its libraries are installed.
take_postgres() {
    local tools=$top/target/tools server package work
    [ -x "$tools/postgres" ] && [ -x "$(dirname "$(readlink -f "$tools/postgres")")/pg_dump" ] && return
    mkdir -p "$tools"
    for server in /usr/lib/postgresql/*/bin/postgres; do
        [ ! -x "$server" ] || { ln -sf "$server" "$tools/postgres"; return; }
    done
    say "fetching PostgreSQL (not its service) into target/tools"
    apt_update || return
    package=$(apt-cache depends postgresql | awk '/Depends: postgresql-[0-9]/ { print $2; exit }')
    # LLVM is for just-in-time compilation, which the tests do not use.
    apt_install $(apt-cache depends "$package" | awk '$1 == "Depends:" && $2 ~ /^lib/ && $2 !~ /llvm/ { print $2 }') || return
    work=$(mktemp -d)
    (cd "$work" && apt-get -qq -o APT::Sandbox::User=root download "$package" "postgresql-client-${package#*-}") \
        && find "$work" -name '*.deb' -exec dpkg-deb -x {} "$tools/postgresql" ';' \
        && ln -sf "postgresql/usr/lib/postgresql/${package#*-}/bin/postgres" "$tools/postgres"
    rm -rf "$work"
    [ -x "$tools/postgres" ]
}

# rsyslogd with its modules, unpacked so that no service is started, and a link to systemd-journald, in target/tools.
take_collectors() {
    local tools=$top/target/tools work libraries
    mkdir -p "$tools"
    packages /lib/systemd/systemd-journald=systemd setpriv=util-linux
    ln -sf /lib/systemd/systemd-journald "$tools/systemd-journald"
    "$tools/rsyslogd" -v >/dev/null 2>&1 && return
    say "fetching rsyslog (not its service) into target/tools"
    apt_update || return
    mapfile -t libraries < <(apt-cache depends rsyslog | awk '$1 == "Depends:" && $2 ~ /^lib/ { print $2 }')
    apt_install --no-upgrade "${libraries[@]}" || return
    work=$(mktemp -d)
    (cd "$work" && apt-get -qq -o APT::Sandbox::User=root download rsyslog) && dpkg-deb -x "$work"/*.deb "$work/root" \
        && rm -rf "$tools/rsyslog-modules" && mv "$work"/root/usr/lib/*-linux-*/rsyslog "$tools/rsyslog-modules" \
        && mv "$work/root/usr/sbin/rsyslogd" "$tools/rsyslogd"
    rm -rf "$work"
    [ -x "$tools/rsyslogd" ]
}

# nginx, Caddy and Traefik in target/tools.
take_proxies() {
    local package
    take_out nginx nginx
    for package in traefik=3 caddy=2; do
        take_conda "${package%=*}" $package || die "cannot get ${package%=*} without micromamba; put it into PATH"
    done
}

# HAProxy, unpacked into target/tools so that no service is started. Only its libraries are installed.
take_haproxy() {
    local PATH=$top/target/tools:$PATH libraries
    haproxy -v >/dev/null 2>&1 && return
    apt_update || return
    mapfile -t libraries < <(apt-cache depends haproxy | awk '$1 == "Depends:" && $2 ~ /^lib/ { print $2 }')
    apt_install --no-upgrade "${libraries[@]}" || return
    take_out haproxy haproxy
    haproxy -v >/dev/null
}

# sshd and sudo for the hosts that the tests of `swarm machine` boot, unpacked into target/tools/bare-host.
take_sshd() {
    local tools=$top/target/tools work
    packages ssh=openssh-client /lib/systemd/systemd=systemd setpriv=util-linux strip=binutils useradd=passwd
    [ -x "$tools/bare-host/usr/sbin/sshd" ] && return
    say "fetching sshd and sudo (not their services) into target/tools"
    apt_update || return
    work=$(mktemp -d); mkdir -p "$tools"
    (cd "$work" && apt-get -qq -o APT::Sandbox::User=root download openssh-server libwrap0 sudo) \
        && find "$work" -name '*.deb' -exec dpkg-deb -x {} "$tools/bare-host" ';' \
        && chmod u-s "$tools/bare-host/usr/bin/sudo"
    rm -rf "$work"
    [ -x "$tools/bare-host/usr/sbin/sshd" ]
}

# The layers of the large image that `make bench` pulls, in target/tools/bench-image: a base system, tools and a Python
# web stack, about 250 MB in all. Each holds the packages that it adds to those below, unpacked and not configured.
take_bench_image() {
    local into=$top/target/tools/bench-image work layer number=0 wanted=() package
    [ -d "$into" ] && return
    say "building the benchmark's large image in target/tools/bench-image"
    apt_update
    work=$(mktemp -d); mkdir -p "$work"/{archives/partial,seen,layers} "${into%/*}"
    for layer in "bash coreutils apt util-linux" "curl ca-certificates git" "python3 python3-flask gunicorn python3-psycopg2"; do
        number=$((number + 1))
        read -ra wanted <<< "${wanted[*]} $layer"
        apt-get -qq -y --download-only --no-install-recommends -o Dir::State::status=/dev/null -o "Dir::Cache=$work" \
            -o Debug::NoLocking=1 -o APT::Sandbox::User=root install "${wanted[@]}" >&2
        for package in "$work"/archives/*.deb; do
            [ -e "$work/seen/${package##*/}" ] || dpkg-deb -x "$package" "$work/$number"
            touch "$work/seen/${package##*/}"
        done
        tar -C "$work/$number" --sort=name --owner=0 --group=0 --numeric-owner -czf "$work/layers/$number.tar.gz" .
    done
    mv "$work/layers" "$into"
    rm -rf "$work"
}

# use_debian SUITE...: fetches the package lists of these suites into a new directory. Sets the caller's `work` to that,
# and its `apt` to the options that make apt use them.
use_debian() {
    local keyring=/usr/share/keyrings/debian-archive-keyring.gpg site suite
    apt_update
    site=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
    [ -n "$site" ] || return
    work=$(mktemp -d); mkdir -p "$work"/{lists,cache/archives}/partial
    for suite in "$@"; do echo "deb [signed-by=$keyring] $site $suite main"; done > "$work/sources.list"
    apt=(-qq -o "Dir::Etc::sourcelist=$work/sources.list" -o Dir::Etc::sourceparts=- -o "Dir::State::lists=$work/lists"
        -o "Dir::Cache=$work/cache" -o Acquire::Languages=none -o APT::Sandbox::User=root)
    apt-get "${apt[@]}" update >&2
}

# wireguard-go for `make bench-network`, from Debian testing: the releases before 2023 lack offloads and are much slower.
take_wireguard_go() {
    local program=$top/target/tools/wireguard-go work apt
    [ -x "$program" ] && return
    say "fetching wireguard-go into target/tools"
    use_debian testing unstable || return
    (cd "$work" && apt-get "${apt[@]}" download wireguard-go && dpkg-deb -x ./*.deb . \
        && usr/bin/wireguard-go --version >/dev/null && install -D usr/bin/wireguard-go "$program")
    rm -rf "$work"
    [ -x "$program" ]
}

# Debian 12's QEMU 7 emulates too slowly for three hosts on two cores, which then miss Raft's heartbeats. The backport
# goes into target/tools/qemu, and uses the libraries and the firmware of the installed package.
take_qemu() {
    local program=$top/target/tools/qemu/qemu-system-x86_64 work apt
    [ ! -x "$program" ] && [[ $(qemu-system-x86_64 --version) = *"version 7."*deb12* ]] || return 0
    say "fetching a newer QEMU into target/tools/qemu"
    use_debian bookworm-backports || return
    (cd "$work" && apt-get "${apt[@]}" download qemu-system-x86/bookworm-backports && dpkg-deb -x ./*.deb . \
        && usr/bin/qemu-system-x86_64 --version >/dev/null && install -D usr/bin/qemu-system-x86_64 "$program")
    rm -rf "$work"
    [ -x "$program" ]
}

is_docker_28() { [[ $("$1" --version 2>/dev/null) = "Docker version 28."* ]]; }

# Tests compare output with this version. They look in target/tools before PATH.
take_docker_cli() {
    is_docker_28 "$top/target/tools/docker" || is_docker_28 docker && return
    take_conda docker-cli-28 docker-cli=28 docker && ln -sf docker-cli-28 "$top/target/tools/docker"
}

# Docker 28 for `make test-docker` and `make bench`, linked into target/tools/docker-28/bin, unless the machine has that version.
# Debian's stable releases are older, so it is unpacked from testing or unstable, with package lists of its own.
# Nothing is installed and no service is started. runc and tini come from this release, to match its libraries.
# buildx comes along, as target/tools/docker-buildx.
take_docker_28() {
    local into=$top/target/tools/docker-28
    local PATH=$into/bin:$PATH:/usr/sbin work version package program wanted=() apt
    is_docker_28 dockerd && is_docker_28 docker && { [ ! -d "$into" ] || [ -x "$top/target/tools/docker-buildx" ]; } && return
    say "fetching Docker 28 (not its service) into target/tools/docker-28"
    use_debian testing unstable || return
    version=$(apt-cache "${apt[@]}" madison docker.io | awk '$3 ~ /^28\./ && !found++ { print $3 }')
    [ ! -e "$into/bin/docker" ] && is_docker_28 docker || wanted=("docker-cli=$version")
    if [ -n "$version" ] && (cd "$work" && apt-get "${apt[@]}" download "docker.io=$version" containerd docker-buildx "${wanted[@]}" \
        && apt-get -qq -o APT::Sandbox::User=root download runc tini); then
        rm -rf "$into"; mkdir -p "$into/bin"
        for package in "$work"/*.deb; do dpkg-deb -x "$package" "$into"; done
        for program in "$into"/usr/{bin,sbin}/*; do ln -sfr "$program" "$into/bin/${program##*/}"; done
        ln -sf tini-static "$into/bin/docker-init"
        ln -sfr "$into/usr/libexec/docker/cli-plugins/docker-buildx" "$top/target/tools/docker-buildx"
    fi
    rm -rf "$work"
    hash -r
    is_docker_28 dockerd && is_docker_28 docker
}

# take_python NAME REQUIREMENT...: packages from PyPI in target/tools/NAME, installed again when a pin changes.
take_python() {
    local into=$top/target/tools/$1; shift
    [ "$(cat "$into/pins" 2>/dev/null)" = "$* $(python3 -V)" ] && return
    say "installing $* into ${into#"$top"/}"
    rm -rf "$into"
    python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore --no-compile \
        --no-warn-conflicts --target "$into" "$@" >&2 && echo "$* $(python3 -V)" > "$into/pins"
}

# Testcontainers and Ansible in target/tools/clients. Only two of the collections in the `ansible` package are unpacked.
take_clients() {
    local into=$top/target/tools/clients work
    take_python clients testcontainers==4.15.0 ansible-core==2.19.3 docker==7.1.0 jsondiff==2.2.1 || return
    [ -d "$into/ansible_collections/community/docker" ] && return
    work=$(mktemp -d)
    python3 -m pip download --quiet --disable-pip-version-check --no-deps --dest "$work" ansible==12.1.0 >&2 \
        && python3 -c 'import sys, zipfile
wheel = zipfile.ZipFile(sys.argv[1])
wanted = ("ansible_collections/community/docker/", "ansible_collections/community/library_inventory_filtering")
wheel.extractall(sys.argv[2], [name for name in wheel.namelist() if name.startswith(wanted)])' "$work"/*.whl "$into"
    rm -rf "$work"
    [ -d "$into/ansible_collections/community/docker" ]
}

# What the Dockerfile of compose/shop installs, in target/tools/wheels, so that its test builds without a network.
take_wheels() {
    local into=$top/target/tools/wheels pins=$top/compose/shop/web/requirements.txt
    cmp -s "$pins" "$into/pins" && return
    python3 -m pip download --quiet --disable-pip-version-check --dest "$into" --requirement "$pins" >&2 && cp "$pins" "$into/pins"
}

# The dashboard's locked dependencies in src/ui/node_modules, installed again when the lockfile changes.
take_npm() {
    local ui=$top/src/ui
    local version
    version=$(node --version 2>/dev/null) || version=none
    # Debian 12 and Ubuntu 24.04 package only version 18.
    [[ $version =~ ^v([0-9]+) ]] && ((BASH_REMATCH[1] >= 26)) \
        || die "the dashboard needs Node.js 26 or later, and PATH has $version; install it first: https://nodejs.org/en/download"
    cmp -s "$ui/package-lock.json" "$ui/node_modules/.pins" && return
    say "installing npm packages into src/ui/node_modules"
    npm --prefix "$ui" ci --include=dev --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel=error >&2
    cp "$ui/package-lock.json" "$ui/node_modules/.pins"
}

top=$(cd "$(dirname "$0")/.." && pwd)
nextest=0.9.132
command -v cargo >/dev/null || die "no cargo in PATH; install Rust first: https://rustup.rs"
[ $# -gt 0 ] || die "usage: scripts/setup.sh PART..."
# A C linker for Rust; nft, which the daemon drives; ip and iptables, with which tests make hosts and
# their firewalls; busybox and redis, of which the images of the demo and of the tests are made
# (redis-tools holds the server too and starts no service).
for part in "$@"; do
    case $part in
        build) packages cc=gcc ;;
        ui) take_npm ;;
        demo) packages cc=gcc nft=nftables busybox=busybox-static redis-check-rdb=redis-tools ;;
        test) packages cc=gcc nft=nftables ip=iproute2 iptables=iptables busybox=busybox-static redis-check-rdb=redis-tools \
                ethtool=ethtool sysctl=procps python3=python3 pip3=python3-pip runc=runc curl=curl musl-gcc=musl-tools buildah=buildah
            packages git=git script=bsdutils pebble=pebble nsenter=util-linux wrk=wrk /usr/lib/python3/dist-packages/pip=python3-pip
            packages chromium=chromium || skips "cannot install Chromium" "the dashboard's test"
            take_wheels || skips "cannot download the Python packages of compose/shop" "its test"
            take_docker_py
            take_clients || skips "cannot install Testcontainers and Ansible" "their tests"
            take_docker_cli || skips "cannot get version 28 of the docker CLI without micromamba" "its tests"
            take_out docker-registry docker-registry
            take_out prometheus prometheus; take_out promtool promtool prometheus; take_out etcd etcd-server
            take_out prometheus-alertmanager prometheus-alertmanager; packages aiosmtpd=python3-aiosmtpd
            take_out etcdctl etcd-client; packages xfs_io=xfsprogs mkfs.ext4=e2fsprogs
            take_python patroni 'patroni[etcd3]==4.1.5' psycopg2-binary==2.9.10 || skips "cannot install Patroni" "its test"
            take_conda weed seaweedfs=4 || skips "cannot get SeaweedFS without micromamba" "the tests of backups"
            take_collectors || skips "cannot get rsyslog" "the test of log drivers"
            take_sshd || skips "cannot get sshd" "the tests of swarm machine"
            take_postgres || skips "cannot get PostgreSQL" "the chaos test"
            take_out nginx nginx; take_out setcap libcap2-bin
            packages ping=iputils-ping /usr/lib/cni/bridge=containernetworking-plugins
            packages fusermount3=fuse3 openssl=openssl; take_out runsc runsc
            take_conda rclone rclone=1 || skips "cannot get rclone without micromamba" "its test"
            take_files bird2 bird && take_files mosquitto mosquitto && take_files mosquitto-clients mosquitto_pub mosquitto_sub \
                && take_files openvswitch-common ovsdb-tool ovsdb-server \
                && take_files openvswitch-switch ovs-vswitchd ovs-vsctl vswitch.ovsschema \
                || skips "cannot get BIRD, mosquitto or Open vSwitch" "their tests"
            take_files keepalived keepalived || skips "cannot get keepalived" "its test"
            for package in traefik=3 docker-compose=5 restic=0.18; do
                take_conda "${package%=*}" $package || skips "cannot get ${package%=*} without micromamba" "its test"
            done
            take_conda sops go-sops=3 && take_conda age-keygen age=1 || skips "cannot get sops without micromamba" "its test"
            take_conda tofu opentofu=1 && take_conda terraform-provider-docker terraform-provider-docker=4 \
                || skips "cannot get OpenTofu without micromamba" "its test"
            for package in 2.6 3.0; do
                take_conda "cosign-$package" "cosign=$package" cosign || skips "cannot get cosign without micromamba" "its test"
            done
            rust_tool cargo-nextest $nextest ;;
        test-quick) packages cc=gcc nft=nftables ip=iproute2 busybox=busybox-static; rust_tool cargo-nextest $nextest ;;
        test-upgrade) packages curl=curl strip=binutils ;;
        docs) packages cc=gcc; rust_tool mdbook 0.5.2; rust_tool lychee 0.23.0 ;;
        test-docker) packages cc=gcc nft=nftables ip=iproute2 iptables=iptables busybox=busybox-static python3=python3 ps=procps
            take_docker_28 || die "cannot get Docker 28 from Debian testing or unstable; put its dockerd, containerd, runc and docker into PATH" ;;
        lint-python) packages python3=python3 pip3=python3-pip; take_python python-lint ruff==0.17.8 mypy==2.5.0 ;;
        bench) packages cc=gcc nft=nftables ip=iproute2 iptables=iptables busybox=busybox-static
            take_out docker-registry docker-registry; take_bench_image
            take_docker_28 || die "cannot get Docker 28 from Debian testing or unstable; put its dockerd, containerd, runc and docker into PATH" ;;
        bench-dashboard) packages nft=nftables ip=iproute2 chromium=chromium ;;
        bench-scale) packages cc=gcc nft=nftables ip=iproute2 unshare=util-linux mount=mount ;;
        bench-metrics) packages cc=gcc nft=nftables ip=iproute2 python3=python3 busybox=busybox-static ;;
        bench-proxy) packages cc=gcc nft=nftables ip=iproute2 python3=python3 wrk=wrk openssl=openssl curl=curl pgrep=procps
            take_proxies; take_haproxy || die "cannot get HAProxy; put it into PATH" ;;
        test-proxy-comparison) packages cc=gcc nft=nftables ip=iproute2 openssl=openssl pgrep=procps nsenter=util-linux \
                /usr/bin/python3=python3 /usr/lib/python3/dist-packages/hpack=python3-hpack
            take_proxies ;;
        test-webapps) packages cc=gcc nft=nftables ip=iproute2 python3=python3 openssl=openssl; apt_update ;;
        test-projects) packages cc=gcc nft=nftables ip=iproute2 python3=python3 git=git /usr/lib/python3/dist-packages/pip=python3-pip
            apt_update; take_conda traefik traefik=3 || die "cannot get traefik without micromamba; put it into PATH"
            take_conda restic restic=0.18 || die "cannot get restic: install it, or micromamba" ;;
        test-failover) packages busybox=busybox-static mkfs.ext4=e2fsprogs losetup=mount nsenter=util-linux
            take_files keepalived keepalived || die "cannot get keepalived; put it into PATH" ;;
        bench-network) packages cc=gcc nft=nftables ip=iproute2 sysctl=procps iperf3=iperf3 ping=iputils-ping wg=wireguard-tools
            take_wireguard_go || die "cannot get wireguard-go from Debian testing or unstable; put it into target/tools"
            [ -x "$top/target/tools/boringtun-cli" ] || {
                say "building boringtun-cli into target/tools (first run only, takes about a minute)"
                cargo install --quiet --root "$top/target/tools" boringtun-cli@0.7.1
                ln -s bin/boringtun-cli "$top/target/tools/boringtun-cli"
            } ;;
        # A machine to boot, what makes its disks, and what goes onto them.
        vm) packages cc=gcc qemu-system-x86_64=qemu-system-x86 mke2fs=e2fsprogs cpio=cpio depmod=kmod zstd=zstd strip=binutils \
            busybox=busybox-static ip=iproute2 nft=nftables ethtool=ethtool pgrep=procps ping=iputils-ping ;;
        vm-systemd) packages qemu-system-x86_64=qemu-system-x86 mmdebstrap=mmdebstrap mke2fs=e2fsprogs busybox=busybox-static
            take_postgres || die "cannot get PostgreSQL"
            take_conda restic restic=0.18 || die "cannot get restic: install it, or micromamba" ;;
        vm-cluster) packages qemu-system-x86_64=qemu-system-x86 mmdebstrap=mmdebstrap mke2fs=e2fsprogs ssh=openssh-client wget=wget \
                apt-ftparchive=apt-utils /usr/bin/python3=python3 /usr/lib/python3/dist-packages/yaml=python3-yaml
            take_qemu || say "cannot get QEMU from bookworm-backports: the emulated hosts may be too slow" ;;
        vm-arm64) packages qemu-system-aarch64=qemu-system-arm mmdebstrap=mmdebstrap mke2fs=e2fsprogs cpio=cpio depmod=kmod xz=xz-utils ;;
        cross) case $(uname -m) in
                aarch64) packages cc=gcc x86_64-linux-gnu-gcc=gcc-x86-64-linux-gnu /usr/x86_64-linux-gnu/include/stdlib.h=libc6-dev-amd64-cross ;;
                *) packages cc=gcc aarch64-linux-gnu-gcc=gcc-aarch64-linux-gnu /usr/aarch64-linux-gnu/include/stdlib.h=libc6-dev-arm64-cross ;;
            esac ;;
        dist) packages cc=gcc dpkg-deb=dpkg rpmbuild=rpm ;;
        client-linux | client-macos) packages cc=gcc python3=python3 pip3=python3-pip; take_python zig cargo-zigbuild==0.24.1 ziglang==0.17.1 ;;
        client-windows) packages cc=gcc x86_64-w64-mingw32-gcc=gcc-mingw-w64-x86-64 zip=zip ;;
        wine) packages wine=wine /usr/lib/wine/wine64=wine64 python3=python3 nft=nftables ip=iproute2 busybox=busybox-static ;;
        check-dist) packages lintian=lintian rpm=rpm systemd-analyze=systemd python3=python3 curl=curl ;;
        publish) packages gh=gh ;;
        check-workflow) packages mmdebstrap=mmdebstrap git=git; command -v micromamba >/dev/null || die "micromamba is not in PATH" ;;
        lint-scripts) packages shellcheck=shellcheck; take_conda actionlint actionlint || true ;;
        wan) packages cc=gcc nft=nftables ip=iproute2 ping=iputils-ping vde_switch=vde-switch wirefilter=vde-wirefilter ;;
        check) packages cc=gcc; take_conda cargo-deny cargo-deny=0.19 || cargo_tool deny cargo-deny ;;
        # The fuzzer's engine is C++.
        fuzz) packages cc=gcc c++=g++; cargo_tool fuzz cargo-fuzz ;;
        *) die "unknown part '$part'; known: build ui test test-quick test-upgrade docs test-docker test-proxy-comparison test-webapps test-projects test-failover check demo bench bench-network bench-proxy bench-dashboard bench-metrics bench-scale fuzz vm vm-systemd vm-cluster vm-arm64 cross dist client-linux client-macos client-windows wine check-dist check-workflow publish lint-scripts lint-python wan" ;;
    esac
done
