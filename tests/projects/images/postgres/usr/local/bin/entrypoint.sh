#!/bin/bash
# Takes over the data directory as root, drops privileges, and creates the database at the first start.
set -euo pipefail
if [ "$(id -u)" = 0 ]; then
    install -d -m 700 -o postgres -g postgres "$PGDATA" /var/run/postgresql
    exec setpriv --reuid postgres --regid postgres --clear-groups "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    initdb --encoding=UTF8 --pwfile=<(echo "$POSTGRES_PASSWORD")
    echo "host all all all scram-sha-256" >> "$PGDATA/pg_hba.conf"
    printf '%s\n' "listen_addresses = '*'" "jit = off" >> "$PGDATA/postgresql.conf"
fi
exec "$@"
