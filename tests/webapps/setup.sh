#!/usr/bin/env bash
# Fetches and builds the programs of these tests in target/tools/webapps. Nothing is installed on the machine.
# usage: tests/webapps/setup.sh    Needs Debian 12 or later, and micromamba.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
top=${here%/tests/webapps}
tools=$top/target/tools/webapps
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export NEXT_TELEMETRY_DISABLED=1

# step NAME PINS COMMAND...: runs COMMAND in the empty directory NAME, unless that was built from the same PINS.
step() {
    local into=$tools/$1 pins=$2
    [ "$(cat "$into/pins" 2>/dev/null)" != "$pins" ] || return 0
    echo "setup: preparing ${into#"$top"/}" >&2
    rm -rf "$into"; mkdir -p "$into"
    (cd "$into"; "${@:3}" >&2)
    echo "$pins" > "$into/pins"
}

from_conda() {
    micromamba create --quiet --yes --root-prefix "$work/conda" --prefix "$PWD/env" --override-channels --channel conda-forge "$@"
}

# Unpacks the packages, and the dependencies that the machine lacks, so that no service is started.
from_debian() {
    mkdir -p "$work/debian/archives/partial"
    apt-get -qq -y --download-only --reinstall --no-install-recommends -o "Dir::Cache=$work/debian" \
        -o Debug::NoLocking=1 -o APT::Sandbox::User=root install "$@"
    find "$work/debian" -name '*.deb' -exec dpkg-deb -x {} . ';'
}

build_programs() {
    local PATH=$tools/conda/env/bin:$PATH
    cp -r "$here/programs" "$work/programs"
    npm --prefix "$work/programs" ci --no-update-notifier --loglevel=error
    (cd "$work/programs" && "$top/scripts/isolate.sh" node_modules/.bin/next build next)
    mv "$work/programs/next/.next/standalone" next
    mv "$work/programs/next/.next/static" next/next/.next/
    rm -r "$work"/programs/{next,node_modules/{next,@next,@img,react-dom}}
    rm -rf next/node_modules/@img
    mv "$work/programs" node
}

conda=(nodejs=26.10.0 oauth2-proxy=7.15.1)
debian=(haproxy knot lego pebble)
step conda "${conda[*]}" from_conda "${conda[@]}"
step debian "${debian[*]}" from_debian "${debian[@]}"
step programs "$(cd "$here" && find programs -type f -exec sha256sum {} + | sort)" build_programs
