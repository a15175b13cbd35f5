#!/bin/sh
# The steps of `swarm machine` that run on a host, as root. The first argument names the step.
set -eu
umask 022
export PATH="/usr/local/bin:$PATH:/usr/sbin:/sbin" SWARM_HOST=unix:///run/swarm/swarm.sock
data=/var/lib/swarm
config=/etc/swarm/daemon.json
# Names the node from the moment it leaves until the cluster has forgotten it, so that a removal can be resumed.
leaving=/run/swarm-leaving
# Holds the uploaded package, and its files in tree/.
staged=/var/cache/swarm

die() { printf '%s\n' "$*" >&2; exit 1; }
has() { command -v "$1" >/dev/null; }
at_exit() {
    # shellcheck disable=SC2064 # the command is an argument
    trap "$1" EXIT
    trap 'exit 1' HUP INT PIPE TERM
}
unit_property() { systemctl show --value --property "$1" swarm.service 2>/dev/null || true; }
# The binary of the daemon that systemd runs, even after its file was replaced.
running_binary() { echo "/proc/$(unit_property MainPID)/exe"; }
is_same_file() { [ "$(sha256sum < "$1")" = "$(sha256sum < "$2")" ]; }

# The path of that binary, which may be below a prefix that is not in PATH.
daemon=$(readlink "$(running_binary)") || daemon=''
daemon=${daemon% (deleted)}
[ -z "$daemon" ] || PATH=$PATH:${daemon%/*}

# The format of the distribution's packages. Prints nothing for one that swarm is not published in.
native_format() {
    if has apt-get && has dpkg; then echo deb
    elif has dnf && has rpm; then echo rpm
    fi
}

# installed_format BINARY: the format of the package that owns the file, if one does.
installed_format() {
    if dpkg-query --search "$1" >/dev/null 2>&1; then echo deb
    elif rpm --query --file "$1" >/dev/null 2>&1; then echo rpm
    fi
}

# logged COMMAND...: shows the output only after a failure. A package manager that wrote to the connection would be
# killed halfway if that were lost.
logged() {
    "$@" > "$staged/log" 2>&1 < /dev/null && return
    cat "$staged/log" >&2
    return 1
}

# A new cloud host often installs its updates at first, and holds the lock. Ubuntu's needrestart would restart other services.
apt_get() {
    DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 logged apt-get --quiet --yes --option DPkg::Lock::Timeout=600 \
        --option Dpkg::Options::=--force-confold --no-install-recommends "$@"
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
    echo "native=$(native_format)"
    # With another KillMode, a restart would stop the containers.
    if [ -n "$daemon" ] && [ "$(unit_property KillMode)" = process ]; then echo restartable=yes; fi
    binary=$(command -v swarm) || return 0
    echo "binary=$binary"
    echo "format=$(installed_format "${daemon:-$binary}")"
    if swarm join --help 2>/dev/null | grep -q -e --token-stdin; then echo recent=yes; fi
    if info=$(swarm info --format '{{json .}}' 2>/dev/null); then printf 'info=%s\n' "$info"; fi
}

# stage FORMAT SHA256 < PACKAGE. Verifies and unpacks the package, and changes nothing else.
stage() {
    rm -rf "$staged"
    mkdir -p "$staged/unpacked"
    cat > "$staged/package.$1"
    verify "$@"
    case $1 in
        deb) dpkg-deb --extract "$staged/package.deb" "$staged/unpacked" ;;
        rpm) rpm2archive - < "$staged/package.rpm" | tar -xzof - -C "$staged/unpacked" ;;
        tarball) tar -xof "$staged/package.tarball" -C "$staged/unpacked" ;;
    esac
    for unpacked_binary in "$staged"/unpacked/*/bin/swarm; do break; done
    mv "${unpacked_binary%/bin/swarm}" "$staged/tree"
    "$staged/tree/bin/swarm" --version >/dev/null ||
        die "the binary does not run on this host; build it on a system that is no newer, or check whether $staged is noexec"
}

# verify FORMAT SHA256
verify() { [ "$(sha256sum < "$staged/package.$1")" = "$2  -" ] || die "checksum mismatch after the upload; nothing was installed"; }

# On other distributions, the checks name what is missing.
install_dependencies() {
    set --
    has nft || set -- "$@" nftables
    has update-ca-certificates || has update-ca-trust || set -- "$@" ca-certificates
    [ $# -gt 0 ] || return 0
    case $(native_format) in
        # One unreachable source fails the update, and the others may still have the packages.
        deb) apt_get update || true; apt_get --no-remove install "$@" ;;
        rpm) logged dnf --quiet --assumeyes install "$@" ;;
    esac || die "cannot install $*, which swarm needs; correct the error above, and repeat this command"
}

# install_staged FORMAT PREFIX. Each way ends in the package hook, which restarts a running daemon.
install_staged() {
    case $1 in
        deb) apt_get --no-remove --reinstall --allow-downgrades install "$staged/package.deb" ;;
        rpm) logged rpm --upgrade --replacepkgs --replacefiles --oldpackage "$staged/package.rpm" ;;
        tarball) logged sh "$staged/tree/install.sh" --prefix "$2" "$staged/tree" ;;
    esac
}

# install FORMAT SHA256 [DOCTOR ARGUMENT...] < PACKAGE. Prints the report of the checks, and exits with 3 if one failed.
step_install() {
    if systemctl cat swarm.service >/dev/null 2>&1; then
        die "swarm.service exists, but no swarm is in root's PATH; link it into /usr/local/bin, or uninstall it"
    fi
    at_exit discard
    format=$1
    stage "$1" "$2"
    shift 2
    "$staged/tree/bin/swarm" join --help | grep -q -e --token-stdin || die "the release is too old for this command"
    install_dependencies
    [ $# = 0 ] || "$staged/tree/bin/swarm" "$@" || exit 3
    install_staged "$format" /usr/local
}

discard() { rm -rf "$staged"; }
runs_staged() { systemctl is-active --quiet swarm.service && is_same_file "$(running_binary)" "$staged/tree/bin/swarm"; }

# replace_daemon FILE. By a rename, because shims are running the old file.
replace_daemon() {
    install -m 755 "$1" "$daemon.new" && sync "$daemon.new" && mv -f "$daemon.new" "$daemon" && systemctl restart swarm.service
}

# upgrade FORMAT SHA256. Installs the staged package in the way that swarm was installed.
upgrade() {
    verify "$@"
    [ -n "$daemon" ] || die "the daemon has stopped; nothing was installed"
    # Finishes the step even if the connection is lost, so that the host is not left without a daemon.
    trap '' HUP PIPE
    cp "$(running_binary)" "$staged/previous"
    prefix=${daemon%/bin/swarm}
    if [ "$1" != tarball ] || [ -f "$prefix/lib/swarm/manifest" ]; then
        install_staged "$1" "$prefix" || true
    else
        logged replace_daemon "$staged/tree/bin/swarm" || true
    fi
    if runs_staged; then return; fi
    if is_same_file "$daemon" "$staged/previous"; then die "the new version was not installed, and the old one still runs"; fi
    replace_daemon "$staged/previous" || die "neither the new daemon nor the old one starts; see \"journalctl -u swarm\" there"
    die "the new daemon did not start, so the old binary runs again; see \"journalctl -u swarm\" there"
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

# uninstall script|package < install.sh
uninstall() {
    at_exit discard
    mkdir -p "$staged"
    if [ "$1" = script ]; then
        cat > "$staged/install.sh"
        sh "$staged/install.sh" --uninstall
        return
    fi
    # The package runs the hook too, but goes on if it fails.
    /usr/lib/swarm/package-hook removing
    case $(installed_format /usr/bin/swarm) in
        deb) apt_get purge swarm-engine ;;
        rpm) logged rpm --erase swarm-engine ;;
        *) die "swarm is stopped, but no package owns /usr/bin/swarm; run: sh install.sh --prefix /usr --uninstall" ;;
    esac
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
    stage) stage "$@"; "$staged/tree/bin/swarm" daemon --self-check ;;
    runs-staged) runs_staged ;;
    upgrade) upgrade "$@" ;;
    discard) discard ;;
    start) systemctl --quiet enable --now swarm.service ;;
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
