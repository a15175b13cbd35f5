#!/usr/bin/env bash
# Creates and destroys the servers of world.sh. A new server has a fresh disk, and is ready when sshd responds.
# usage: tests/guides/server.sh create|destroy host1|host2|host3
set -euo pipefail
name=${2:?usage: tests/guides/server.sh create|destroy HOST}
number=${name#host}
cd "${WORLD:?run this under world.sh}"

case $1 in
    create)
        # The size is the minimum that docs/install.md states.
        TMPDIR=$WORLD qemu-system-x86_64 -accel "${VM_ACCEL:-tcg}" -cpu Westmere -smp 1 -m 1024 -nodefaults -display none \
            -daemonize -pidfile "$WORLD/$name.pid" -serial "file:logs/$name" -device virtio-rng-pci \
            -drive file=disk.img,if=virtio,format=raw,snapshot=on -kernel vmlinuz-* -initrd initrd.img-* \
            -nic "tap,ifname=$name,script=no,downscript=no,model=virtio-net-pci,mac=02:00:00:00:00:0$number" \
            -append "root=/dev/vda rw console=ttyS0 quiet mitigations=off net.ifnames=0 systemd.hostname=$name
                systemd.wants=systemd-networkd.service systemd.mask=serial-getty@ttyS0.service"
        ip link set "$name" up master lan
        until ssh -q -o ConnectTimeout=20 "root@$name" true < /dev/null; do
            [ $SECONDS -lt 300 ] || { echo "server: $name did not boot" >&2; cat "logs/$name" >&2; exit 1; }
            sleep 2
        done ;;
    destroy)
        kill -KILL "$(cat "$name.pid")"
        rm "$name.pid"
        while ip link show "$name" > /dev/null 2>&1; do sleep 0.1; done ;;
    *) echo "server: unknown command '$1'; known: create destroy" >&2; exit 2 ;;
esac
