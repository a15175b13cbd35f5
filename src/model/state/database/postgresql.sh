#!/bin/sh
# PostgreSQL's recipe. It follows common.sh.

# What belongs to one major version. Any other file in a data directory is a setting or the user's, and survives an upgrade.
OWN_FILES="PG_VERSION base global pg_clog pg_commit_ts pg_dynshmem pg_logical pg_multixact pg_notify pg_replslot pg_serial
    pg_snapshots pg_stat pg_stat_tmp pg_subtrans pg_tblspc pg_twophase pg_wal pg_xact pg_xlog postmaster.opts postmaster.pid"

# Points the client programs at the container's own server. Its environment may name another one.
connect() {
    unset PGSERVICE PGHOSTADDR
    if [ -r "${PGDATA-}/postmaster.pid" ]; then
        PGPORT=$(sed -n 4p "$PGDATA/postmaster.pid")
        PGHOST=$(sed -n 5p "$PGDATA/postmaster.pid")
        export PGPORT PGHOST="${PGHOST:-localhost}"
    fi
    user=$(setting POSTGRES_USER)
    database=${1:-$(setting POSTGRES_DB)}
    password=$(setting POSTGRES_PASSWORD)
    export PGUSER="${user:-postgres}" PGPASSWORD="$password"
    export PGDATABASE="${database:-$PGUSER}"
}

ready() {
    command -v pg_isready >/dev/null || return 0
    require_listener
    connect postgres
    # 1 means that it rejects connections, as while it replays its log.
    pg_isready --quiet --timeout=2 || [ $? != 1 ] || starting
}

shell() {
    connect "$1"
    shift
    exec psql --set=ON_ERROR_STOP=1 "$@"
}

dump() {
    connect "$1"
    exec pg_dump --no-password --clean --if-exists
}

load() {
    connect "$1"
    input=$(mktemp)
    receive "$input" "$2"
    if [ "$(head -c 5 "$input")" = PGDMP ]; then
        pg_restore --no-password --single-transaction --clean --if-exists --dbname="$PGDATABASE" "$input"
        return
    fi
    # Of a file that was saved with CRLF, psql would keep that within texts and function bodies.
    carriage_return=$(printf '\r')
    if [ "$(head -n 1 "$input" | tail -c 2)" = "$carriage_return" ]; then
        LC_ALL=C sed -i "s/$carriage_return\$//" "$input"
    fi
    sql --single-transaction --file=- < "$input" >/dev/null
}

sql() {
    psql --no-password --no-psqlrc --quiet --no-align --tuples-only --set=ON_ERROR_STOP=1 "$@"
}

# version MOUNT: prints that of the data. An image may look for it in another directory than the last image did.
version() {
    for directory in "$PGDATA" "$1" "$1"/data "$1"/*/docker; do
        if [ -s "$directory/PG_VERSION" ]; then
            echo "postgresql $(head -c 8 "$directory/PG_VERSION")"
            return
        fi
    done
}

# The server refuses to run as root.
as_owner() {
    if [ "$(id -u)" != 0 ]; then
        "$@"
    elif command -v gosu >/dev/null; then
        gosu "$owner" "$@"
    else
        setpriv --reuid "${owner%:*}" --regid "${owner#*:}" --clear-groups "$@"
    fi
}

is_self_contained() {
    [ ! -L "$1/pg_wal" ] && [ -z "$(ls "$1/pg_tblspc")" ]
}

# prepare_private DATA: for a server on a copy, without passwords.
prepare_private() {
    data=$1
    owner=$(stat -c %u:%g "$data")
    run=$(mktemp -d)
    chmod 777 "$run"
    echo "local all all trust" > "$run/hba.conf"
    chmod 644 "$run/hba.conf"
    chmod 700 "$data"
    rm -f "$data/postmaster.pid" "$data/standby.signal"
}

# run_private DATABASE OPTION...: the options are the service's. Those that follow them take back what needs the service's other
# mounts, its network or its memory.
run_private() {
    last=$1
    shift
    as_owner postgres "$@" -D "$data" -c "data_directory=$data" -c "config_file=$data/postgresql.conf" -c "hba_file=$run/hba.conf" \
        -c "unix_socket_directories=$run" -c listen_addresses= -c port=5432 -c ssl=off \
        -c archive_mode=off -c synchronous_standby_names= -c logging_collector=off -c log_destination=stderr \
        -c log_statement=none -c shared_buffers=64MB -c huge_pages=off -c fsync=off -c autovacuum=off \
        ${last:+"$last"} > "$run/log" 2>&1
}

# run_single OPTION...: runs the statements on standard input, and needs no user's name.
run_single() {
    run_private template1 --single "$@"
}

# start_private DATA OPTION...
start_private() {
    prepare_private "$1"
    shift
    # The superuser's name may be in a secret, which this container does not get.
    if [ -z "${superuser-}" ]; then
        echo "COPY (SELECT rolname FROM pg_authid WHERE oid = 10) TO '$run/superuser'" | run_single "$@" || true
        [ -s "$run/superuser" ] || fail "the server does not start: $(tail -n 3 "$run/log")"
        superuser=$(cat "$run/superuser")
    fi
    unset PGSERVICE PGHOSTADDR
    export PGHOST="$run" PGPORT=5432 PGUSER="$superuser" PGDATABASE=template1 PGSSLMODE=disable
    export PGOPTIONS="-c statement_timeout=0 -c default_transaction_read_only=off"
    run_private "" "$@" &
    server=$!
    until pg_isready --quiet; do
        [ -d "/proc/$server" ] || fail "the server does not start: $(tail -n 3 "$run/log")"
        sleep 0.2
    done
}

stop_private() {
    as_owner pg_ctl --silent --pgdata="$data" --timeout=3600 stop
}

databases() {
    sql --command="SELECT datname FROM pg_database WHERE datname <> 'template0' ORDER BY datname"
}

# verify OPTION...: reads every table, and checks the structure of the tables and their indexes where the image can.
verify() {
    [ -s "$PGDATA/PG_VERSION" ] || fail "the snapshot has no database in $PGDATA"
    [ "$(cat "$PGDATA/PG_VERSION")" = "$PG_MAJOR" ] || unverifiable "the snapshot is of another major version"
    is_self_contained "$PGDATA" || unverifiable "its log or a tablespace is outside the data directory"
    start_private "$PGDATA" "$@"
    pg_dumpall --no-password --no-sync >/dev/null
    if command -v pg_amcheck >/dev/null && [ -n "$(sql --command="SELECT 1 FROM pg_available_extensions WHERE name = 'amcheck'")" ]
    then
        pg_amcheck --no-password --all --install-missing
    fi
}

# Prints a line for each table of each database. An extension's own tables are filled by its version.
count_rows() {
    databases | while IFS= read -r database; do
        PGDATABASE=$database sql <<'SQL' || exit
SELECT format('SELECT current_database(), %L, count(*) FROM ONLY %I.%I', nspname || '.' || relname, nspname, relname)
FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
WHERE relkind = 'r' AND relpersistence <> 't' AND nspname NOT IN ('pg_catalog', 'information_schema')
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = pg_class.oid AND deptype = 'e')
ORDER BY nspname, relname
\gexec
SELECT current_database(), 'large objects', count(*) FROM pg_largeobject_metadata;
SQL
    done
}

# move_own FROM TO
move_own() {
    for name in $OWN_FILES; do
        [ ! -e "$1/$name" ] || mv "$1/$name" "$2"
    done
}

# export_data WORK OPTION...: the old image's part of an upgrade. It moves the old version's files to WORK, and dumps each
# database into a pipe there. Its own pg_dump knows its catalog best, because the new image may be from an earlier month.
export_data() {
    work=$1
    shift
    is_self_contained "$PGDATA" || fail "its log or a tablespace is outside the data directory"
    install -d -m 777 "$work"
    install -d -o "$(stat -c %u "$PGDATA")" -g "$(stat -c %g "$PGDATA")" "$work/old"
    move_own "$PGDATA" "$work/old"
    for file in "$PGDATA"/*.conf "$PGDATA"/conf.d; do
        [ ! -e "$file" ] || cp -a "$file" "$work/old"
    done
    # Both images see the volume, but each may mount it at another path.
    echo "${PGDATA#"${work%/*}"}" > "$work/directory"
    start_private "$work/old" "$@"
    echo "$superuser" > "$work/superuser"
    count_rows > "$work/old-counts"
    pg_dumpall --no-password --globals-only > "$work/globals.sql"
    databases > "$work/databases"
    for number in $(seq "$(wc -l < "$work/databases")"); do mkfifo "$work/dump-$number"; done
    echo exported

    number=0
    while IFS= read -r database; do
        number=$((number + 1))
        PGDATABASE=$database pg_dump --no-password --format=custom --compress=0 --create > "$work/dump-$number"
    done < "$work/databases"
    stop_private
}

# import_data WORK OPTION...: the new image's part. It loads each database into a new data directory.
import_data() {
    work=$1 volume=${1%/*}
    shift
    case $PGDATA/ in "$volume"/*) ;; *) fail "its data directory $PGDATA is outside the volume" ;; esac
    superuser=$(cat "$work/superuser")
    create_directory "$volume$(cat "$work/directory")"
    start_private "$PGDATA" "$@"
    exists=$(sql --command="SELECT format('CREATE ROLE %I;', current_user)")
    grep -vxF "$exists" "$work/globals.sql" | sql >/dev/null

    # No database can be created again through a connection to itself, and template0 is the only one that is not.
    sql --command="ALTER DATABASE template0 ALLOW_CONNECTIONS true"
    number=0
    while IFS= read -r database; do
        number=$((number + 1))
        pg_restore --no-password --exit-on-error --create --clean --if-exists --dbname=template0 < "$work/dump-$number"
        # Without statistics, the first queries would get bad plans.
        PGDATABASE=$database sql --command=ANALYZE
    done < "$work/databases"
    sql --command="ALTER DATABASE template0 ALLOW_CONNECTIONS false"

    count_rows > "$work/new-counts"
    compare_counts "$work/old-counts" "$work/new-counts"
    stop_private
}

# create_directory OLD: makes $PGDATA a new database that has the settings and the other files of the data directory OLD.
create_directory() {
    owner=$(id -u postgres):$(id -g postgres)
    if [ "$(realpath "$1")" != "$(realpath -q "$PGDATA" || true)" ]; then
        mkdir "$work/kept"
        find "$1" -mindepth 1 -maxdepth 1 ! -path "$work" -exec mv {} "$work/kept" \;
        mkdir -p "$PGDATA"
        find "$work/kept" -mindepth 1 -maxdepth 1 -exec mv {} "$PGDATA" \;
        # It is empty unless a move has failed.
        rmdir "$work/kept"
    fi
    if [ "$(id -u)" = 0 ]; then
        # Alpine's images and Debian's have different user IDs.
        find "$PGDATA" -path "$work" -prune -o -exec chown -h "$owner" {} +
        chmod a+x "$volume"
    elif ! id -un >/dev/null 2>&1; then
        # initdb needs a name for the service's `user`, and the official images have this library for that.
        echo "postgres:x:$(id -u):$(id -g)::/:/bin/false" > "$work/passwd"
        export LD_PRELOAD=libnss_wrapper.so NSS_WRAPPER_PASSWD="$work/passwd" NSS_WRAPPER_GROUP=/etc/group
    fi
    eval "as_owner initdb ${POSTGRES_INITDB_ARGS-} --auth-local=trust --auth-host=trust --no-sync" \
        '--username="$superuser" --pgdata="$work/new"' >/dev/null
    move_own "$work/new" "$PGDATA"
}

"$@"
