#!/bin/sh
# The recipe of MariaDB and MySQL. It follows common.sh.

DATA=/var/lib/mysql

# program MARIADB_NAME MYSQL_NAME: MariaDB's images have only their own names from version 11 on.
program() {
    command -v "$1" || command -v "$2" || fail "the image has neither $1 nor $2" 127
}

# Chooses the account and the database. A root password that is random or only a hash is not in the environment.
connect() {
    database=${1:-$(setting MARIADB_DATABASE MYSQL_DATABASE)}
    account=root
    MYSQL_PWD=$(setting MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)
    if [ -n "$(setting MARIADB_RANDOM_ROOT_PASSWORD MYSQL_RANDOM_ROOT_PASSWORD MARIADB_ROOT_PASSWORD_HASH)" ]; then
        account=$(setting MARIADB_USER MYSQL_USER)
        MYSQL_PWD=$(setting MARIADB_PASSWORD MYSQL_PASSWORD)
    fi
    # The environment may name another server.
    unset MYSQL_HOST MARIADB_HOST
    export MYSQL_PWD
}

require_database() {
    [ -n "$database" ] || fail "the service names no database; choose one with --database"
}

# It opens its port once it has recovered.
ready() {
    command -v mariadbd >/dev/null || command -v mysqld >/dev/null || return 0
    require_listener
}

shell() {
    connect "$1"
    shift
    client=$(program mariadb mysql)
    exec "$client" --user="$account" ${database:+"--database=$database"} "$@"
}

dump() {
    connect "$1"
    require_database
    dumper=$(program mariadb-dump mysqldump)
    # Another server refuses MySQL's transaction IDs.
    exec "$dumper" --user="$account" --single-transaction --routines --events --hex-blob --no-tablespaces \
        ${MYSQL_VERSION:+--set-gtid-purged=OFF} -- "$database"
}

load() {
    connect "$1"
    require_database
    input=$(mktemp)
    receive "$input" "$2"
    client=$(program mariadb mysql)
    "$client" --user="$account" --database="$database" --binary-mode < "$input" >/dev/null
}

# Prints that of the data. MySQL has a file for it from 8.4 on, and `mysql.ibd` from 8.0 on.
version() {
    if [ -e "$DATA/aria_log_control" ]; then
        echo "mariadb $(head -q -c 16 "$DATA/mariadb_upgrade_info" "$DATA/mysql_upgrade_info" 2>/dev/null | tr -d '\0')"
    elif [ -s "$DATA/mysql_upgrade_history" ]; then
        echo "mysql $(grep -o '"version":"[0-9.]*' "$DATA/mysql_upgrade_history" | tail -n 1 | cut -d '"' -f 4)"
    elif [ -e "$DATA/mysql.ibd" ]; then
        echo "mysql 8.0"
    elif [ -d "$DATA/mysql" ]; then
        echo "mysql 5.7"
    fi
}

# start_private OPTION...: starts a server on a copy, without passwords. The options are the service's. Those that follow them
# take back what needs the service's other mounts, its network or its memory.
start_private() {
    run=$(mktemp -d)
    chmod 777 "$run"
    daemon=$(program mariadbd mysqld)
    client=$(program mariadb mysql)
    unset MYSQL_HOST MARIADB_HOST MYSQL_PWD
    "$daemon" "$@" --user="$(stat -c %u "$DATA/mysql")" --datadir="$DATA" --socket="$run/socket" --pid-file="$run/pid" \
        --log-error="$run/error.log" --skip-networking --skip-grant-tables --loose-skip-slave-start --loose-skip-replica-start \
        --loose-wsrep-on=OFF --loose-ssl=OFF --event-scheduler=OFF --general-log=OFF --slow-query-log=OFF \
        --default-time-zone=SYSTEM --innodb-buffer-pool-size=128M --innodb-buffer-pool-load-at-startup=OFF \
        > "$run/output" 2>&1 &
    server=$!
    # Its recovery may take long. The socket appears shortly before it is done.
    tries=0
    until sql "SELECT 1" >/dev/null 2> "$run/refused"; do
        if [ ! -d "/proc/$server" ]; then
            [ -z "${may_be_refused-}" ] || unverifiable "the snapshot is of another major version"
            fail "the server does not start: $(cat "$run/output" "$run/error.log" | grep -F ERROR | head -n 3)"
        fi
        [ ! -S "$run/socket" ] || tries=$((tries + 1))
        [ "$tries" -lt 150 ] || fail "cannot connect to the server: $(cat "$run/refused")"
        sleep 0.2
    done
}

stop_private() {
    kill "$server"
    wait "$server"
}

# as_root PROGRAM ARGUMENT...: runs a client of the private server.
as_root() {
    tool=$1
    shift
    "$tool" --no-defaults ${MARIADB_VERSION:+--skip-ssl} --socket="$run/socket" --user=root "$@"
}

sql() {
    echo "$1" | as_root "$client" --default-character-set=utf8mb4 --batch --raw --skip-column-names
}

# each_table STATEMENT CONDITION: runs a statement for each table. It is an SQL expression of `name`, the table's quoted name.
each_table() {
    statements=$(sql "SELECT $1 FROM (
        SELECT table_schema, CONCAT('\`', REPLACE(table_schema, '\`', '\`\`'), '\`.\`', REPLACE(table_name, '\`', '\`\`'), '\`') AS name
        FROM information_schema.tables WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED')) AS all_tables
        WHERE table_schema NOT IN ('performance_schema', 'sys') AND $2 ORDER BY BINARY name")
    sql "$statements"
}

# check_tables OPTION: the result of the statement has the errors, and its exit code does not.
check_tables() {
    each_table "CONCAT('CHECK TABLE ', name, ' $1;')" TRUE > "$run/checked"
    # A copy of a running server has tables that were not closed, which is only a warning.
    ! grep -i "$(printf '\tcheck\terror\t')" "$run/checked" >&2 || exit 1
}

count_rows() {
    each_table "CONCAT('SELECT ', QUOTE(name), ', COUNT(*) FROM ', name, ';')" "table_schema <> 'mysql'"
}

# verify OPTION...: reads every table and every index.
verify() {
    [ -d "$DATA/mysql" ] || fail "the snapshot has no database in $DATA"
    # A snapshot needs a crash recovery, which a server may refuse for the log of an earlier version.
    of_data=$(version | cut -d ' ' -f 2 | cut -d . -f 1,2)
    of_image=${MARIADB_VERSION:-${MYSQL_VERSION-}}
    case ${of_image#*:} in "$of_data".*) ;; *) may_be_refused=$of_data ;; esac
    start_private "$@"
    check_tables MEDIUM
    # Only this reads the long values that are stored outside their rows. It gives NULL for a table that it cannot read.
    each_table "CONCAT('CHECKSUM TABLE ', name, ' EXTENDED;')" "table_schema <> 'mysql'" > "$run/summed"
    ! grep "$(printf '\tNULL$')" "$run/summed" >&2 || fail "these tables cannot be read"
}

# export_data WORK OPTION...: the old image's part of an upgrade. A newer server cannot recover from an older one's crash.
# WORK becomes a file, because the server takes any directory for a database.
export_data() {
    work=$1
    shift
    start_private "$@"
    count_rows > "$work"
    stop_private
    echo exported
}

# import_data WORK OPTION...: the new image's part. It converts the files where they are, which keeps the accounts.
import_data() {
    work=$1
    shift
    start_private "$@"
    # It turns the passwords on again, so the other tables are checked after a restart.
    as_root mariadb-upgrade --force --upgrade-system-tables --silent
    stop_private
    start_private "$@"
    sql "SELECT DISTINCT table_schema FROM information_schema.tables" > "$run/databases"
    while IFS= read -r database; do
        as_root mariadb-check --check-upgrade --auto-repair --silent -- "$database"
    done < "$run/databases"
    check_tables "FOR UPGRADE"
    count_rows > "$run/counts"
    compare_counts "$work" "$run/counts"
    rm "$work"
    stop_private
}

"$@"
