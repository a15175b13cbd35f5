# shellcheck shell=sh
# Reporting for the scenarios. A failed step does not end the run, so that one run shows every failure.

# step DESCRIPTION COMMAND...: shows the command's output only if it fails.
step() {
    description=$1 began=$(date +%s); shift
    if "$@" > /tests/output 2>&1; then
        echo "vm: ok     $description ($(($(date +%s) - began)) s)"
    else
        echo "vm: FAILED $description" | tee -a /tests/failures
        tail -n 40 /tests/output | sed 's/^/    /'
        diagnose 2>&1 | sed 's/^/    | /'
        return 1
    fi
}

# eventually COMMAND...: polls for up to two minutes, and shows the output of the last attempt.
eventually() {
    deadline=$(($(date +%s) + 120))
    until "$@" > /tests/attempt 2>&1; do
        [ "$(date +%s)" -lt "$deadline" ] || { cat /tests/attempt; return 1; }
        sleep 1
    done
}

# prints PATTERN COMMAND...: the command succeeds, and a line of its output matches.
prints() {
    pattern=$1; shift
    printed=$("$@" 2>&1) && printf '%s\n' "$printed" | grep -Eq -- "$pattern" && return
    printf "expected '%s' from '%s', got:\n%s\n" "$pattern" "$*" "$printed"
    return 1
}

report() {
    if [ -s /tests/failures ]; then echo "vm: $(wc -l < /tests/failures) steps failed"; else echo "vm: all steps passed"; fi
}
