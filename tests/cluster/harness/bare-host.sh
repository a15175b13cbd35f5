#!/bin/sh
# Boots a host that has systemd, sshd and sudo but no swarm, in namespaces of its own. Its files are in DIRECTORY.
# usage: bare-host.sh DIRECTORY HOSTNAME PACKAGES CGROUP...
# PACKAGES is the tree that scripts/setup.sh unpacks; the CGROUPs, one for each hierarchy, are created.
# Killing this process, or its parent, ends the host.
set -eu
PATH=$PATH:/usr/sbin:/sbin
directory=$1 name=$2 packages=$3
shift 3

if [ $$ != 1 ]; then
    for cgroup; do
        mkdir "$cgroup"
        for file in cpuset.cpus cpuset.mems; do
            if [ -f "$cgroup/tasks" ] && [ -f "$cgroup/$file" ]; then cat "$cgroup/../$file" > "$cgroup/$file"; fi
        done
        echo $$ > "$cgroup/cgroup.procs"
    done
    exec setpriv --pdeathsig KILL unshare --pid --kill-child --mount --net --uts --ipc --cgroup sh "$0" "$directory" "$name" "$packages"
fi

mkdir -p "$directory/root"
mount --bind "$directory/root" "$directory/root"
cd "$directory/root"
mkdir -p dev etc home old proc root run sys tmp usr var/lib var/log var/tmp
chmod 1777 tmp var/tmp
for top in usr etc; do
    mkdir "../$top.upper" "../$top.work"
    mount -t overlay -o "lowerdir=/$top,upperdir=$directory/$top.upper,workdir=$directory/$top.work" overlay $top
done
for link in /bin /sbin /lib /lib64; do [ ! -L $link ] || cp -P $link .; done
cp -R "$packages/usr" "$packages/etc" .
chmod u+s usr/bin/sudo
for private in dev run usr/local etc/ssh etc/systemd/system; do mount -t tmpfs -o mode=755 tmpfs $private; done
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev/
mkdir dev/net dev/pts usr/local/bin
cp -a /dev/net/tun dev/net/
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
# The kernel's settings are read-only, except those of the network namespace.
mount -t proc proc proc
mount --bind proc/sys/net proc/sys/net
mount --rbind proc/sys proc/sys
mount -o remount,bind,ro proc/sys
mount -t sysfs -o ro sysfs sys
[ -f /sys/fs/cgroup/cgroup.controllers ] || mount -t tmpfs -o mode=755 tmpfs sys/fs/cgroup
grep -E '^[^ ]+ /sys/fs/cgroup[^ ]* cgroup2? ' /proc/self/mounts | while read -r _ path type options _; do
    mkdir -p ".$path"
    mount -t "$type" -o "$options" cgroup ".$path"
done
pivot_root . old
cd /
umount -l /old

# From here on, no file of the real machine can be changed. None of its services may start.
rm -rf /usr/lib/systemd/system/*.wants /usr/lib/systemd/system-generators /usr/lib/systemd/system/swarm*.service \
    /usr/bin/swarm /usr/lib/swarm /etc/swarm /etc/fstab /etc/machine-id /etc/resolv.conf /etc/sudoers.d/*
touch /etc/machine-id /etc/resolv.conf
# apt has no source, and dpkg knows only the packages that swarm needs.
rm -rf /etc/apt/sources.list /etc/apt/sources.list.d/* /etc/apt/apt.conf.d/*
mkdir -p /var/lib/dpkg/info /var/lib/dpkg/updates /var/lib/apt/lists/partial /var/cache/apt/archives/partial /var/log/apt
for package in libc6 libgcc-s1 nftables ca-certificates; do
    printf 'Package: %s\nStatus: install ok installed\nVersion: 99\nArchitecture: all\nMaintainer: -\nDescription: -\n\n' $package
    touch /var/lib/dpkg/info/$package.list
done > /var/lib/dpkg/status
echo "$name" > /etc/hostname
echo "127.0.0.1 localhost $name" > /etc/hosts
id sshd >/dev/null 2>&1 || useradd --system sshd
usermod -p '*' root
for user in operator1 guest1; do useradd --create-home -p '*' $user; done
echo 'operator1 ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/operator1
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/key
printf 'HostKey /etc/ssh/key\nAuthorizedKeysFile /etc/ssh/authorized_keys\nPasswordAuthentication no\n' > /etc/ssh/sshd_config
cat > /etc/systemd/system/ssh.service <<'UNIT'
[Unit]
Wants=systemd-journald.service
[Service]
Type=notify
ExecStart=/usr/sbin/sshd -D
ExecStartPost=/bin/touch /booted
KillMode=process
RuntimeDirectory=sshd
UNIT
exec env -i container=swarm-test "$(command -v setpriv)" --bounding-set -sys_time,-sys_module,-sys_boot /lib/systemd/systemd --unit=ssh.service
