#!/bin/bash
# Behaves as the official image's entry point does, as far as swarm can tell: its variables, its first start on a socket
# only, its scripts, and its refusal of a mount at the path from before version 18.
set -euo pipefail
[[ $1 != -* ]] || set -- postgres "$@"
[[ $1 = postgres && ${2-} != --version ]] || exec "$@"
for name in POSTGRES_USER POSTGRES_PASSWORD POSTGRES_DB; do
    file=${name}_FILE
    [ -z "${!file-}" ] || export "$name=$(cat "${!file}")"
    unset "$file"
done
if [ "$(id -u)" = 0 ]; then
    mkdir -p "$PGDATA"
    install -d -m 3775 -o postgres -g postgres /run/postgresql
    chown -R postgres "$PGDATA"
    exec setpriv --reuid postgres --regid postgres --clear-groups "$0" "$@"
fi
chmod 700 "$PGDATA"
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    if [ "$PGDATA" = "/var/lib/postgresql/$PG_MAJOR/docker" ]; then
        for found in /var/lib/postgresql/{,data/,*/docker/}PG_VERSION; do
            [ ! -s "$found" ] || { echo "error: $found is of another version" >&2; exit 1; }
        done
        ! mountpoint -q /var/lib/postgresql/data || { echo "error: the mount at /var/lib/postgresql/data is unused" >&2; exit 1; }
    fi
    user=${POSTGRES_USER:-postgres}
    database=${POSTGRES_DB:-$user}
    eval "initdb --username=\"\$user\" --pwfile=<(echo \"\$POSTGRES_PASSWORD\") ${POSTGRES_INITDB_ARGS-}"
    echo "host all all all ${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}" >> "$PGDATA/pg_hba.conf"
    pg_ctl --wait --options="-c listen_addresses=" start
    sql() { PGPASSWORD=$POSTGRES_PASSWORD psql --set=ON_ERROR_STOP=1 --username="$user" "$@"; }
    [ "$database" = postgres ] || sql --dbname=postgres --command="CREATE DATABASE \"$database\""
    for script in /docker-entrypoint-initdb.d/*.sql; do
        [ ! -e "$script" ] || sql --dbname="$database" --file="$script"
    done
    pg_ctl --wait stop
fi
exec "$@"
