#!/bin/sh
# Starts Patroni, which creates the database or copies it from the primary.
set -eu
PATRONI_NAME=$(hostname)
PATRONI_SUPERUSER_PASSWORD=$(cat /run/secrets/db_password)
PATRONI_REPLICATION_PASSWORD=$(cat /run/secrets/replication_password)
PATRONI_POSTGRESQL_BIN_DIR=$(echo /usr/lib/postgresql/*/bin)
export PATRONI_NAME PATRONI_SUPERUSER_PASSWORD PATRONI_REPLICATION_PASSWORD PATRONI_POSTGRESQL_BIN_DIR
export PATRONI_RESTAPI_CONNECT_ADDRESS="$PATRONI_NAME:8008" PATRONI_POSTGRESQL_CONNECT_ADDRESS="$PATRONI_NAME:5432"
export PATRONI_RESTAPI_USERNAME=patroni PATRONI_RESTAPI_PASSWORD="$PATRONI_REPLICATION_PASSWORD"
chown postgres /var/lib/postgresql/data
exec gosu postgres patroni /patroni.yml
