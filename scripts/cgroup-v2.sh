#!/usr/bin/env bash
# Runs a command with cgroup v2 at /sys/fs/cgroup, also on a host with the hybrid layout. There the command gets a subtree
# of the unified hierarchy, which has none of the controllers that v1 uses.
# usage: scripts/cgroup-v2.sh COMMAND...    as root
set -euo pipefail
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then exec "$@"; fi
if [ "$1" = --inside ]; then
    umount --recursive /sys/fs/cgroup
    mount -t cgroup2 none /sys/fs/cgroup
    exec "${@:2}"
fi
subtree=/sys/fs/cgroup/unified$(sed -n 's/^0:://p' /proc/self/cgroup)/swarm-v2-$$
mkdir "$subtree"
trap 'find "$subtree" -depth -type d -delete || true' EXIT
(echo $BASHPID > "$subtree/cgroup.procs"; exec unshare --cgroup --mount --propagation private "$0" --inside "$@")
