#!/bin/sh
# What the .deb, the .rpm and install.sh do to the host. Installed as PREFIX/lib/swarm/package-hook.
# usage: package-hook installed    after an installation or an upgrade
#        package-hook removing     before the files are removed
set -eu
PATH=$PATH:/usr/sbin:/sbin
prefix=$(cd "$(dirname "$0")/../.." && pwd)
swarm=$prefix/bin/swarm

# Set only by tests.
root=${SWARM_HOOK_ROOT-}

# Where the first release told users to copy its files, and the SHA-256 of its unit.
old_binary=$root/usr/local/bin/swarm
old_unit=$root/etc/systemd/system/swarm.service
old_unit_sum=c7fa74ec91832fe0e0d7ba57832ed28ff1fff530272ff879d3adc0733b126d82

say() { printf 'swarm: %s\n' "$*" >&2; }
systemd_runs() { [ -d "$root/run/systemd/system" ]; }
# shellcheck disable=SC3013 # -ef is in every sh, and in POSIX since 2024
old_binary_shadows() { [ -f "$old_binary" ] && ! [ "$old_binary" -ef "$swarm" ]; }

# The link that enables the unit points to a file that has just been removed.
enable_again() {
    link=$root/etc/systemd/system/multi-user.target.wants/swarm.service
    [ -L "$link" ] || return 0
    rm "$link"
    systemctl --quiet enable swarm.service
}

# Removes what install.sh put below another prefix, if its units would override ours.
replace_other_prefix() {
    for unit in "$old_unit" "$root/usr/local/lib/systemd/system/swarm.service"; do
        [ -f "$unit" ] || continue
        other=$root$(sed -n 's|^ExecStart=\(.*\)/bin/swarm daemon$|\1|p' "$unit")
        if [ "$other" = "$prefix" ] || ! grep -qsxF "${unit#"$root"}" "$other/lib/swarm/manifest"; then continue; fi
        grep -v '^/etc/needrestart/' "$other/lib/swarm/manifest" | while read -r file; do rm -f "$root$file"; done
        rm -r "$other/lib/swarm"
        enable_again
        say "removed the installation in $other; in shells that are already open, run: hash -r"
    done
}

# An unmodified unit is set aside together with its binary. A modified one may hold options, so it stays in use.
retire_first_release() {
    if [ -f "$old_unit" ] && [ "$(sha256sum < "$old_unit")" = "$old_unit_sum  -" ] &&
        ! grep -Eqs '^[[:space:]]*(Exec|EnvironmentFile|Environment.*SWARM_)' "$old_unit".d/*.conf; then
        mv "$old_unit" "$old_unit.old"
        say "renamed $old_unit to swarm.service.old"
        enable_again
        if old_binary_shadows; then
            mv "$old_binary" "$old_binary.old"
            say "renamed $old_binary to swarm.old; in shells that are already open, run: hash -r"
        fi
    fi
    if [ -f "$old_unit" ] && ! grep -q swarm-containers.service "$old_unit"; then
        say "WARNING: $old_unit overrides the installed unit. Move the options in it and in its drop-ins"
        say "to /etc/swarm/daemon.json, delete those files, and run:"
        if old_binary_shadows; then say "  rm $old_binary"; fi
        say "  systemctl daemon-reload && systemctl reenable swarm && systemctl restart swarm"
    elif old_binary_shadows; then
        say "WARNING: $old_binary hides $swarm; remove it"
    fi
}

installed() {
    if ! getent group swarm >/dev/null; then
        systemd-sysusers "$prefix/lib/sysusers.d/swarm.conf" 2>/dev/null || groupadd --system swarm
    fi
    mkdir -p "$root/etc/swarm"
    replace_other_prefix
    retire_first_release
    systemd_runs || return 0
    systemctl daemon-reload
    if ! "$swarm" daemon --validate >/dev/null; then
        say "WARNING: the daemon was not restarted. Correct the configuration, then run: systemctl restart swarm"
        return
    fi
    # Never restart swarm-containers.service: that stops every container.
    systemctl try-restart swarm.service || say "WARNING: the daemon did not restart; see: journalctl -u swarm"
}

removing() {
    if systemd_runs; then systemctl stop swarm.service swarm-containers.service || true; fi
    if command -v systemctl >/dev/null; then systemctl --quiet disable swarm.service swarm-containers.service || true; fi
    set -- "$swarm" daemon --cleanup
    # A package manager may run its scripts in private namespaces, as rpm's unshare plugin does. Never leave a chroot.
    # shellcheck disable=SC3013
    if systemd_runs && [ / -ef /proc/1/root ] && command -v nsenter >/dev/null; then set -- nsenter --target 1 --mount --net "$@"; fi
    "$@" || {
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
