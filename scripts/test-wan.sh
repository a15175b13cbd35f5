#!/usr/bin/env bash
# Runs three managers and a worker over links with 250 ms round trip and 2% loss in each direction, with default
# settings. Fails if any node is declared down, by gossip or by the leader, or if a killed one is not.
# usage: scripts/test-wan.sh SWARM [SECONDS]      (as root; 600 seconds by default)
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin

swarm=$(realpath "$1") seconds=${2:-600}
name=wan-$$ hosts=(1 2 3 4)
run=/run/swarm-dev/$name
# A packet crosses two delayed links in each direction.
LINK_DELAY_MS=62
LOSS_PERCENT=2

die() { echo "test-wan: $*" >&2; exit 1; }
on() { local host=$1; shift; "$swarm" -H "unix://$run/$host/swarm.sock" "$@"; }
inside() { local namespace=$1; shift; nsenter "--net=/run/netns/swarm-$name-$namespace" "$@"; }
address() { "$swarm" dev ls --name "$name" --format json | sed -n "$1"'s/.*"Address":"\([^"]*\)".*/\1/p'; }
states() { on 1 node ls --format '{{.Status}}' | sort | xargs; }
states_are() { [ "$(states)" = "$1" ]; }

# await SECONDS WHAT COMMAND...
await() {
    local end=$((SECONDS + $1)) what=$2; shift 2
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $end ] || die "timed out waiting until $what"
        sleep 0.2
    done
}

for tool in ip nft ping vde_switch wirefilter; do
    command -v $tool >/dev/null ||
        die "$tool is missing; on Debian: apt-get install iproute2 nftables iputils-ping vde-switch vde-wirefilter"
done

work=$(mktemp -d) helpers=()
clean_up() {
    local status=$?
    [ $status = 0 ] || tail -n 30 "$run"/*/daemon.log >&2 || true
    [ ${#helpers[@]} = 0 ] || kill "${helpers[@]}" 2>/dev/null || true
    "$swarm" dev down --name "$name" >/dev/null || status=1
    rm -rf "$work"
    exit $status
}
trap clean_up EXIT

# Puts VDE's wirefilter between a host and the switch; unlike netem, it needs no kernel module.
degrade() {
    local host=$1 switch=(nsenter "--net=/run/netns/swarm-$name-sw")
    inside sw ip -batch - <<EOF
tuntap add near$host mode tap
tuntap add far$host mode tap
link add slow$host up type bridge
link set host$host master slow$host
link set near$host master slow$host up
link set far$host master br0 up
EOF
    # Both programs end when their input does, so they read a pipe that stays open.
    "${switch[@]}" vde_switch --hub --tap "near$host" --sock "$work/$host" <&3 >"$work/hub$host.log" 2>&1 &
    helpers+=($!)
    await 10 "the hub of host $host listens" test -S "$work/$host/ctl"
    "${switch[@]}" wirefilter -v "$work/$host:tap://far$host" -d $LINK_DELAY_MS <&3 >"$work/wire$host.log" 2>&1 &
    helpers+=($!)
    inside "$host" nft -f - <<EOF
table ip wan {
    chain loss {
        type filter hook prerouting priority raw
        iifname "eth0" numgen random mod 100 < $LOSS_PERCENT drop
    }
}
EOF
}

"$swarm" dev up --name "$name" --nodes ${#hosts[@]} --no-join >/dev/null
mkfifo "$work/open"; exec 3<>"$work/open"
for host in "${hosts[@]}"; do degrade "$host"; done
await 20 "the hosts reach each other" inside 1 ping -c 1 -W 2 "$(address 4)"
pings=$(inside 1 ping -q -c 300 -i 0.02 "$(address 4)" | tail -n 2)
echo "$pings"
round_trip=$(sed -n 's|.* = \([0-9]*\)\..*|\1|p' <<<"$pings")
[ "$round_trip" -ge 245 ] || die "the round trip is only $round_trip ms"

on 1 init --advertise-addr "$(address 1)" >/dev/null
for host in "${hosts[@]:1}"; do
    role=manager; [ "$host" != 4 ] || role=worker
    token=$(on 1 join-token -q $role)
    on "$host" join --advertise-addr "$(address "$host")" --token "$token" "$(address 1):2377" >/dev/null
done
await 60 "all nodes are ready" states_are "Ready Ready Ready Ready"

# The leader changes a node's version with its status, so equal versions mean that no status changed in between.
mapfile -t nodes < <(on 1 node ls -q)
versions() { on 1 node inspect --format '{{.ID}} {{.Version.Index}} {{json .Status}}' "${nodes[@]}"; }
logged() { cat "$run"/*/daemon.log | grep -c "$1" || true; }
sleep 10
before=$(versions)
sleep "$seconds"
[ "$(versions)" = "$before" ] || die "a node's status changed from $before to $(versions)"
[ "$(logged 'node is down')" = 0 ] || die "gossip declared a node down $(logged 'node is down') times"
echo "no node was down in $seconds s"
terms=$(logged 'this manager is now the leader')
[ "$terms" != 0 ] || die "the logs do not show that a manager became the leader"
echo "leader terms: $terms; sessions lost: $(logged 'session with the manager ended')"

killed=$SECONDS
"$swarm" dev kill --name "$name" 4
await 15 "the killed worker is down" states_are "Down Ready Ready Ready"
[ "$(logged 'node is down')" != 0 ] || die "the logs do not show that gossip declared the node down"
echo "a killed worker was down after about $((SECONDS - killed)) s"
