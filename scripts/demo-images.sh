#!/usr/bin/env bash
# Makes the images of compose/demo.yml from packages of the distribution, under the names of the
# public images, and loads them into hosts, so that the demo needs no image registry.
# usage: scripts/demo-images.sh make DIR            write the archives into DIR
#        scripts/demo-images.sh load DIR SWARM SOCKET...   load them through each daemon's socket
#        scripts/demo-images.sh postgres SERVER OUT.tar    postgres:test, from the server binary of Debian's package
#        scripts/demo-images.sh nginx SERVER OUT.tar       nginx:test, which serves /www on port 80
#        scripts/demo-images.sh shop DIR                   python.tar and postgres.tar for compose/shop; needs `setup.sh test`
#        scripts/demo-images.sh restic OUT.tar             restic:test, for backups; needs `setup.sh test`
#        scripts/demo-images.sh patroni OUT.tar            postgres-ha:17 for compose/postgres-ha; needs `setup.sh test`
#        scripts/demo-images.sh mosquitto OUT.tar          eclipse-mosquitto:2 for compose/edge; needs `setup.sh test`
#        scripts/demo-images.sh programs NAME --OPTION=VALUE 'PROGRAM...' OUT.tar    busybox and these, with one option of oci-image.sh
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
PATH=$PATH:/usr/sbin:/sbin

# with_libs ROOTFS FILE DEST: a program and the libraries it is linked to, at their own paths.
with_libs() {
    local lib
    install -D -m 0755 "$(readlink -f "$2")" "$1$3"
    # A static program has none.
    for lib in $(ldd "$2" 2>/dev/null | grep -o '/[^ ]*' || true); do
        [ -e "$1$lib" ] || install -D -m 0755 "$(readlink -f "$lib")" "$1$lib"
    done
}

# A root file system with a shell and the tools of busybox.
base() {
    mkdir -p "$1"/{bin,dev,etc,proc,sys,root,run,var,usr/bin}
    install -d -m 1777 "$1/tmp"
    with_libs "$1" "$(command -v busybox)" /bin/busybox
    # One process for all links: most tests make such a root, and 260 calls of ln take a second.
    busybox --list | (cd "$1/bin" && perl -nle '$_ eq "busybox" or symlink "busybox", $_ or die "$_: $!"')
    printf 'root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n' > "$1/etc/passwd"
    printf 'root:x:0:\nnobody:x:65534:\n' > "$1/etc/group"
}

make_images() {
    local out=$1 root
    mkdir -p "$out"
    root=$(mktemp -d)
    base "$root/busybox"
    "$here/oci-image.sh" "$root/busybox" busybox:1 "$out/busybox.tar" --cmd '["sh"]'
    cp -a "$root/busybox" "$root/redis"
    # redis-server is redis-check-rdb under another name (redis-tools, Debian and Ubuntu).
    with_libs "$root/redis" "$(command -v redis-check-rdb)" /usr/bin/redis-server
    with_libs "$root/redis" "$(command -v redis-cli)" /usr/bin/redis-cli
    mkdir "$root/redis/data"
    "$here/oci-image.sh" "$root/redis" redis:7-alpine "$out/redis.tar" \
        --cmd '["redis-server"]' --workdir /data --volume /data --expose 6379/tcp
    rm -rf "$root"
}

# postgres_root ROOTFS SERVER PROGRAM...: a root file system with the server and these programs of its release.
postgres_root() {
    local bin home version program root=$1
    bin=$(dirname "$(readlink -f "$2")"); home=${bin%/bin}; version=${home##*/}
    base "$root"
    for program in postgres initdb "${@:3}"; do
        with_libs "$root" "$bin/$program" "/usr/lib/postgresql/$version/bin/$program"
        ln -s "../lib/postgresql/$version/bin/$program" "$root/usr/bin/$program"
    done
    install -D -t "$root/usr/lib/postgresql/$version/lib" "$home"/lib/{plpgsql,dict_snowball}.so
    mkdir -p "$root/usr/share/postgresql" "$root/usr/share/zoneinfo"
    cp -r "$home/../../../share/postgresql/$version" "$root/usr/share/postgresql/"
}

# Like the public image, it creates a new database when its volume is empty. It trusts every client.
postgres_image() {
    local root
    root=$(mktemp -d)
    postgres_root "$root" "$1"
    cat > "$root/start" <<'SCRIPT'
set -e
bin=$(echo /usr/lib/postgresql/*/bin)
as_nobody='start-stop-daemon --start --chuid nobody --pidfile /none --exec'
chown nobody /data
if [ ! -d /data/db ]; then
    rm -rf /data/new
    $as_nobody "$bin/initdb" -- --pgdata /data/new --username postgres --auth trust --no-locale --wal-segsize 1
    echo 'host all all all trust' >> /data/new/pg_hba.conf
    sync -f /data/new
    mv /data/new /data/db
    sync /data
fi
exec $as_nobody "$bin/postgres" -- -D /data/db -h '*' -k /tmp -c max_wal_size=32MB -c "cluster_name=$CLUSTER_NAME"
SCRIPT
    chmod -R a+rX "$root"
    "$here/oci-image.sh" "$root" postgres:test "$2" --cmd '["sh","/start"]'
    rm -rf "$root"
}

# postgres:17, as far as compose/shop uses it: POSTGRES_USER and POSTGRES_PASSWORD_FILE, and its client programs.
shop_postgres_image() {
    local root
    root=$(mktemp -d)
    postgres_root "$root" "$here/../target/tools/postgres" pg_isready pg_dump pg_restore pg_ctl psql pgbench
    cat > "$root/start" <<'SCRIPT'
set -e
data=/var/lib/postgresql/data
as_nobody='start-stop-daemon --start --chuid nobody --pidfile /none --exec'
chown nobody $data
if [ ! -d $data/db ]; then
    rm -rf $data/new
    $as_nobody /usr/bin/initdb -- -D $data/new -U "$POSTGRES_USER" --pwfile "$POSTGRES_PASSWORD_FILE" \
        --auth-host scram-sha-256 --auth-local trust --encoding UTF8 --no-locale --wal-segsize 1
    echo "CREATE DATABASE $POSTGRES_USER" | $as_nobody /usr/bin/postgres -- --single -D $data/new postgres
    echo 'host all all all scram-sha-256' >> $data/new/pg_hba.conf
    mv $data/new $data/db
fi
exec $as_nobody /usr/bin/postgres -- -D $data/db -h '*' -k /tmp
SCRIPT
    chmod -R a+rX "$root"
    "$here/oci-image.sh" "$root" postgres:17 "$1" --cmd '["sh","/start"]' --env PGHOST=/tmp
    rm -rf "$root"
}

# Like the public image, it starts as root and serves as another user.
nginx_image() {
    local root
    root=$(mktemp -d)
    base "$root"
    with_libs "$root" "$1" /usr/bin/nginx
    mkdir -p "$root"/{www,etc/nginx,var/lib/nginx}
    cat > "$root/etc/nginx/nginx.conf" <<'CONFIG'
daemon off;
user nobody nobody;
error_log /dev/stderr;
events {}
http { access_log /dev/stdout; server { listen 80; root /www; } }
CONFIG
    chmod -R a+rX "$root"
    "$here/oci-image.sh" "$root" nginx:test "$2" --cmd '["nginx"]'
    rm -rf "$root"
}

add_python() {
    local root=$1 library module
    with_libs "$root" /usr/bin/python3 /usr/bin/python3
    library=$(/usr/bin/python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
    tar -C / -ch --exclude={__pycache__,test,'config-*',lib-dynload,EXTERNALLY-MANAGED} \
        "${library#/}" usr/lib/python3/dist-packages/pip | tar -C "$root" -x
    for module in "$library"/lib-dynload/*.so; do with_libs "$root" "$module" "$module"; done
}

# python:3-slim, whose pip installs from wheels inside the image.
shop_python_image() {
    local root
    root=$(mktemp -d)
    base "$root"
    add_python "$root"
    cp -r "$here/../target/tools/wheels" "$root/wheels"
    chmod -R a+rX "$root"
    "$here/oci-image.sh" "$root" python:3-slim "$1" --cmd '["python3"]' --env PIP_NO_INDEX=1 --env PIP_FIND_LINKS=/wheels
    rm -rf "$root"
}

restic_image() {
    local root
    root=$(mktemp -d)
    with_libs "$root" "$here/../target/tools/restic" /usr/bin/restic
    # It needs the dynamic loader, although ldd does not say so.
    with_libs "$root" /bin/true /usr/bin/true
    "$here/oci-image.sh" "$root" restic:test "$1" --cmd '["restic"]'
    rm -rf "$root"
}

# What compose/postgres-ha/Dockerfile builds, as far as that stack uses it.
patroni_image() {
    local root home program tools=$here/../target/tools
    root=$(mktemp -d)
    postgres_root "$root" "$tools/postgres" pg_{isready,ctl,controldata,basebackup,rewind,waldump} psql
    home=$(dirname "$(readlink -f "$tools/postgres")"); home=${home%/bin}
    with_libs "$root" "$home/lib/libpqwalreceiver.so" "/usr/lib/postgresql/${home##*/}/lib/libpqwalreceiver.so"
    add_python "$root"
    cp -r "$tools/patroni" "$root/patroni"
    for program in $(find "$root/patroni" -name '*.so' -exec ldd {} + | grep -o ' /lib[^ ]*' | sort -u); do
        with_libs "$root" "$program" "$program"
    done
    printf '#!/bin/sh\nPYTHONPATH=/patroni exec python3 -m patroni "$@"\n' > "$root/usr/bin/patroni"
    printf '#!/bin/sh\nuser=$1 command=$(command -v "$2"); shift 2\nexec start-stop-daemon -S -c "$user" -p /none -x "$command" -- "$@"\n' > "$root/usr/bin/gosu"
    for program in etcd etcdctl getent; do
        with_libs "$root" "$(PATH=$tools:$PATH command -v "$program")" "/usr/bin/$program"
    done
    echo 'postgres:x:999:999::/tmp:/bin/sh' >> "$root/etc/passwd"
    echo 'postgres:x:999:' >> "$root/etc/group"
    chmod -R a+rX "$root"; chmod a+x "$root"/usr/bin/{patroni,gosu}
    "$here/oci-image.sh" "$root" postgres-ha:17 "$1" --cmd '["sh"]'
    rm -rf "$root"
}

mosquitto_image() {
    local root program
    root=$(mktemp -d)
    base "$root"
    for program in mosquitto mosquitto_sub; do
        with_libs "$root" "$(PATH=$here/../target/tools:$PATH command -v $program)" /usr/bin/$program
    done
    # The C library loads it for asynchronous name lookups.
    with_libs "$root" "$(cc -print-file-name=libgcc_s.so.1)" /usr/lib/libgcc_s.so.1
    mkdir -p "$root/mosquitto/data"
    chmod -R a+rX "$root"
    "$here/oci-image.sh" "$root" eclipse-mosquitto:2 "$1" \
        --cmd '["sh","-c","chown nobody /mosquitto/data && exec mosquitto -c /mosquitto/config/mosquitto.conf"]'
    rm -rf "$root"
}

programs_image() {
    local root program
    root=$(mktemp -d)
    base "$root"
    for program in $3 getent; do
        with_libs "$root" "$(PATH=$here/../target/tools:$PATH command -v "$program")" "/usr/bin/$program"
    done
    "$here/oci-image.sh" "$root" "$1" "$4" "${2%%=*}" "${2#*=}"
    rm -rf "$root"
}

load_images() {
    local dir=$1 swarm=$2 socket archive; shift 2
    for socket in "$@"; do
        for archive in "$dir"/*.tar; do
            "$swarm" -H "unix://$socket" image load -i "$archive"
        done
    done
}

case ${1-} in
    make) make_images "${2:?directory}" ;;
    load) shift; load_images "$@" ;;
    postgres) postgres_image "${2:?server binary}" "${3:?archive}" ;;
    nginx) nginx_image "${2:?server binary}" "${3:?archive}" ;;
    shop) mkdir -p "${2:?directory}"; shop_postgres_image "$2/postgres.tar"; shop_python_image "$2/python.tar" ;;
    restic) restic_image "${2:?archive}" ;;
    patroni) patroni_image "${2:?archive}" ;;
    mosquitto) mosquitto_image "${2:?archive}" ;;
    programs) programs_image "${@:2}" ;;
    base) base "${2:?directory}" ;;
    *) sed -n '4,12p' "$0" >&2; exit 2 ;;
esac
