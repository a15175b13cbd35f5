#!/bin/sh
# Runs the hook until it succeeds or this node loses the address. keepalived creates /run/claim when the node takes the
# address, and after a partition in which another node has claimed it too.
while sleep 1; do
    [ -e /run/claim ] || continue
    rm /run/claim
    while ip -o address | grep -qF " $ADDRESS/" && ! timeout 60 sh -eu /scripts/hook.sh; do
        echo "the hook failed, so $ADDRESS may not lead to this node; trying again in 5 s" >&2
        sleep 5
    done
done
