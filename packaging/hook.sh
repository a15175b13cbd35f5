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

local_binary=$root/usr/local/bin/swarm
local_unit=$root/etc/systemd/system/swarm.service
# The oldest release that can be upgraded while it runs, and its feature level, as in src/model/state/feature.rs.
release_min=0.4.0
level_min=4

say() { printf 'swarm: %s\n' "$*" >&2; }
systemd_runs() { [ -d "$root/run/systemd/system" ]; }

# The link that enables the unit points to a file that has just been removed.
enable_again() {
    link=$root/etc/systemd/system/multi-user.target.wants/swarm.service
    [ -L "$link" ] || return 0
    rm "$link"
    systemctl --quiet enable swarm.service
}

# Removes what install.sh put below another prefix, if its units would override ours.
replace_other_prefix() {
    for unit in "$local_unit" "$root/usr/local/lib/systemd/system/swarm.service"; do
        [ -f "$unit" ] || continue
        other=$root$(sed -n 's|^ExecStart=\(.*\)/bin/swarm daemon$|\1|p' "$unit")
        if [ "$other" = "$prefix" ] || ! grep -qsxF "${unit#"$root"}" "$other/lib/swarm/manifest"; then continue; fi
        grep -v '^/etc/needrestart/' "$other/lib/swarm/manifest" | while read -r file; do rm -f "$root$file"; done
        rm -r "$other/lib/swarm"
        enable_again
        say "removed the installation in $other; in shells that are already open, run: hash -r"
    done
}

warn_of_overrides() {
    if [ -f "$local_unit" ] && ! grep -q swarm-containers.service "$local_unit"; then
        say "WARNING: $local_unit overrides the installed unit. Move its options to /etc/swarm/daemon.json, and delete it"
    fi
    # shellcheck disable=SC3013 # -ef is in every sh, and in POSIX since 2024
    if [ -f "$local_binary" ] && ! [ "$local_binary" -ef "$swarm" ]; then say "WARNING: $local_binary hides $swarm; remove it"; fi
}

# Releases before feature level 4 report no level. A daemon that does not respond is not known to be too old.
runs_too_old_release() {
    level=$(timeout 10 "$swarm" -H "unix://$root/run/swarm/swarm.sock" version \
        --format '{{range .Server.Components}}{{with index .Details "FeatureLevel"}}{{.}}{{end}}{{end}}' 2>/dev/null) || return 1
    [ "${level:-0}" -lt "$level_min" ]
}

installed() {
    if ! getent group swarm >/dev/null; then
        systemd-sysusers "$prefix/lib/sysusers.d/swarm.conf" 2>/dev/null || groupadd --system swarm
    fi
    mkdir -p "$root/etc/swarm"
    replace_other_prefix
    warn_of_overrides
    systemd_runs || return 0
    systemctl daemon-reload
    if ! "$swarm" daemon --validate >/dev/null; then
        say "WARNING: the daemon was not restarted. Correct the configuration, then run: systemctl restart swarm"
        return
    fi
    if runs_too_old_release; then
        say "WARNING: the daemon was not restarted, because it runs a release before $release_min. To upgrade without downtime,"
        say "install $release_min on every host first. Otherwise install this release on every host, and then reboot them all."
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
