#!/usr/bin/env bash
# Builds a release from git history, once, and prints the path of its binary.
# usage: scripts/build-release.sh COMMIT
set -euo pipefail
release=${1:?usage: scripts/build-release.sh COMMIT}
top=$(cd "$(dirname "$0")/.." && pwd)
cache=$top/target/releases/$release
# The releases have most dependencies in common.
build=$top/target/releases/build

if [ ! -x "$cache/swarm" ]; then
    git -C "$top" cat-file -e "$release^{commit}" 2>/dev/null || {
        echo "build-release: commit $release is not in this clone; run: git fetch --unshallow" >&2
        exit 1
    }
    echo "build-release: building $release into $cache (first run only, takes a few minutes)" >&2
    mkdir -p "$cache/source"
    git -C "$top" archive "$release" | tar -x -C "$cache/source"
    # The compiler that the release has pinned need not be installed.
    rm -f "$cache/source/rust-toolchain.toml"
    (cd "$cache/source" && CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0 cargo build --locked --quiet -p swarm --target-dir "$build")
    mv "$build/debug/swarm" "$cache/swarm"
    rm -rf "$cache/source"
fi
echo "$cache/swarm"
