#!/usr/bin/env bash
# Runs a command on the CPU time that others leave idle.
# usage: scripts/low-priority.sh COMMAND...
# A scheduling policy counts only within a cgroup or session, and the tests' daemons and containers have their own. So
# the command gets a cgroup of minimal weight too, where the CPU controller has its own writable hierarchy (v1).
set -euo pipefail
parent=/sys/fs/cgroup/cpu$(awk -F: '$2 ~ /(^|,)cpu(,|$)/ { print $3 }' /proc/self/cgroup)
cgroup=$parent/low-priority-$$
if [ ! -e "$parent/cpu.shares" ] || ! mkdir "$cgroup" 2>/dev/null; then exec chrt --idle 0 "$@"; fi
trap 'rmdir "$cgroup" || true' EXIT
if [ -e "$cgroup/cpu.idle" ]; then echo 1 > "$cgroup/cpu.idle"; else echo 2 > "$cgroup/cpu.shares"; fi
(echo $BASHPID > "$cgroup/cgroup.procs"; exec chrt --idle 0 "$@")
