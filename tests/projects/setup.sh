#!/usr/bin/env bash
# Builds the root file systems of the projects' images in target/tools/projects. Nothing is installed on the machine.
# usage: tests/projects/setup.sh    Run `scripts/setup.sh test-projects` first.
set -euo pipefail
umask 022
here=$(cd "$(dirname "$0")" && pwd)
top=${here%/tests/projects}
images=$top/target/tools/projects
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# image NAME: runs build_NAME in an empty directory, adds images/NAME and writes NAME.tar, unless nothing has changed.
image() {
    local files=$here/images/$1 pins
    pins=$({ declare -f from_debian "build_$1"; [ ! -d "$files" ] || find "$files" -type f -exec cat {} +; } | sha256sum)
    [ ! -e "$images/$1.tar" ] || [ "$(cat "$images/$1.pins" 2>/dev/null)" != "$pins" ] || return 0
    echo "setup: building ${images#"$top"/}/$1.tar" >&2
    rm -f "$images/$1.pins"
    mkdir -p "$images" "$work/$1"
    (cd "$work/$1"; "build_$1" >&2)
    [ ! -d "$files" ] || cp -r --remove-destination "$files/." "$work/$1"
    tar -C "$work/$1" --owner=0 --group=0 --numeric-owner --mode=a+rX -cf "$images/$1.tar" .
    echo "$pins" > "$images/$1.pins"
}

# from_debian USER ID PACKAGE...: unpacks the packages, their dependencies and a shell, and creates the user.
# No maintainer script runs.
from_debian() {
    local user=$1 id=$2 cache=$PWD.apt directory package; shift 2
    mkdir -p "$cache/archives/partial" etc run
    mkdir -m 1777 tmp
    for directory in bin sbin lib lib64; do mkdir -p "usr/$directory"; ln -s "usr/$directory" .; done
    apt-get -qq -y --download-only --no-install-recommends -o Dir::State::status=/dev/null -o "Dir::Cache=$cache" \
        -o Debug::NoLocking=1 -o APT::Sandbox::User=root install bash dash coreutils grep sed hostname util-linux "$@"
    for package in "$cache"/archives/*.deb; do
        # These are large, and serve only maintainer scripts or features that the projects do not use.
        case ${package##*/} in
            dpkg* | galera* | libaom* | libllvm* | libmagic* | libperl* | libsvt* | libx265* | libz3* | locales* | perl*) continue ;;
        esac
        dpkg-deb --fsys-tarfile "$package" | tar -x --keep-directory-symlink \
            --exclude=./usr/share/{doc,man,info} --exclude={locale,gconv,bitcode}/'*.'{mo,po,so,bc}
    done
    printf '%s\n' root:x:0:0::/root:/bin/sh "$user:x:$id:$id::/var/lib/$user:/bin/sh" > etc/passwd
    printf '%s\n' root:x:0: "$user:x:$id:" > etc/group
}

build_mariadb() {
    from_debian mysql 999 mariadb-server
    find usr/bin -type f -size +2M -not -name mariadb -not -name my_print_defaults -not -name resolveip -delete
}

build_wordpress() {
    from_debian www-data 33 wordpress apache2 libapache2-mod-php php-xml
    find usr/bin -type f -size +2M -delete
    rm -f usr/share/wordpress/.htaccess
    ln -sr usr/lib/apache2/modules/libphp*.so usr/lib/apache2/modules/mod_php.so
    printf 'extension=%s\n' mysqlnd mysqli xml ctype > etc/php/php.ini
}

build_postgres() {
    from_debian postgres 999 postgresql
    mkdir -p usr/local/bin
    ln -sr usr/lib/postgresql/*/bin/* usr/local/bin
}

build_django() {
    from_debian app 1000 python3-django python3-psycopg2 gunicorn
}

build_redis() {
    from_debian redis 999 redis-server
}

build_rabbitmq() {
    from_debian rabbitmq 999 rabbitmq-server
}

build_isso() {
    from_debian isso 1000 gunicorn python3-{bleach,html5lib,itsdangerous,jinja2,pkg-resources,werkzeug}
    # Isso also declares misaka, which needs a compiler and is not its default renderer.
    python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore --no-compile --no-deps \
        --target usr/lib/python3/dist-packages isso==0.14.0 mistune==3.1.4
}

build_traefik() {
    local library
    install -D "$top/target/tools/traefik" usr/bin/traefik
    # A position-independent Go program needs the dynamic loader, although ldd does not say so.
    for library in $(ldd /bin/true usr/bin/traefik | grep -oP '\s\K/\S+'); do install -D "$library" ".$library"; done
}

for name in mariadb wordpress postgres django redis rabbitmq isso traefik; do image "$name"; done
