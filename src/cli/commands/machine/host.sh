#!/bin/sh
# The steps of `swarm machine` that run on a host, as root. The first argument names the step.
set -eu
umask 022
export PATH="/usr/local/bin:$PATH:/usr/sbin:/sbin" SWARM_HOST=unix:///run/swarm/swarm.sock
data=/var/lib/swarm
config=/etc/swarm/daemon.json
# Names the node from the moment it leaves until the cluster has forgotten it, so that a removal can be resumed.
leaving=/run/swarm-leaving

die() { printf '%s\n' "$*" >&2; exit 1; }
temporary_directory() {
    # /var/tmp is less often mounted noexec than /tmp.
    work=$(mktemp -d "${TMPDIR:-/var/tmp}/swarm-machine.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    trap 'exit 1' HUP INT PIPE TERM
}

# Prints KEY=VALUE lines and changes nothing.
probe() {
    echo "platform=$(uname -sm)"
    echo "hostname=$(uname -n)"
    echo "boot=$(cat /proc/sys/kernel/random/boot_id)"
    [ ! -d /run/systemd/system ] || echo systemd=yes
    if systemctl is-active --quiet swarm-containers.service 2>/dev/null; then echo containers=yes; fi
    [ ! -e "$data/node/identity" ] || echo identity=yes
    [ ! -f "$leaving" ] || echo "leaving=$(cat "$leaving")"
    if [ -f /usr/local/lib/swarm/manifest ]; then echo installer=script
    elif [ -f /usr/lib/swarm/package-hook ]; then echo installer=package
    fi
    binary=$(command -v swarm) || return 0
    echo "binary=$binary"
    if swarm join --help 2>/dev/null | grep -q -e --token-stdin; then echo recent=yes; fi
    if info=$(swarm info --format '{{json .}}' 2>/dev/null); then printf 'info=%s\n' "$info"; fi
}

# install SHA256 [DOCTOR ARGUMENT...] < ARCHIVE. Prints the report of the checks, and exits with 3 if one failed.
step_install() {
    if systemctl cat swarm.service >/dev/null 2>&1; then
        die "swarm.service exists, but no swarm is in root's PATH; link it into /usr/local/bin, or uninstall it"
    fi
    temporary_directory
    cat > "$work/archive"
    [ "$(sha256sum < "$work/archive")" = "$1  -" ] || die "checksum mismatch after the upload; nothing was installed"
    shift
    mkdir "$work/unpacked"
    tar -xof "$work/archive" -C "$work/unpacked"
    for tree in "$work"/unpacked/*; do break; done
    "$tree/bin/swarm" --version >/dev/null ||
        die "the binary does not run on this host; pass --from with a tarball built for it, or check whether ${work%/*} is noexec"
    "$tree/bin/swarm" join --help | grep -q -e --token-stdin || die "the release in the tarball is too old for this command"
    [ $# = 0 ] || "$tree/bin/swarm" "$@" || exit 3
    sh "$tree/install.sh" "$tree" >&2
}

# write_config < CONTENT. Keeps the file's owner and mode.
write_config() {
    mkdir -p "${config%/*}"
    file=$(readlink -f "$config")
    trap 'rm -f "$file.new"' EXIT
    [ ! -f "$file" ] || cp -p "$file" "$file.new"
    cat > "$file.new"
    # An empty file is valid, but means here that the connection was lost.
    [ -s "$file.new" ] || die "no configuration was received; $config was not changed"
    swarm daemon --validate --config-file "$file.new" >/dev/null
    mv -f "$file.new" "$file"
}

# uninstall script|package < install.sh. Of a package, only what it runs is removed.
uninstall() {
    if [ "$1" = package ]; then exec /usr/lib/swarm/package-hook removing; fi
    temporary_directory
    cat > "$work/install.sh"
    sh "$work/install.sh" --uninstall
}

delete_data() {
    [ -d "$data" ] || return 0
    directory=$(readlink -f "$data")
    if [ -f "$directory/lock" ] && command -v flock >/dev/null && ! flock -n "$directory/lock" true; then
        die "a daemon is using $directory; no data was deleted"
    fi
    if grep -qF " $directory/" /proc/self/mounts; then die "a file system is mounted below $directory; no data was deleted"; fi
    find "$directory" -xdev -mindepth 1 -delete
    # It may be a mount point or a link.
    rmdir "$data" 2>/dev/null || true
}

step=$1
shift
case $step in
    probe) probe ;;
    install) step_install "$@" ;;
    read-config) [ ! -e "$config" ] || cat "$config" ;;
    write-config) write_config ;;
    restart) systemctl try-restart swarm.service ;;
    swarm) exec swarm "$@" ;;
    # The group lets the user's contexts reach the daemon.
    grant) id -nG "$SUDO_USER" | tr ' ' '\n' | grep -qx swarm || usermod -aG swarm "$SUDO_USER" ;;
    leave) echo "$1" > "$leaving" && swarm leave ;;
    left) rm -f "$leaving" ;;
    uninstall) uninstall "$1" ;;
    delete-data) delete_data ;;
    *) die "unknown step $step" ;;
esac
