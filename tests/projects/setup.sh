#!/usr/bin/env bash
# Builds the root file systems of the projects' images in target/tools/projects. Nothing is installed on the machine.
# usage: tests/projects/setup.sh [databases]    Run `scripts/setup.sh test-projects` first.
# With `databases`, it also builds further versions of the database engines, which needs micromamba.
set -euo pipefail
umask 022
here=$(cd "$(dirname "$0")" && pwd)
top=${here%/tests/projects}
images=$top/target/tools/projects
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# image NAME [FILES]: runs build_NAME in an empty directory, adds images/FILES and writes NAME.tar, unless nothing has changed.
image() {
    local files=$here/images/${2:-$1} pins
    pins=$({ declare -f from_debian from_conda configure_postgres "build_$1"
             [ ! -d "$files" ] || find "$files" -type f -exec cat {} +; } | sha256sum)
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
# No maintainer script runs. With SUITE set, they come from that release of Debian.
from_debian() {
    local user=$1 id=$2 cache=$PWD.apt directory package site; shift 2
    local apt=(-qq -y -o Dir::State::status=/dev/null -o "Dir::Cache=$cache" -o Debug::NoLocking=1 -o APT::Sandbox::User=root)
    mkdir -p "$cache"/{archives,lists}/partial etc run
    if [ -n "${SUITE-}" ]; then
        # shellcheck disable=SC2016 # apt fills it in.
        site=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
        echo "deb $site $SUITE main" > "$cache/sources.list"
        apt+=(-o "Dir::Etc::SourceList=$cache/sources.list" -o Dir::Etc::SourceParts=/dev/null -o "Dir::State::Lists=$cache/lists")
        apt-get "${apt[@]}" update
    fi
    mkdir -m 1777 tmp
    for directory in bin sbin lib lib64; do mkdir -p "usr/$directory"; ln -s "usr/$directory" .; done
    apt-get "${apt[@]}" --download-only --no-install-recommends install bash dash coreutils grep sed hostname util-linux "$@"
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

# from_conda PACKAGE...: installs the packages in /opt/conda.
from_conda() {
    micromamba create --quiet --yes --root-prefix "$work/conda" --prefix "$PWD/opt/conda" --relocate-prefix /opt/conda \
        --always-copy --override-channels --channel conda-forge "$@"
    rm -rf opt/conda/{include,conda-meta,share/{doc,man,terminfo},lib/*.a}
    mkdir -p usr/local/bin
}

build_mariadb() {
    from_debian mysql 999 mariadb-server
    find usr/bin -type f -size +2M -not -name my_print_defaults -not -name resolveip \
        -not -regex '.*/mariadb\(-\(admin\|check\|dump\|upgrade\)\)?' -delete
}

build_mariadb11() {
    SUITE=trixie build_mariadb
    # The official images have none of the old names from version 11 on.
    rm -f usr/bin/mysql* usr/sbin/mysqld
}

build_mysql() {
    from_debian mysql 999
    from_conda mysql-server=8.4 mysql-client=8.4
    ln -sr opt/conda/bin/{mysqld,mysql,mysqladmin,mysqlcheck,mysqldump} usr/local/bin
    printf '%s\n' '[mysqld]' datadir=/var/lib/mysql socket=/run/mysqld/mysqld.sock skip-name-resolve mysqlx=0 \
        innodb-redo-log-capacity=8M '[client]' socket=/run/mysqld/mysqld.sock > etc/my.cnf
}

build_wordpress() {
    from_debian www-data 33 wordpress apache2 libapache2-mod-php php-xml
    find usr/bin -type f -size +2M -delete
    rm -f usr/share/wordpress/.htaccess
    ln -sr usr/lib/apache2/modules/libphp*.so usr/lib/apache2/modules/mod_php.so
    printf 'extension=%s\n' mysqlnd mysqli xml ctype > etc/php/php.ini
}

# configure_postgres BIN: puts the programs into PATH, and sets the official images' defaults for new databases.
configure_postgres() {
    mkdir -p usr/local/bin
    ln -sr "$1"/{initdb,pg*,postgres,psql} usr/local/bin
    printf '%s\n' "listen_addresses = '*'" "unix_socket_directories = '/run/postgresql, /tmp'" "jit = off" \
        >> "$(find . -name postgresql.conf.sample)"
    install -d -m 1777 var/lib/postgresql
    rm -rf var/run
    ln -s ../run var/run
}

build_postgres() {
    from_debian postgres 999 postgresql
    configure_postgres usr/lib/postgresql/*/bin
}

build_postgres17() {
    from_debian postgres 999 findutils libnss-wrapper
    from_conda postgresql=17
    configure_postgres opt/conda/bin
}

build_postgres18() {
    from_debian postgres 999 findutils
    from_conda postgresql=18
    configure_postgres opt/conda/bin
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
if [ "${1-}" = databases ]; then
    for name in postgres17 postgres18; do image "$name" postgres; done
    for name in mariadb11 mysql; do image "$name" mariadb; done
fi
