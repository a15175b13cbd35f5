#!/usr/bin/env bash
# Starts `old-host`, a network namespace on which Docker Compose runs a blog with data. Its checkout is ~/blog.
# usage: tests/guides/old-host.sh
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
tools=${here%/tests/guides}/target/tools
PATH=$tools/docker-28/bin:$PATH
cd "${WORLD:?run this under world.sh}"

if [ "${1-}" = --inside ]; then
    mount -t tmpfs tmpfs /run
    mkdir /run/sshd
    # The registry is on the gateway, not on this host's loopback.
    echo '127.0.0.1 localhost' > old-host/hosts
    mount --bind old-host/hosts /etc/hosts
    printf '%s\n' "root:x:0:0::$WORLD/old-host:/bin/sh" sshd:x:999:65534::/run/sshd:/bin/false > old-host/passwd
    mount --bind old-host/passwd /etc/passwd
    mount --make-rshared /
    hostname old-host
    ip link set lo up
    ip link set eth0 up
    ip address add 192.0.2.9/24 dev eth0
    LD_LIBRARY_PATH=$tools/bare-host/usr/lib/x86_64-linux-gnu "$tools/bare-host/usr/sbin/sshd" -f /dev/null -h "$WORLD/key" \
        -o "AuthorizedKeysFile $WORLD/key.pub" -o 'StrictModes no' -o "SetEnv PATH=$PATH"
    echo '{}' > old-host/daemon.json
    exec dockerd --data-root "$WORLD/old-host/docker" --config-file old-host/daemon.json
fi

mkdir -p old-host/blog/media ~/blog
tee ~/blog/compose.yaml > old-host/blog/compose.yaml <<END
services:
  web:
    image: python:3-slim
    command: python3 -m http.server --directory /media 8000
    stop_signal: SIGINT
    restart: always
    volumes: [./media:/media]
  db:
    image: postgres:17
    restart: always
    environment: {POSTGRES_USER: blog, POSTGRES_PASSWORD_FILE: /run/secrets/db_password}
    secrets: [db_password]
    volumes: [db:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1 -U blog, start_period: 2m}
volumes:
  db:
secrets:
  db_password: {file: ./db_password.txt}
END
echo example | tee ~/blog/db_password.txt > old-host/blog/db_password.txt
echo 'An upload' > old-host/blog/media/upload.txt

ip netns add old-host
ip link add old-host up master lan type veth peer name eth0 netns old-host
curl -fsS -d '{"host": "old-host", "addresses": ["192.0.2.9"]}' localhost:8055/add-a
setsid nsenter --net=/run/netns/old-host unshare --mount --uts "$here/old-host.sh" --inside > logs/old-host 2>&1 < /dev/null &
export DOCKER_HOST=ssh://root@old-host
until docker info > /dev/null 2>&1; do
    [ $SECONDS -lt 60 ] || { echo "old-host: Docker did not start" >&2; cat logs/old-host >&2; exit 1; }
    sleep 1
done
cd old-host/blog
docker-compose --progress quiet up --wait
docker exec blog-db-1 psql -q -U blog -c "create table posts as select 'A post' as title"
