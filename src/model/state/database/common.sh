#!/bin/sh
# The start of every recipe's script. The script runs in the database's own image as `sh -c SCRIPT NAME ACTION ARGUMENT...`,
# and each action is a function of the engine's file. The exit codes are those of `recipe.rs`.
set -eu

STARTING=1
NOT_LISTENING=2
UNVERIFIABLE=3

fail() {
    echo "$1" >&2
    exit "${2:-1}"
}

starting() { fail "the server is starting" "$STARTING"; }
unverifiable() { fail "$1" "$UNVERIFIABLE"; }

# setting NAME...: the first of these variables that has a value, either directly or in the file that NAME_FILE names.
setting() {
    for name; do
        value=$(printenv "$name" || true)
        file=$(printenv "${name}_FILE" || true)
        [ -z "$file" ] || value=$(cat "$file")
        [ -z "$value" ] || break
    done
    printf %s "$value"
}

# While an entry point creates the database, its temporary server has only a Unix socket. 127.0.0.11 is the resolver.
require_listener() {
    cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | grep -v ': 0B00007F:' | grep -q ':0000 0A ' \
        || fail "the server does not listen yet" "$NOT_LISTENING"
}

# receive FILE BYTES: saves standard input until the script ends. Nothing is loaded from a transfer that broke off.
receive() {
    received=$1
    trap 'rm -f "$received"' EXIT
    cat > "$received"
    [ "$(wc -c < "$received")" -eq "$2" ] || fail "the dump did not arrive whole, so nothing was loaded"
}

# compare_counts OLD NEW: both files have a line for each table.
compare_counts() {
    [ "$(cat "$1")" = "$(cat "$2")" ] || fail "the row counts differ: $(sort "$1" "$2" | uniq -u | head -n 4 | tr '\n' ';')"
}
