#!/usr/bin/env bash
# Fails unless `make test-all` runs every ordinary Rust test once, and `make test-release` every ignored one.
# usage: scripts/check-test-plan.sh NEXTEST-BUILD-OPTION...    such as --workspace
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
options=("$@")

list() { "${CARGO:-cargo}" nextest list "${options[@]}" --message-format oneline "$@"; }

planned() {
    local profile long
    long=$(make --dry-run --always-make test-release | sed -n 's/.*--run-ignored only --profile \([a-z-]*\).*/\1/p')
    for profile in quick shared exclusive; do list --profile "$profile"; done
    for profile in $long not-tests; do list --profile "$profile" --run-ignored only; done
}

all=$(list --ignore-default-filter --run-ignored all | sort)
plan=$(planned | sort)
diff --unchanged-line-format= --old-line-format='no target runs %L' --new-line-format='two targets run %L' <(echo "$all") <(echo "$plan") || {
    echo "check-test-plan: move an ignored test into a module named long, or correct the profiles in .config/nextest.toml" >&2
    exit 1
}
echo "check-test-plan: each of $(wc -l <<< "$all") tests has its target"
