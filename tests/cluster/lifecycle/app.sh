#!/bin/sh
# The program of every service in the lifecycle test. Under httpd it is also the CGI script that answers requests.
#   ROLE    its name in reports          STORES  directories to which it appends rows
#   SHOW    files that it reports        PEERS   servers to which it passes each request on
set -eu
read -r version < /version

ask() { timeout 4 wget -q -O - "http://$1/cgi-bin/app?$2"; }
number() { cat "$1" 2>/dev/null || echo 0; }
save() { echo "$2" > "$1.$$" && sync "$1.$$" && mv "$1.$$" "$1" && sync "${1%/*}"; }
# A crash between the two writes leaves the left volume one step ahead. Any other difference is damage.
in_step() { right=$(number /right/step); lead=$(($(number /left/step) - right)); [ $lead = 0 ] || [ $lead = 1 ]; }

write_row() {
    for store in ${STORES-}; do
        echo " $1" >> "$store/rows" && sync "$store/rows" "$store" && echo "$ROLE $store/rows=saved" || return
    done
    if [ -d /left ] && in_step; then save /left/step $((right + 1)) && save /right/step $((right + 1)); fi
}

report() {
    printf "$ROLE %s\n" "version=$version" "node=$NODE" "greeting=${GREETING-}" "password=${PASSWORD-}" "setting=${SETTING-}"
    for file in ${SHOW-}; do echo "$ROLE $file=$(tr '\n\0' '  ' 2>&1 < "$file")"; done
    if [ -d /left ] && in_step; then echo "$ROLE lockstep=yes"; fi
}

respond() {
    value=${QUERY_STRING##*/}
    case $QUERY_STRING in
        report) report ;;
        write/*) write_row "$value" || return ;;
        schema/*) [ "$(number /data/schema)" -ge "$value" ] || { echo "the schema is older than $value"; return 1; } ;;
        migrate/*) [ "$(number /data/schema)" -ge "$value" ] || save /data/schema "$value" || return ;;
        seen-*) echo "$value" > "/tmp/${QUERY_STRING%/*}" ;;
        forget) rm -f /tmp/seen-* ;;
    esac
    [ -z "${NEEDS_SCHEMA-}" ] || ask db "schema/$version" || { echo "db does not have schema $version"; return 1; }
    for peer in ${PEERS-}; do ask "$peer" "$QUERY_STRING" || { echo "$peer does not answer"; return 1; }; done
}

if [ -n "${QUERY_STRING-}" ]; then
    status='200 OK'
    body=$(respond 2>&1) || status='500 Failed'
    printf 'HTTP/1.0 %s\r\nContent-Length: %s\r\n\r\n%s\n' "$status" $((${#body} + 1)) "$body"
    exit
fi

trap 'exit 0' TERM
case $1 in
    serve)
        [ -z "${BROKEN-}" ] || exit 1
        [ ! -d /pod ] || echo here > "/pod/$ROLE"
        httpd -f -p "${LISTEN_ON_NAME:+$(hostname -i):}${PORT-80}" -h /www & wait $! ;;
    migrate) trap 'exit 1' TERM; until ask db "migrate/$version"; do sleep 1; done ;;
    work) while :; do ask db "seen-$ROLE/$version" || true; sleep 1; done ;;
    once) ask db "seen-$ROLE/$version" || true ;;
    init) echo "$version" > /prepared/version ;;
esac
