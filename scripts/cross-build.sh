#!/usr/bin/env bash
# Builds swarm, with the dashboard, for an architecture with a cargo profile, and prints the path of the binary.
# usage: scripts/cross-build.sh x86_64|aarch64 PROFILE
# Another architecture needs `scripts/setup.sh cross` and Rust's standard library for that target. Where rustup
# cannot add it, Debian's rustc-web is unpacked into target/tools and used instead.
set -euo pipefail

say() { printf 'cross-build: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }

[ $# = 2 ] || die "usage: scripts/cross-build.sh x86_64|aarch64 PROFILE"
arch=$1 profile=$2 target=$1-unknown-linux-gnu
cd "$(dirname "$0")/.."
case $arch in
    x86_64) debian_arch=amd64 ;;
    aarch64) debian_arch=arm64 ;;
    *) die "unsupported architecture '$arch'; supported: x86_64 aarch64" ;;
esac

# Uses package lists of its own, so that dpkg need not learn about a foreign architecture.
fetch_debian_rust() {
    local into=$1 work=$1.part package apt
    command -v apt-get >/dev/null || return
    rm -rf "$work"; mkdir -p "$work"/{lists/partial,cache,debs}
    apt=(-qq -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work/cache" -o "APT::Sandbox::User=$(id -un)"
        -o "APT::Architectures::=$(dpkg --print-architecture)" -o "APT::Architectures::=$debian_arch")
    apt-get "${apt[@]}" update >&2 || return
    package=$(apt-cache "${apt[@]}" depends libstd-rust-web-dev | awk '$1 == "Depends:" { print $2; exit }')
    [ -n "$package" ] || return
    # shellcheck disable=SC2046 # a list of package names
    (cd "$work/debs" && apt-get "${apt[@]}" download rustc-web libstd-rust-web-dev{,":$debian_arch"} "$package"{,":$debian_arch"} \
        $(apt-cache "${apt[@]}" depends "$package" | awk '$1 == "Depends:" && $2 ~ /^libllvm/ { print $2 }')) >&2 || return
    for package in "$work"/debs/*.deb; do dpkg-deb -x "$package" "$work/root" || return; done
    mv "$work/root" "$into"; rm -rf "$work"
}

make --silent ui >&2

if [ "$arch" = "$(uname -m)" ]; then
    cargo build --locked --profile "$profile" -p swarm
    echo "target/${profile/#dev/debug}/swarm"
    exit
fi

command -v "$arch-linux-gnu-gcc" >/dev/null || die "$arch-linux-gnu-gcc not found; run: scripts/setup.sh cross"
export "CARGO_TARGET_${arch^^}_UNKNOWN_LINUX_GNU_LINKER=$arch-linux-gnu-gcc"
rust=$PWD/target/tools/rust-$arch
if [ ! -d "$(rustc --print target-libdir --target "$target")" ] && { [ -d "$rust" ] || ! rustup target add "$target" >&2; }; then
    if [ ! -d "$rust" ]; then
        say "rustup cannot add $target; fetching Debian's rustc-web into $rust"
        fetch_debian_rust "$rust" || die "no Rust standard library for $target; install it with: rustup target add $target"
    fi
    # The compiler is not installed, so it must be told where its libraries are.
    cat > "$rust/rustc" <<WRAPPER
#!/bin/sh
LD_LIBRARY_PATH='$rust/usr/lib/$(uname -m)-linux-gnu' exec '$rust/usr/bin/rustc' --sysroot '$rust/usr' "\$@"
WRAPPER
    chmod 755 "$rust/rustc"
    export RUSTC=$rust/rustc
fi
# A separate directory: the build scripts of another compiler would displace those of the native build.
cargo build --locked --profile "$profile" -p swarm --target "$target" --target-dir target/cross
echo "target/cross/$target/${profile/#dev/debug}/swarm"
