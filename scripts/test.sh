#!/usr/bin/env bash
# The stages of the Makefile's test targets. After the build, a failed stage fails the run but does not end it.
# usage: scripts/test.sh quick            make test
#        scripts/test.sh all [LINT]...    make test-all; with these make targets and lint-rust, if any is given
#        scripts/test.sh profile NAME     one profile of .config/nextest.toml
set -uo pipefail
cd "$(dirname "$0")/.." || exit
source scripts/stages.sh
cargo=${CARGO:-cargo}

# `all` runs `make test`, which joins its run.
nested=${SWARM_TEST_RUN-}
export SWARM_TEST_RUN=$PWD/target/test-run SWARM_SKIP_LOG=$PWD/target/test-run/skipped
[ -n "$nested" ] || { rm -rf "$SWARM_TEST_RUN" && mkdir -p "$SWARM_TEST_RUN" && touch "$SWARM_SKIP_LOG"; } || exit
# With these, nextest does not call cargo, whose lock clippy may hold.
built=(--cargo-metadata "$SWARM_TEST_RUN/cargo.json" --binaries-metadata "$SWARM_TEST_RUN/binaries.json")

build() {
    "$cargo" nextest list --locked --workspace --list-type binaries-only --message-format json > "$SWARM_TEST_RUN/binaries.json" &&
        "$cargo" metadata --locked --format-version 1 --no-deps > "$SWARM_TEST_RUN/cargo.json"
}

run_profile() {
    local options=(--profile "$1")
    # These tests spend half of their time waiting for timers, so one at a time on each core would leave it half idle.
    [ "$1" != quick ] || options+=(--test-threads $(($(nproc) * 3 / 2)))
    rm -f "target/nextest/$1/junit.xml"
    stage "$1" "$cargo" nextest run "${built[@]}" "${options[@]}"
    cp "target/nextest/$1/junit.xml" "$SWARM_TEST_RUN/$1.xml"
}

all() {
    stage setup scripts/setup.sh test-quick ui && stage dashboard make ui || return
    # Only this stage installs anything, so no two runs of apt meet.
    start "tools${1:+-and-lint}" make --keep-going test-tools test-ui "$@"
    start simulator scripts/low-priority.sh make test-sim
    stage build build || return
    join_stage "tools${1:+-and-lint}"

    [ $# = 0 ] || start clippy scripts/low-priority.sh make lint-rust
    make test || failed=1
    stage test-plan scripts/check-test-plan.sh "${built[@]}"
    run_profile shared
    # The background stages go on. They get only idle CPU time, and most of this phase is spent waiting.
    run_profile exclusive
}

case ${1-} in
    quick)
        if [ -n "$nested" ]; then run_profile quick; exit "$failed"; fi
        # The optional tools are not installed, so their tests may be skipped even in CI.
        stage setup scripts/setup.sh test-quick && stage build build && CI='' run_profile quick ;;
    all) all "${@:2}" ;;
    profile) stage setup scripts/setup.sh test && stage build build && run_profile "$2" ;;
    *) echo "usage: scripts/test.sh quick | all [LINT]... | profile NAME" >&2; exit 2 ;;
esac
join_all
report
if [ "$1" = quick ]; then
    echo "Left out: the overlay's and the runtime's kernel tests, the other cluster tests, the dashboard's tests,"
    echo "the simulator's scenarios, 200 seeds and the mutation checks (make test-all); upgrades, long scenarios and VMs (make test-release)."
fi
[ "$failed" = 0 ]
