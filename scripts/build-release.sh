#!/usr/bin/env bash
# Builds a release from git history, once, and prints the path of its binary.
# usage: scripts/build-release.sh COMMIT [dist]
# With `dist`, the release's own scripts also write its packages into the directory dist beside the binary.
set -euo pipefail
release=${1:?usage: scripts/build-release.sh COMMIT}
top=$(cd "$(dirname "$0")/.." && pwd)
cache=$top/target/releases/$release
# The releases have most dependencies in common.
build=$top/target/releases/build

check_out() {
    git -C "$top" cat-file -e "$release^{commit}" 2>/dev/null || {
        echo "build-release: commit $release is not in this clone; run: git fetch --unshallow" >&2
        exit 1
    }
    mkdir -p "$cache/source"
    git -C "$top" archive "$release" | tar -x -C "$cache/source"
    # The compiler that the release has pinned need not be installed.
    rm -f "$cache/source/rust-toolchain.toml"
}

if [ ! -x "$cache/swarm" ]; then
    check_out
    echo "build-release: building $release into $cache (first run only, takes a few minutes)" >&2
    (cd "$cache/source" && CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0 cargo build --locked --quiet -p swarm --target-dir "$build")
    mv "$build/debug/swarm" "$cache/swarm"
fi
if [ "${2-}" = dist ] && [ ! -f "$cache/dist/SHA256SUMS" ]; then
    check_out
    "$cache/source/scripts/dist.sh" packages "$cache/swarm" "$cache/dist" >&2
fi
rm -rf "$cache/source"
echo "$cache/swarm"
