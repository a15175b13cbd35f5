#!/bin/sh
# Starts one of three etcd members. One without data founds the cluster with the others, or replaces its lost predecessor.
set -eu
name=$(hostname) home=/var/lib/postgresql/data state=new
url=http://$name:2380
ctl() { etcdctl --endpoints etcd:2379 --dial-timeout 2s --command-timeout 3s "$@"; }
# The ID that the running cluster has for this member.
listed() { ctl member list | awk -F ', ' -v url="$url" '$4 == url { print $1 }'; }

# A host that returns after its member was replaced has the data of a member that no longer exists.
if [ -s $home/id ] && id=$(listed) && [ -n "$id" ] && [ "$id" != "$(cat $home/id)" ]; then
    rm -rf $home/etcd $home/id
fi

until [ -d $home/etcd/member ]; do
    if ctl endpoint health; then
        id=$(listed)
        if { [ -z "$id" ] || ctl member remove "$id"; } && ctl member add "$name" --peer-urls "$url"; then
            state=existing
            break
        fi
    # etcd itself refuses to found a cluster that another member knows already, so all must be there to be asked.
    elif getent hosts etcd-1 && getent hosts etcd-2 && getent hosts etcd-3; then
        break
    fi
    sleep 1
done

(
    until [ -s $home/id ]; do
        sleep 2
        ! etcdctl endpoint health || listed > $home/id
    done
) >/dev/null 2>&1 &

exec etcd --name "$name" --data-dir $home/etcd --auto-compaction-retention 1h \
    --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls "$url" \
    --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls "http://$name:2379" \
    --initial-cluster etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380 \
    --initial-cluster-state $state
