#!/usr/bin/env bash
# Fails if a public function of a release's crates is gone or takes a different number of arguments.
# New fields and variants are allowed, so the other findings of cargo-semver-checks do not count.
# usage: scripts/check-api.sh COMMIT
set -euo pipefail
cd "$(dirname "$0")/.."
release=${1:?usage: scripts/check-api.sh COMMIT}
work=$PWD/target/api

# describe SOURCE NAME: writes rustdoc's JSON for each library into $work/NAME.
describe() {
    rm -rf "$work/build/doc" "${work:?}/$2"
    (cd "$1" && RUSTC_BOOTSTRAP=1 RUSTDOCFLAGS='-Z unstable-options --output-format json --document-private-items --document-hidden-items --cap-lints allow' \
        cargo doc --quiet --locked --workspace --lib --no-deps --target-dir "$work/build")
    mv "$work/build/doc" "$work/$2"
    # Both trees have the same package names, so cargo could take one's output for the other's.
    cargo clean --quiet --workspace --target-dir "$work/build"
}

if [ ! -d "$work/$release" ]; then
    rm -rf "$work/source"
    mkdir -p "$work/source"
    git archive "$release" | tar -x -C "$work/source"
    describe "$work/source" "$release"
fi
describe . current

failed=0
for old in "$work/$release"/*.json; do
    crate=${old##*/}
    report=$(cargo-semver-checks semver-checks --color never --release-type minor \
        --baseline-rustdoc "$old" --current-rustdoc "$work/current/$crate" 2>&1) || true
    [[ $report = *' checks: '* ]] || { echo "$report" >&2; exit 1; }
    broken=$(awk '/^--- / { shown = $2 == "failure" && $3 ~ /function|method|(module|struct|enum|trait)_missing/ } shown' <<< "$report")
    # The tool does not follow a re-export from another crate, and reports the item as missing.
    moved=$(grep -oP '"use":\{"source":"swarm_core::[^"]*","name":"\K\w+' "$work/current/$crate" | paste -sd '|') || true
    grep -vE "::($moved), previously in file" <<< "$broken" | grep -E '\.rs:[0-9]+' > /dev/null || broken=
    echo "check-api: ${crate%.json}: ${broken:-ok}"
    [ -z "$broken" ] || failed=1
done
exit $failed
