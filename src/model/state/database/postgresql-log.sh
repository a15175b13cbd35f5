#!/bin/sh
# The actions on PostgreSQL's write-ahead log. They use the functions of postgresql.sh, and `log.rs` reads their output.
#
# A replication slot keeps the log until swarm has it, and max_slot_wal_keep_size bounds that. The server cannot record who
# has changed a setting, so swarm's limits are a power of two less 1 MB. Any other limit is the user's, and stays.

# No action is killed, and the next one waits for it.
export PGCONNECT_TIMEOUT=10

READ_LIMIT="SELECT setting::int AS present_limit, source = 'command line' AS is_limit_fixed,
    coalesce(sourcefile LIKE '%/postgresql.auto.conf', false) AND setting::int > 0 AND setting::int & (setting::int + 1) = 0
        AS is_limit_own
FROM pg_settings WHERE name = 'max_slot_wal_keep_size' \\gset"

has_own_slot() {
    ls -d "${PGDATA-}"/pg_replslot/swarm_* >/dev/null 2>&1
}

# keep_slot SLOT LIMIT_MB OBSTACLES: creates the slot, and runs the statements on standard input. OBSTACLES are further cases
# in which it only prints a reason.
keep_slot() {
    statements=$(cat)
    if ! command -v psql >/dev/null || [ ! -s "${PGDATA-}/PG_VERSION" ]; then
        echo "unsupported its image is not built on an official one"
    elif [ "$(cut -d . -f 1 "$PGDATA/PG_VERSION")" -lt 13 ]; then
        echo "unsupported that needs PostgreSQL 13 or later"
    elif ! is_self_contained "$PGDATA"; then
        echo "unsupported its log or a tablespace is outside the data directory"
    else
        connect postgres
        sql --set=slot="$1" --set=limit="$2" <<SQL && return
SELECT current_setting('is_superuser') = 'off' AS is_limited \\gset
\\if :is_limited
    \\echo unsupported its POSTGRES_USER is no superuser
    \\quit
\\endif
$READ_LIMIT
SELECT :'is_limit_own' OR :present_limit = -1 AS needs_limit \\gset
SELECT CASE
    WHEN pg_is_in_recovery() THEN 'it is a replica'
    WHEN current_setting('wal_level') = 'minimal' THEN 'its wal_level is minimal'
    WHEN count(*) FILTER (WHERE slot_name <> :'slot') >= current_setting('max_replication_slots')::int
        THEN 'its max_replication_slots is too low'
    WHEN :'needs_limit' AND :'is_limit_fixed' THEN 'its command sets max_slot_wal_keep_size to -1'
    WHEN :'needs_limit' AND bool_or(slot_name !~ '^swarm_' AND NOT temporary)
        THEN 'it has replication slots of its own, and no max_slot_wal_keep_size of its own'
    $3
    ELSE '' END AS obstacle
FROM pg_replication_slots \\gset
SELECT :'obstacle' <> '' AS has_obstacle, :'needs_limit' AND :present_limit <> :limit AS sets_limit \\gset
\\if :has_obstacle
    \\echo unsupported :obstacle
    \\quit
\\endif
SELECT count(pg_drop_replication_slot(slot_name)) FROM pg_replication_slots
    WHERE slot_name = :'slot' AND NOT active AND (wal_status = 'lost' OR restart_lsn IS NULL) \\gset
SELECT count(pg_create_physical_replication_slot(:'slot', true))
    WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = :'slot') \\gset
\\if :sets_limit
    ALTER SYSTEM SET max_slot_wal_keep_size = :limit;
    SELECT pg_reload_conf() \\gset
\\endif
$statements
SQL
        # psql exits with 2 if it cannot connect. That is a failure where it has worked before, or while the server starts.
        if [ $? != 2 ] || has_own_slot || ! pg_isready --quiet || sql --command=SELECT >/dev/null 2>&1; then exit 1; fi
        echo "unsupported its POSTGRES_USER cannot log in on the server's socket"
    fi
}

# drop_slot SLOT: the last slot takes the limit with it.
drop_slot() {
    [ -d "${PGDATA-}/pg_replslot/$1" ] || return 0
    connect postgres
    sql --set=slot="$1" <<SQL
$READ_LIMIT
SELECT :'is_limit_own' AND count(*) = 0 AS resets_limit FROM pg_replication_slots
    WHERE slot_name ~ '^swarm_' AND slot_name <> :'slot' \\gset
\\if :resets_limit
    ALTER SYSTEM RESET max_slot_wal_keep_size;
    SELECT pg_reload_conf() \\gset
\\endif
SELECT count(pg_terminate_backend(active_pid)), count(pg_sleep(0.2)) FROM pg_replication_slots
    WHERE slot_name = :'slot' AND active \\gset
SELECT pg_drop_replication_slot(:'slot') \\gset
SQL
}

control() {
    LC_ALL=C pg_controldata "$PGDATA" | sed -n "s/^$1: *//p"
}

# describe_log TIMELINE_AND_OFFSETS
describe_log() {
    echo "$(control "Database system identifier") $(control "Bytes per WAL segment") $1 $PGDATA"
}

# find_log LIMIT_MB: prints which part of the log is not archived yet.
find_log() {
    found=$(keep_slot swarm_archive "$1" "WHEN current_setting('archive_mode') <> 'off' THEN 'it has an archive_mode of its own'" <<'SQL'
SELECT format('%s %s %s', ('x' || left(pg_walfile_name(flushed), 8))::bit(32)::bigint, restart_lsn - '0/0', flushed - '0/0')
FROM pg_replication_slots, pg_current_wal_flush_lsn() AS flushed WHERE slot_name = :'slot';
SQL
    )
    case $found in
        unsupported*) echo "$found" ;;
        *) describe_log "$found" ;;
    esac
}

# The same for a server that has shut down. Its last record is a checkpoint, which no recovery needs.
find_stopped_log() {
    [ "$(control "Database cluster state")" = "shut down" ] || fail "the server has crashed, and must run once more"
    location=$(control "Latest checkpoint location")
    describe_log "$(control "Latest checkpoint's TimeLineID") 0 $((0x${location%/*} * 4294967296 + 0x${location#*/}))"
}

# pass_log OFFSET: lets the server remove the log up to there.
pass_log() {
    location=$(printf %X/%X $(($1 / 4294967296)) $(($1 % 4294967296)))
    connect postgres
    sql --command="SELECT pg_replication_slot_advance(slot_name, greatest(restart_lsn, '$location'))
        FROM pg_replication_slots WHERE slot_name = 'swarm_archive'" >/dev/null
}

# recover OPTION...: succeeds if the recovery has ended, and notes where.
recover() {
    as_owner touch "$PGDATA/recovery.signal"
    echo "COPY (SELECT pg_last_xact_replay_timestamp() > '$until', pg_last_wal_replay_lsn() - '0/0') TO '${run:?}/recovered'" \
        | run_single "$@" || true
    [ -s "$run/recovered" ]
}

# replay_log DIRECTORY TIME END OPTION...: takes a restored copy to that time, with segments that reach at least the offset END.
replay_log() {
    segments=$1 until=$2 end=$3
    shift 3
    prepare_private "$PGDATA"
    # The copy has the original's slots, which must not keep all that is replayed.
    set -- "$@" -c max_slot_wal_keep_size=0
    set -- "$@" -c "restore_command=cp $segments/%f %p" -c recovery_target_timeline=current -c hot_standby=off
    recover "$@" -c "recovery_target_time=$until" -c recovery_target_action=promote && return
    # The server takes it for a failure if nothing was committed after that time. Then all of the log is wanted.
    recover "$@" || fail "the server cannot replay the log: $(tail -n 3 "$run/log")"
    read -r is_later reached < "$run/recovered"
    [ "$is_later" != t ] || fail "the server cannot stop at that time"
    [ "$reached" -ge "$end" ] || fail "the log ends early, at the offset $reached of $end"
}

# stop_waiting PREFIX EPOCH: commits no longer wait for the receiver of an earlier stream, or for that of another copy.
stop_waiting() {
    awaited=$(sed -n "s/^synchronous_standby_names = '\(swarm_.*\)'$/\1/p" "${PGDATA-}/postgresql.auto.conf" 2>/dev/null || true)
    case $awaited in
        "" | "$1$2") return 0 ;;
        "$1"*) [ "${awaited#"$1"}" -lt "$2" ] || fail "a later request has overtaken this one" ;;
    esac
    connect postgres
    sql --command="ALTER SYSTEM RESET synchronous_standby_names" --command="SELECT pg_reload_conf()" >/dev/null
}

# end_stream PREFIX EPOCH
end_stream() {
    stop_waiting "$1" "$2"
    if [ -d "${PGDATA-}/pg_replslot/swarm_standby" ]; then
        # An earlier attempt may have ended between the change and the reload.
        connect postgres
        sql --command="SELECT pg_reload_conf()" >/dev/null
        drop_slot swarm_standby
    fi
}

# keep_stream PREFIX EPOCH LIMIT_MB WAITS: prints how far the server and the receiver have written, and whether commits wait.
keep_stream() {
    stop_waiting "$1" "$2"
    keep_slot swarm_standby "$3" "
    WHEN current_setting('synchronous_standby_names') !~ '^(swarm_|$)' THEN 'it has synchronous standbys of its own'
    WHEN EXISTS (SELECT FROM pg_settings WHERE name = 'synchronous_standby_names' AND source = 'command line')
        THEN 'its command sets synchronous_standby_names'
    WHEN current_setting('synchronous_commit') NOT IN ('on', 'remote_write') OR EXISTS (
        SELECT FROM pg_db_role_setting, unnest(setconfig) AS entry WHERE entry ~* '^synchronous_commit=(?!on$|remote_write$)'
    ) THEN 'its synchronous_commit is not on'" <<SQL
SELECT $4 AND count(*) > 0 AND current_setting('synchronous_standby_names') <> '$1$2' AS begins_waiting
    FROM pg_stat_replication WHERE application_name = '$1$2' AND state = 'streaming' \\gset
\\if :begins_waiting
    ALTER SYSTEM SET synchronous_standby_names = '$1$2';
    SELECT pg_reload_conf() \\gset
\\endif
SELECT format('%s %s %s', pg_current_wal_flush_lsn() - '0/0', coalesce(max(flush_lsn - '0/0'), 0), count(*) FILTER (WHERE sync_state = 'sync'))
    FROM pg_stat_replication WHERE application_name = '$1$2' AND state = 'streaming';
SQL
}

# Prints what a receiver needs to connect, one value on each line.
print_login() {
    connect postgres
    printf '%s\n' "$PGDATA" "$PGHOST/.s.PGSQL.$PGPORT" "$PGUSER" "$PGPASSWORD"
}

# receive_log DIRECTORY SOCKET_DIRECTORY NAME: runs on the standby's node. The login is beside the socket.
receive_log() {
    unset PGSERVICE PGHOSTADDR
    PGUSER=$(cat "$2/user") PGPASSWORD=$(cat "$2/password")
    export PGUSER PGPASSWORD PGHOST="$2" PGPORT=5432 PGAPPNAME="$3"
    exec pg_receivewal --no-password --no-loop --synchronous --slot=swarm_standby --directory="$1"
}

