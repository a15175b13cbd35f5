#!/bin/sh
# PID 1 of the arm64 machine: one node without systemd runs glibc programs under the default seccomp profile.
export PATH=/usr/sbin:/usr/bin HOME=/root TERM=dumb
busybox --install -s /usr/bin 2>/dev/null
# shellcheck source=scripts/vm/debian/steps.sh
. /tests/steps.sh
diagnose() { tail -n 15 /run/swarm/daemon.log; }

mount -t tmpfs run /run; mkdir -p /dev/pts; mount -t devpts pts /dev/pts; mount -t cgroup2 cgroup2 /sys/fs/cgroup
modprobe tun
echo 'root:x:0:0::/root:/bin/sh' > /etc/passwd; echo 'root:x:0:' > /etc/group
hostname arm64; ip link set lo up
ip netns add outside
ip link add eth0 type veth peer name eth0 netns outside
ip address add 192.0.2.1/24 dev eth0; ip link set eth0 up
ip -n outside address add 192.0.2.2/24 dev eth0; ip -n outside link set eth0 up
echo "vm: Linux $(uname -rm), controllers: $(cat /sys/fs/cgroup/cgroup.controllers)"

run() { timeout 120 swarm run --rm glibc:test "$@"; }
page() { printf 'GET / HTTP/1.0\r\n\r\n' | nsenter --net=/run/netns/outside nc -w 5 192.0.2.1 8080; }

step "init starts a daemon and says that it will not survive a reboot" prints reboot swarm init --advertise-addr 192.0.2.1
step "info warns of the missing memory controller" prints 'WARNING.*[Mm]emory' swarm info
step "load an image" swarm image load -i /tests/glibc.tar
step "a glibc program runs" prints '^aarch64$' run uname -m
step "seccomp is on" prints '^Seccomp:.2' run cat /proc/self/status
# The shell calls fstatat, which has another name on x86-64. The stat command would call statx.
step "stat() works" run sh -c 'test -d /usr'
step "a 32-bit Arm program runs" prints 'GNU C Library' run /usr/lib/arm-linux-gnueabihf/libc.so.6
step "a service with memory settings converges" swarm service create --quiet --name web --replicas 2 --publish 8080:80 \
    --limit-memory 64M --reserve-memory 16M glibc:test sh -c 'uname -m > /tmp/index.html; exec busybox httpd -f -h /tmp'
step "its published port responds" eventually prints '^aarch64$' page
step "exec works" prints '^index.html$' swarm service exec web ls /tmp
step "doctor finds no error" swarm doctor
report
reboot -f
