#!/bin/sh
# Writes this node's configuration and runs keepalived.
set -eu

# After a crash, the address is still on its interface.
holding=$(ip -o address | awk -v address="$ADDRESS/" 'index($4, address) == 1 { print $2 }')

others='' own=''
for peer in $(echo "$PEERS" | tr , ' '); do
    if ip -o address | grep -qF " $peer/"; then own=$peer; else others="$others $peer"; fi
done
# The others would not send to it, so it would take the address beside them.
[ -z "$PEERS" ] || [ -n "$own" ] || { echo "PEERS has no address of this host; add one and deploy again" >&2; exit 1; }

# A cloud's firewall may drop VRRP on the public interface, so it goes where the peers are.
shared=$(ip -o address | awk -v address="${own:-none}/" 'index($4, address) == 1 { print $2 }')
interface=${INTERFACE:-${shared:-${holding:-$(ip -o route get "$ADDRESS" | sed -n 's/.* dev \([^ ]*\).*/\1/p')}}}
[ -n "$interface" ] || { echo "this host has no route to $ADDRESS; check ADDRESS, or set INTERFACE" >&2; exit 1; }

unicast() {
    [ -n "$others" ] || return 0
    echo "unicast_src_ip $own"
    echo "unicast_peer {"
    echo "$others" | tr ' ' '\n'
    echo "}"
}

# keepalived 2.3 disables a script whose path has a linked directory, as /bin is with a merged /usr. The program itself may
# be a link, and BusyBox needs its name.
program() {
    for directory in /usr/bin /bin; do
        if [ -x "$directory/$1" ]; then echo "$(readlink -f "$directory")/$1"; return; fi
    done
    echo "the image has no $1" >&2
    return 1
}
touch=$(program touch)
wget=$(program wget)

# A failed check only lowers the priority, so some node has the address even if all fail.
cat > /etc/keepalived.conf <<END
global_defs {
    script_user root
    enable_script_security
    vrrp_garp_master_refresh 30
}
vrrp_script ready {
    script "$wget -q -Y off -O /dev/null $READY_URL"
    interval 1
    fall 2
    rise 3
    weight -50
    init_fail
}
vrrp_instance floating {
    interface $interface
    virtual_router_id $ROUTER_ID
    priority 100
    $(unicast)
    virtual_ipaddress {
        $ADDRESS
    }
    track_script {
        ready
    }
    notify_master "$touch /run/claim"
    notify_master_rx_lower_pri "$touch /run/claim"
}
END
mkdir -p /run
sh /scripts/claim.sh &
exec keepalived --dont-fork --log-console --vrrp --use-file /etc/keepalived.conf
