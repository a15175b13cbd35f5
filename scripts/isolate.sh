#!/bin/sh
# Runs a test in its own network and mount namespaces. It has only loopback, the default registry and CA resolve to
# loopback, and /run is empty, which hides the machine's Docker and the namespaces of other tests.
# usage: scripts/isolate.sh COMMAND...    Without root, the command runs as it is.
set -eu
if [ "$1" != --inside ]; then
    [ "$(id -u)" = 0 ] || exec "$@"
    exec unshare --net --mount --propagation private "$0" --inside "$@"
fi
shift

PATH=$PATH:/usr/sbin:/sbin ip link set lo up
resolver=$(cat /etc/resolv.conf 2>/dev/null || true)
mount --no-mtab -t tmpfs -o mode=755 tmpfs /run
mkdir -m 1777 /run/lock
# With systemd-resolved, the file is a link into /run.
if [ ! -e /etc/resolv.conf ] && [ -n "$resolver" ]; then
    printf '%s\n' "$resolver" | install -D -m 644 /dev/stdin "$(readlink -m /etc/resolv.conf)"
fi
cp /etc/hosts /run/hosts
printf '\n127.0.0.99 registry-1.docker.io index.docker.io auth.docker.io acme-v02.api.letsencrypt.org\n' >> /run/hosts
mount --no-mtab --bind /run/hosts /etc/hosts
exec "$@"
