#!/bin/bash
# The scenario on Debian with systemd, cgroup v2, AppArmor and firewalld. It starts again after each reboot.
# /tests/parts lists what is left to run.
cd /tests || exit
# shellcheck source=scripts/vm/debian/steps.sh
. ./steps.sh
diagnose() { journalctl --no-pager -o cat -n 15 -u swarm -u swarm-containers; journalctl --no-pager -o cat -k -n 3 -g DENIED; }

image=127.0.0.1:5000/postgres:test
request='printf "GET /parts HTTP/1.0\r\n\r\n" | nc -w 5 192.0.2.2 80'

swarm() { timeout --foreground 300 swarm "$@"; }
outside() { nsenter --net=/run/netns/outside "$@"; }
sql() { PGCONNECT_TIMEOUT=5 outside timeout 30 psql -h 192.0.2.1 -U postgres -Atc "$1"; }
in_db() { swarm service exec shop_db "$@"; }
postmaster() { pgrep -o -x postgres; }
daemon_pid() { systemctl show -P MainPID swarm; }
# new_daemon PID: the daemon is running, and is not this process.
new_daemon() { systemctl is-active swarm && [ "$(daemon_pid)" != "$1" ]; }
restarts_daemon() { local old; old=$(daemon_pid); "$@" && eventually new_daemon "$old"; }

# Uploads the layout that oci-image.sh wrote to the registry on the loopback interface.
push_image() {
    local api=http://127.0.0.1:5000/v2/postgres blob upload manifest
    mkdir layout && tar -xf postgres.tar -C layout && eventually curl -fsS http://127.0.0.1:5000/v2/ || return
    for blob in layout/blobs/sha256/*; do
        upload=$(curl -fsS -X POST -w '%header{location}' $api/blobs/uploads/)
        curl -fsS -T "$blob" "$upload&digest=sha256:${blob##*/}" || return
    done
    manifest=layout/blobs/sha256/$(grep -o '[0-9a-f]\{64\}' layout/index.json)
    curl -fsS -T "$manifest" -H 'Content-Type: application/vnd.oci.image.manifest.v1+json' $api/manifests/test
}

set_up_host() {
    printf 'http: {addr: "127.0.0.1:5000"}\nstorage: {filesystem: {rootdirectory: /var/lib/docker-registry}}\nversion: 0.1\n' \
        > /etc/docker/registry/config.yml
    mkdir -p /srv/share /etc/exports.d
    echo '/srv/share 192.0.2.1(rw,no_root_squash,no_subtree_check)' > /etc/exports.d/share.exports
    printf '[nfsd]\ngrace-time=10\n' > /etc/nfs.conf.d/grace.conf
    systemctl restart docker-registry nfs-server && push_image
}

# What swarm may change on a host, apart from /var/lib/swarm. The table `filter` comes from nftables.conf.
host_state() {
    nft list tables | grep -vx 'table inet filter' | sort; nft list ruleset | grep -i swarm
    firewall-cmd --get-active-zones
    grep swarm /proc/mounts
    ip -o link | cut -d: -f2; ip route show table all | grep -v '^fe80\|^local fe80\|^anycast\|^multicast'; ip rule
    lsns -n -t net -o NS | wc -l
    pgrep -l 'swarm|postgres'
    find /sys/fs/cgroup /run /etc/systemd /usr -xdev -iname '*swarm*' -prune -not -name '*.old' -not -path '/run/systemd/*'
}
host_is_clean() { host_state | diff clean-host -; }

database_works() {
    eventually prints '^42$' sql 'select n from kept' && eventually prints '200 OK' in_db sh -c "$request" || return
    [ "$(postmaster)" = "$(cat database.pid)" ] || { echo "the database was restarted"; return 1; }
}
# survives DESCRIPTION COMMAND...
survives() {
    step "$@"
    step "  same database process; published port, egress and exec work" database_works || postmaster > database.pid
}
fill_database() { eventually sql 'select 1' && sql 'create table kept as select 42 as n' && postmaster > database.pid; }

# The log of the task that started last.
shut_down_cleanly() {
    local log
    log=$(swarm logs "$(swarm ps -q --filter name=shop_db)" 2>&1); echo "$log"
    [[ $log = *'database system was shut down at'* && $log != *recovery* ]]
}

named_profile() {
    echo 'profile no-passwd flags=(attach_disconnected) { file, network, signal, unix, capability, deny /etc/passwd r, }' | apparmor_parser -r &&
        prints 'Permission denied' swarm run --rm --security-opt apparmor=no-passwd $image sh -c 'cat /etc/passwd; true' &&
        prints '^root:' swarm run --rm $image cat /etc/passwd
}

three_commands() { dpkg -i dist/*_amd64.deb && swarm init && swarm stack deploy -c stack.yml shop; }
flush_rules() { nft -f /etc/nftables.conf; }
reload_configuration() {
    mkdir -p /etc/swarm; echo '{"log-levle": "info"}' > /etc/swarm/daemon.json
    ! systemctl reload swarm && echo '{"log-level": "info"}' > /etc/swarm/daemon.json && systemctl reload swarm
}

# reboot_into PART
reboot_into() { echo "$1 $(cat parts)" > parts; echo "vm: rebooting"; systemctl reboot; exit; }

purge() {
    step "purge keeps the data, and says so" prints 'kept /var/lib/swarm' dpkg --purge swarm-engine
    step "no rule, link, mount, cgroup, process or file is left" eventually host_is_clean
    step "the volume is still there" prints PG_VERSION find /var/lib/swarm -name PG_VERSION
    rm -rf /var/lib/swarm /etc/swarm
}

package() {
    step "dpkg -i, swarm init, swarm stack deploy" three_commands
    step "the units run, and swarm is enabled" eval 'systemctl is-active swarm && systemctl is-active swarm-containers && systemctl is-enabled swarm'
    step "systemd-analyze verify" systemd-analyze verify --man=no swarm.service swarm-containers.service
    step "a member of the group swarm can use the socket" setpriv --reuid nobody --regid swarm --clear-groups env HOME=/ swarm node ls
    step "the database takes a write through its published port" fill_database || return
    step "it runs in swarm-containers.service" prints /swarm-containers.service/ cat "/proc/$(postmaster)/cgroup"
    step "its memory is limited" prints '^536870912$' cat "/sys/fs/cgroup$(cut -d: -f3 "/proc/$(postmaster)/cgroup")/memory.max"
    step "AppArmor confines it" prints '^swarm-default \(enforce\)' cat "/proc/$(postmaster)/attr/current"
    step "AppArmor confines exec" prints '^swarm-default \(enforce\)' in_db cat /proc/self/attr/current
    step "a named AppArmor profile applies" named_profile
    step "a service writes to an NFS volume" eval 'swarm stack deploy -c nfs.yml nfs && eventually grep started /srv/share/starts'
    survives "doctor finds no error" swarm doctor
    survives "systemctl restart swarm" restarts_daemon systemctl restart swarm
    survives "systemctl daemon-reload" systemctl daemon-reload
    survives "systemctl reload swarm, which fails for an invalid file" reload_configuration
    survives "package upgrade" restarts_daemon dpkg -i next.deb
    survives "firewall-cmd --reload" firewall-cmd --reload
    survives "systemctl restart firewalld" systemctl restart firewalld
    survives "the stock nftables.conf flushes all rules" flush_rules
    survives "the watchdog replaces a hung daemon" restarts_daemon kill -STOP "$(daemon_pid)"
    step "a container starts after all that" prints '200 OK' swarm run --rm $image sh -c "$request"
    step "the NFS service was never restarted" prints '^1 ' wc -l /srv/share/starts
    reboot_into package_rebooted
}

package_rebooted() {
    step "the database is back with its data" eventually prints '^42$' sql 'select n from kept'
    postmaster > database.pid
    step "it had shut down cleanly" shut_down_cleanly
    step "egress and exec work" database_works
    step "the network and NFS outlived the containers" prints '200 OK' cat /srv/share/stopped
    step "the NFS service is back" eventually prints '^2 ' wc -l /srv/share/starts
    purge
}

deploy_with_backups() {
    mkdir -p /etc/swarm /srv/backups; echo '{"maintenance-command": "systemctl reboot"}' > /etc/swarm/daemon.json
    dpkg -i dist/*_amd64.deb && swarm init && swarm load -i restic.tar &&
        SWARM_BACKUP_PASSPHRASE='a passphrase for the test' swarm backup target create --restic-image restic:test disk /srv/backups &&
        swarm stack deploy -c stack.yml -c operations.yml shop && fill_database
}
restore_database() { sql 'drop table kept' && swarm volume restore shop_data && eventually prints '^42$' sql 'select n from kept'; }
get_route() { outside curl -fsS -m 10 -H 'Host: web.test' http://192.0.2.1/; }
route_works() { eventually prints '^routed$' get_route; }
# The reboot ends this script.
maintain() { swarm node maintain --all --force --yes --detach && sleep 600 && false; }

operations() {
    step "a database with x-backup, and a route" deploy_with_backups || return
    survives "a backup freezes the database" prints 'frozen for' swarm volume backup shop_data
    step "a restore brings back a dropped table" restore_database
    step "firewalld keeps the route's port closed" eval '! get_route'
    step "the route answers once it is open" eval 'firewall-cmd --permanent --add-service=http && firewall-cmd --reload && route_works'
    step "and after a restart of firewalld" eval 'systemctl restart firewalld && route_works'
    step "and after nftables.conf has flushed all rules" eval 'flush_rules && route_works'
    echo "operations_rebooted $(cat parts)" > parts
    step "node maintain reboots the host" maintain
}

operations_rebooted() {
    step "the run completes" eventually prints '"State": ?"completed"' swarm node maintain --status --format json
    step "the node is active again" prints '^Ready Active$' swarm node ls --format '{{.Status}} {{.Availability}}'
    step "the database is back with its data" eventually prints '^42$' sql 'select n from kept'
    step "it had shut down cleanly" shut_down_cleanly
    step "the route answers" route_works
    step "status reports no problem" eventually swarm status
    purge
}

tarball() {
    local url
    url=http://127.0.0.1:8000/$(basename dist/*x86_64.tar.gz)
    busybox httpd -p 127.0.0.1:8000 -h dist
    step "install.sh URL, swarm init, swarm stack deploy" eval "sh dist/install.sh $url && swarm init && swarm stack deploy -c stack.yml shop"
    step "the database takes a write" fill_database || return
    survives "install.sh again" restarts_daemon sh dist/install.sh "$url"
    step "install.sh --uninstall" sh dist/install.sh --uninstall
    step "no rule, link, mount, cgroup, process or file is left" eventually host_is_clean
    rm -rf /var/lib/swarm
}

# Debian's rpm knows nothing of the installed libraries, so this tests only the files and the scriptlets.
rpm() {
    step "rpm --install, swarm init, swarm stack deploy" eval 'command rpm -i --nodeps dist/*.x86_64.rpm && swarm init && swarm stack deploy -c stack.yml shop'
    step "the database takes a write" fill_database || return
    survives "rpm --reinstall" restarts_daemon command rpm --reinstall --nodeps dist/*.x86_64.rpm
    step "rpm --erase keeps the data, and says so" prints 'kept /var/lib/swarm' command rpm --erase swarm-engine
    step "no rule, link, mount, cgroup, process or file is left" eventually host_is_clean
    rm -rf /var/lib/swarm
}

echo "vm: Linux $(uname -r), $(systemctl --version | head -n 1), firewalld $(firewall-cmd --version), up for $(cut -d. -f1 /proc/uptime) s"
if [ ! -e clean-host ]; then
    step "cgroup v2, AppArmor and firewalld are on" eval 'prints cgroup2fs stat -fc %T /sys/fs/cgroup && aa-enabled && firewall-cmd --state'
    step "set up a registry and an NFS server" set_up_host
    host_state > clean-host
fi
while read -r part rest < parts && [ -n "$part" ]; do
    echo "$rest" > parts
    echo "vm: == $part"
    $part
done
report
systemctl poweroff
