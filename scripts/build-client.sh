#!/usr/bin/env bash
# Cross-builds the client, with a cargo profile, and prints the path of the binary.
# usage: scripts/build-client.sh {linux,macos}-{aarch64,x86_64}|windows-x86_64 PROFILE
# Needs `scripts/setup.sh client-SYSTEM`, and Rust's standard library for the target. Where rustup
# cannot add that, it is compiled into target/tools from conda-forge's rust-src.
set -euo pipefail

say() { printf 'build-client: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }

[ $# = 2 ] || die "usage: scripts/build-client.sh {linux,macos}-{aarch64,x86_64}|windows-x86_64 PROFILE"
cd "$(dirname "$0")/.."
profile=$2 tools=$PWD/target/tools
case $1 in
    linux-aarch64 | linux-x86_64) target=${1#linux-}-unknown-linux-musl build=zigbuild suffix='' ;;
    macos-aarch64 | macos-x86_64) target=${1#macos-}-apple-darwin build=zigbuild suffix='' ;;
    windows-x86_64) target=x86_64-pc-windows-gnu build=build suffix=.exe ;;
    *) die "unsupported platform '$1'; supported: linux-aarch64 linux-x86_64 macos-aarch64 macos-x86_64 windows-x86_64" ;;
esac
export PATH=$tools/zig/bin:$tools/zig/ziglang:$PATH PYTHONPATH=$tools/zig
version=$(rustc --version | cut -d ' ' -f 2)
sysroot=$tools/sysroot-$version
libraries=$sysroot/lib/rustlib/$target/lib

compile_std() (
    source=$sysroot/source/lib/rustlib/src/rust/library work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    command -v micromamba >/dev/null || die "no Rust standard library for $target; install it with: rustup target add $target"
    say "rustup cannot add $target; compiling its standard library into $sysroot"
    [ -d "$source" ] || micromamba create --quiet --yes --root-prefix "$work/root" --prefix "$sysroot/source" \
        --override-channels --channel conda-forge --no-deps "rust-src=$version"
    # The library uses unstable features, which the stable compiler allows with this variable.
    export RUSTC_BOOTSTRAP=1 CARGO_INCREMENTAL=0
    RUSTFLAGS="-Zforce-unstable-if-unmarked -Cembed-bitcode=yes" \
        cargo rustc --quiet --release --manifest-path "$source/Cargo.toml" -p std --crate-type rlib --features panic-unwind \
        --target "$target" --target-dir "$work"
    mkdir -p "$work/lib" "${libraries%/*}"
    cp "$work/$target"/release/build/*/*/out/*.{rlib,rmeta} "$work/lib"
    for object in ${suffix:+rsbegin rsend}; do
        rustc --target "$target" --emit obj -o "$work/lib/$object.o" "$source/rtstartup/$object.rs"
    done
    mv "$work/lib" "$libraries"
)

if [ ! -d "$(rustc --print target-libdir --target "$target")" ] && { [ -d "$libraries" ] || ! rustup target add "$target" >&2; }; then
    [ -d "$libraries" ] || compile_std >&2
    export RUSTFLAGS="${RUSTFLAGS-} --sysroot=$sysroot"
    # That library comes without musl, so Zig supplies it.
    [[ $target != *-musl ]] || RUSTFLAGS+=" -Clink-self-contained=no"
fi
cargo "$build" --locked --profile "$profile" -p client --target "$target" >&2
echo "target/$target/${profile/#dev/debug}/swarm-client$suffix"
