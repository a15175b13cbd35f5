#!/bin/sh
# What the .deb, the .rpm and install.sh do to the host. Installed as PREFIX/lib/swarm/package-hook.
# usage: package-hook installed    after an installation or an upgrade
#        package-hook removing     before the files are removed
set -eu
PATH=$PATH:/usr/sbin:/sbin
prefix=$(cd "$(dirname "$0")/../.." && pwd)
swarm=$prefix/bin/swarm

# Where the first release told users to copy its files, and the SHA-256 of its unit.
old_binary=/usr/local/bin/swarm
old_unit=/etc/systemd/system/swarm.service
old_unit_sum=c7fa74ec91832fe0e0d7ba57832ed28ff1fff530272ff879d3adc0733b126d82

say() { printf 'swarm: %s\n' "$*" >&2; }
systemd_runs() { [ -d /run/systemd/system ]; }
# shellcheck disable=SC3013 # -ef is in every sh, and in POSIX since 2024
old_binary_shadows() { [ -f $old_binary ] && ! [ $old_binary -ef "$swarm" ]; }

# An unmodified unit is set aside together with its binary. A modified one may hold options, so it stays in charge.
retire_old_installation() {
    if [ -f $old_unit ] && [ "$(sha256sum < $old_unit)" = "$old_unit_sum  -" ]; then
        mv $old_unit $old_unit.old
        say "renamed $old_unit to swarm.service.old"
        if [ -L /etc/systemd/system/multi-user.target.wants/swarm.service ]; then
            rm /etc/systemd/system/multi-user.target.wants/swarm.service
            systemctl --quiet enable swarm.service
        fi
        if old_binary_shadows; then
            mv $old_binary $old_binary.old
            say "renamed $old_binary to swarm.old; in shells that are already open, run: hash -r"
        fi
    fi
    if [ -f $old_unit ] && ! grep -q swarm-containers.service $old_unit; then
        say "WARNING: $old_unit overrides the installed unit. Move its options to /etc/swarm/daemon.json, then run:"
        say "  rm $old_unit && systemctl daemon-reload && systemctl reenable swarm && systemctl restart swarm"
    fi
    if old_binary_shadows; then say "WARNING: $old_binary hides $swarm; remove it"; fi
}

installed() {
    if ! getent group swarm >/dev/null; then
        systemd-sysusers "$prefix/lib/sysusers.d/swarm.conf" 2>/dev/null || groupadd --system swarm
    fi
    retire_old_installation
    systemd_runs || return 0
    systemctl daemon-reload
    # Never restart swarm-containers.service: that stops every container.
    systemctl try-restart swarm.service || say "WARNING: the daemon did not restart; see: journalctl -u swarm"
}

removing() {
    if systemd_runs; then systemctl stop swarm.service swarm-containers.service || true; fi
    if command -v systemctl >/dev/null; then systemctl --quiet disable swarm.service swarm-containers.service || true; fi
    "$swarm" daemon --cleanup || {
        say "cleanup failed: containers, mounts and firewall rules may remain until the next reboot"
        return 1
    }
    # The unit's KillMode leaves the relay process running.
    if systemd_runs; then systemctl kill swarm.service 2>/dev/null || true; fi
}

case ${1-} in
    installed) installed ;;
    removing) removing ;;
    *) say "usage: $0 installed|removing"; exit 2 ;;
esac
