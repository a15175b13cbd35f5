# shellcheck shell=bash
# Timed stages for scripts/test.sh. Results and logs go into the directory $SWARM_TEST_RUN.
failed=0
declare -A running=()

busy_seconds() { awk '{ print int(($2 + $3 + $4 + $7 + $8) / 100); exit }' /proc/stat; }

# stage NAME COMMAND...: runs the command, records its times and returns its status. A failure also sets `failed`.
stage() {
    local name=$1 status=0 busy wall user system result=ok TIMEFORMAT='%0R %0U %0S'; shift
    echo "== $name"
    busy=$(busy_seconds)
    # In a subshell, so that a background stage which ends meanwhile is not counted.
    (time "$@" 2>&3 3>&-) 3>&2 2> "$SWARM_TEST_RUN/$name.time" || { status=$? failed=1 result=FAILED; }
    read -r wall user system < <(tail -1 "$SWARM_TEST_RUN/$name.time")
    printf '%-20s %6d %6d %12d  %s\n' "$name" "$wall" $((user + system)) $(($(busy_seconds) - busy)) "$result" >> "$SWARM_TEST_RUN/stages"
    return "$status"
}

# start NAME COMMAND...: a stage in the background. It still ends on Ctrl-C.
start() {
    echo "== $1 (in the background; see $SWARM_TEST_RUN/$1.log)"
    stage "$1" env --default-signal=INT,QUIT "${@:2}" > "$SWARM_TEST_RUN/$1.log" 2>&1 &
    running[$1]=$!
}

# Waits for a background stage, and prints its output.
join_stage() {
    wait "${running[$1]}" || failed=1
    cat "$SWARM_TEST_RUN/$1.log"
    unset "running[$1]"
}

join_all() {
    local name
    for name in "${!running[@]}"; do join_stage "$name"; done
}

report() {
    printf '\nSlowest tests, in seconds:\n'
    find "$SWARM_TEST_RUN" -name '*.xml' -exec sed -nE 's/.*<testcase name="([^"]*)" classname="([^"]*)".* time="([0-9]*).*/\3 \2 \1/p' {} + |
        sort -rn | sed -n 1,20p
    printf '\n%-20s %6s %6s %12s\n' Seconds Wall CPU 'Machine CPU'
    cat "$SWARM_TEST_RUN/stages"
    printf '%-20s %6d\n\n' total "$SECONDS"
    echo "$(sort -u "$SWARM_SKIP_LOG" | wc -l) skipped for a missing prerequisite (names in ${SWARM_SKIP_LOG#"$PWD"/})"
    sort -u "$SWARM_SKIP_LOG" | cut -d' ' -f4- | sort | uniq -c
    failures
}

# The start of each failed test's message. It comes last, because CI services cut the middle out of a long log.
failures() {
    find "$SWARM_TEST_RUN" -name '*.xml' -exec awk '
        /<failure/ { left = 12; sub(/^[^>]*>/, "\nFAILED: ") }
        /^stack backtrace|<system-out/ { left = 0 }
        left-- > 0 { gsub(/&quot;|&apos;/, "\""); print substr($0, 1, 400) }' {} +
}
