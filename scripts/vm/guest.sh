#!/usr/bin/busybox sh
# The first process on the disk: a host as systemd sets it up, as far as cgroups go, then the tests.
/usr/bin/busybox --install -s /usr/bin 2>/dev/null  # beside the programs that are there
chown -R 0:0 /usr /etc /root /tests 2>/dev/null  # of whoever made the disk
export PATH=/usr/sbin:/usr/bin HOME=/root TMPDIR=/tmp RUST_BACKTRACE=1 TERM=dumb
mount -t tmpfs run /run; mkdir -p /dev/pts /dev/shm /run/netns; mount -t devpts pts /dev/pts; mount -t tmpfs shm /dev/shm
mount -t cgroup2 -o nsdelegate cgroup2 /sys/fs/cgroup
mount --make-rshared /
modprobe tun; modprobe fuse  # udev would make their nodes
mkswap /dev/vdb >/dev/null; swapon /dev/vdb
hostname vm; ip link set lo up
echo "vm: Linux $(uname -r), controllers: $(cat /sys/fs/cgroup/cgroup.controllers)"

# A service with Delegate=yes: this process and all it starts are in its group, systemd's controllers are on.
service=/sys/fs/cgroup/system.slice/swarm.service
mkdir -p $service /sys/fs/cgroup/init.scope
echo '+memory +pids' > /sys/fs/cgroup/cgroup.subtree_control
echo '+memory +pids' > /sys/fs/cgroup/system.slice/cgroup.subtree_control
echo $$ > $service/cgroup.procs
ulimit -n 65536

failed= filter=$(sed 's/.*filter=//' /proc/cmdline)
# The limits again for a daemon in a container, which sees its own group as the top.
nested() {
    echo "vm: limits in a container"
    echo '+cpu +memory +pids' > /sys/fs/cgroup/cgroup.subtree_control
    mkdir /sys/fs/cgroup/container
    sh -c 'echo $$ > /sys/fs/cgroup/container/cgroup.procs
        exec /usr/bin/unshare -C -m sh -c "umount /sys/fs/cgroup; mount -t cgroup2 cgroup2 /sys/fs/cgroup
            exec timeout -s KILL 120 /tests/runtime-tests/kernel --test-threads=1 limits_are_written"'
}
runtime() {
    cd /tests || return
    timeout -s KILL 600 runtime-tests/runtime --test-threads=1 $filter || failed="$failed runtime"
    tests=$(runtime-tests/kernel --list $filter) || failed="$failed kernel"
    for name in $(echo "$tests" | sed -n 's/::.*: test$//p' | uniq); do
        echo "vm: $name"
        timeout -s KILL 600 runtime-tests/kernel --test-threads=1 --exact $(echo "$tests" | sed -n "/^$name::/s/: test$//p") ||
            failed="$failed $name"
    done
    nested || failed="$failed nested"
    echo "vm: cgroups left: $(cd /sys/fs/cgroup && ls -d swarm* 2>/dev/null)"
}
# Each in a process of its own, whose number its hosts are named after.
# Only the modules that depend most on the kernel: the distribution's is older than a developer's, and has SCTP.
overlay() {
    modules='data_path|big_frames|services|shards|addresses|clients' count=0
    for test in /tests/overlay-tests/*; do
        for name in $("$test" --list $filter | sed -n 's/: test$//p' | grep -E "(^|::)($modules)::|ipvlan"); do
            count=$((count + 1))
            timeout -s KILL 300 "$test" --exact --nocapture "$name" || failed="$failed $name"
        done
    done
    [ "$count" -gt 0 ] || failed="$failed no-overlay-test-matches"
}
swarm() { echo "vm: swarm"; timeout -s KILL 600 sh /tests/swarm.sh || failed="$failed swarm"; }

for part in $(sed 's/.*parts=\([^ ]*\).*/\1/; s/,/ /g' /proc/cmdline); do $part; done
if [ -z "$failed" ]; then echo passed > /dev/ttyS1; else echo "failed:$failed" > /dev/ttyS1; fi
sync; sleep 1; reboot -f
