#!/bin/bash
# Behaves as the entry points of the official images of MariaDB and MySQL do, as far as swarm can tell: their variables,
# their first start on a socket only, and a root account that needs its password.
set -euo pipefail
server=$(command -v mariadbd || command -v mysqld)
client=$(command -v mariadb || command -v mysql)
[[ $1 != -* ]] || set -- "${server##*/}" "$@"
[[ $1 = mariadbd || $1 = mysqld ]] || exec "$@"
for name in ROOT_PASSWORD RANDOM_ROOT_PASSWORD DATABASE USER PASSWORD; do
    value=
    for variable in "MYSQL_$name" "MARIADB_$name"; do
        file=${variable}_FILE
        [ -z "${!variable-}" ] || value=${!variable}
        [ -z "${!file-}" ] || value=$(cat "${!file}")
        unset "$file"
    done
    export "MARIADB_$name=$value"
done
if [ "$(id -u)" = 0 ]; then
    install -d -o mysql -g mysql /var/lib/mysql /run/mysqld
    exec setpriv --reuid mysql --regid mysql --clear-groups "$0" "$@"
fi
if [ ! -d /var/lib/mysql/mysql ]; then
    [ -z "$MARIADB_RANDOM_ROOT_PASSWORD" ] || MARIADB_ROOT_PASSWORD=$SRANDOM$SRANDOM
    if [ -n "${MARIADB_VERSION-}" ]; then
        mariadb-install-db --datadir=/var/lib/mysql --auth-root-authentication-method=normal --skip-test-db --force
    else
        "$@" --initialize-insecure
    fi
    "$@" --skip-networking &
    until "$client" --user=root --execute='SELECT 1' >/dev/null 2>&1; do kill -0 $!; sleep 0.2; done
    {
        echo "DROP USER IF EXISTS root@'127.0.0.1', root@'::1', root@'$HOSTNAME';"
        [ -z "$MARIADB_DATABASE" ] || echo "CREATE DATABASE \`$MARIADB_DATABASE\`;"
        [ -z "$MARIADB_USER" ] || echo "CREATE USER '$MARIADB_USER'@'%' IDENTIFIED BY '$MARIADB_PASSWORD';
            GRANT ALL ON \`$MARIADB_DATABASE\`.* TO '$MARIADB_USER'@'%';"
        echo "ALTER USER root@localhost IDENTIFIED BY '$MARIADB_ROOT_PASSWORD';"
    } | "$client" --user=root
    kill $!
    wait $!
fi
exec "$@"
