#!/usr/bin/env bash
# Runs a scenario in virtual machines with Debian 13, which cannot reach any outside network.
# usage: scripts/vm-debian.sh systemd DIST [PART]...   DIST: output of dist.sh
#        scripts/vm-debian.sh arm64 BINARY
#        scripts/vm-debian.sh cluster DIST COMMAND...  runs COMMAND under tests/guides/world.sh
# Needs root, to build the root file systems. They are cached in target/vm; delete them to get newer packages.
# The processor is emulated unless VM_ACCEL=kvm is set.
set -euo pipefail
export LC_ALL=C PATH=$PATH:/usr/sbin:/sbin
umask 022

suite=trixie
timeout=${VM_SECONDS_MAX:-3600}

say() { printf 'vm-debian: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }

top=$(cd "$(dirname "$0")/.." && pwd)
PATH=$top/target/tools/qemu:$PATH
vm=$top/target/vm guest=$top/scripts/vm/debian
[ "$(id -u)" = 0 ] || die "must run as root"
mkdir -p "$vm"
work=$(mktemp -d "$vm/run.XXXXXX")
trap 'rm -rf "$work"' EXIT

# bootstrap OPTION...: sets `root` to the tree that mmdebstrap builds with these options.
bootstrap() {
    root=$vm/debian-$(echo "$suite $*" | sha256sum | cut -c 1-12)
    [ ! -d "$root" ] || return 0
    say "building a Debian root file system (first run only, takes a few minutes)"
    rm -rf --one-file-system "$root.part"
    mmdebstrap --quiet "$@" "$suite" "$root.part"
    mv "$root.part" "$root"
}

# disk DIR FILE
disk() { truncate -s 6G "$2"; mke2fs -q -t ext4 -d "$1" "$2"; }

# run NAME QEMU ARGUMENT...
run() {
    local log=$vm/$1.log; shift
    say "booting (at most $timeout s); the output is kept in $log"
    timeout --foreground "$timeout" "$@" -smp 2 -m 3072 -nodefaults -display none -serial stdio -nic none < /dev/null \
        | sed -u 's/\r//g' | tee "$log" || say "the VM did not shut down cleanly"
    grep -qx 'vm: all steps passed' "$log" || { grep '^vm: FAILED' "$log" >&2 || true; die "FAILED after $SECONDS s"; }
    say "passed in $SECONDS s"
}

systemd() {
    local dist=$1 tests=$work/root/tests part; shift
    [ "$(uname -m)" = x86_64 ] || die "this scenario needs an x86_64 machine"
    [ $# -gt 0 ] || set -- package operations tarball rpm
    for part; do [[ $part =~ ^(package|operations|tarball|rpm)$ ]] || die "unknown part '$part'; known: package operations tarball rpm"; done
    bootstrap --variant=apt --include=systemd-sysv,udev,dbus,linux-image-cloud-amd64,initramfs-tools,kmod,iproute2,procps,netbase \
        --include=apparmor,firewalld,nftables,nfs-kernel-server,docker-registry,postgresql-client,curl,busybox-static,ca-certificates,rpm
    cp -al "$root" "$work/root"
    mkdir "$tests"
    cp -r "$guest"/* "$dist" "$tests/"; mv "$tests/$(basename "$dist")" "$tests/dist"
    echo "$*" > "$tests/parts"
    "$top/scripts/demo-images.sh" postgres "$top/target/tools/postgres" "$tests/postgres.tar"
    "$top/scripts/demo-images.sh" restic "$tests/restic.tar"
    # The same files under a higher version, to upgrade to.
    dpkg-deb --raw-extract "$tests"/dist/*_amd64.deb "$work/deb"
    sed -i 's/^Version: .*/&+next/' "$work/deb/DEBIAN/control"
    dpkg-deb -Znone --build "$work/deb" "$tests/next.deb" >/dev/null
    cp "$guest"/vm-*.service "$work/root/etc/systemd/system/"
    disk "$work/root" "$work/disk.img"
    run systemd qemu-system-x86_64 -accel "${VM_ACCEL:-tcg}" -cpu Westmere -drive "file=$work/disk.img,if=virtio,format=raw,cache=unsafe" \
        -kernel "$root"/boot/vmlinuz-* -initrd "$root"/boot/initrd.img-* \
        -append "root=/dev/vda rw console=ttyS0 quiet mitigations=off systemd.show_status=0 systemd.mask=serial-getty@ttyS0.service systemd.wants=vm-test.service"
}

arm64() {
    local image=$work/image boot=$work/boot release dir
    # Packages are only unpacked: their scripts could not run on this machine.
    bootstrap --skip=check/qemu --variant=extract --architectures=arm64,armhf \
        --include=linux-image-cloud-arm64,busybox-static,nftables,iproute2,coreutils,dash,libgcc-s1,libc6:armhf
    release=$(basename "$root"/usr/lib/modules/*)
    cp -al "$root" "$work/root"
    mkdir -p "$work/root"/{proc,sys,run,root,tests} "$image"/usr/{bin,lib/aarch64-linux-gnu,lib/arm-linux-gnueabihf} "$image/tmp"
    for dir in bin sbin lib; do ln -sfn "usr/$dir" "$work/root/$dir"; ln -s "usr/$dir" "$image/$dir"; done
    depmod -b "$work/root" "$release"
    install "$1" "$work/root/usr/bin/swarm"
    install "$guest/arm64.sh" "$work/root/tests/guest.sh"; cp "$guest/steps.sh" "$work/root/tests/"

    cp -a "$root"/usr/bin/{busybox,dash,sh,ls,cat,uname} "$image/usr/bin/"
    cp -a "$root"/usr/lib/ld-linux-* "$image/usr/lib/"
    cp -a "$root"/usr/lib/aarch64-linux-gnu/{ld-linux-*,lib{c,cap,selinux,pcre2-8}.so.*} "$image/usr/lib/aarch64-linux-gnu/"
    cp -a "$root"/usr/lib/arm-linux-gnueabihf/{ld-linux-*,libc.so.6} "$image/usr/lib/arm-linux-gnueabihf/"
    IMAGE_ARCH=aarch64 "$top/scripts/oci-image.sh" "$image" glibc:test "$work/root/tests/glibc.tar"
    disk "$work/root" "$work/disk.img"

    mkdir -p "$boot"/{bin,dev,proc,sys,root,"lib/modules/$release"}
    cp "$root/usr/bin/busybox" "$boot/bin/"; install "$top/scripts/vm/boot.sh" "$boot/init"
    xz -dc "$root/usr/lib/modules/$release/kernel/drivers/block/virtio_blk.ko.xz" > "$boot/lib/modules/$release/virtio_blk.ko"
    echo 'virtio_blk.ko:' > "$boot/lib/modules/$release/modules.dep"
    (cd "$boot" && find . | cpio --quiet -o -H newc) > "$work/boot.img"
    # The processor of a Raspberry Pi 4, and no memory controller, as in its operating system.
    run arm64 qemu-system-aarch64 -machine virt -cpu cortex-a72 -no-reboot -drive "file=$work/disk.img,if=virtio,format=raw,cache=unsafe" \
        -kernel "$root/boot/vmlinuz-$release" -initrd "$work/boot.img" -append "console=ttyAMA0 quiet mitigations=off panic=-1 cgroup_disable=memory"
}

cluster() {
    local etc=$work/root/etc host
    # As on a new server, nftables is not installed. apt's only source is a directory with its packages.
    # shellcheck disable=SC2016 # for mmdebstrap to expand
    local download_nftables='mkdir -p "$1/srv/apt/partial" && APT_CONFIG=$MMDEBSTRAP_APT_CONFIG \
        apt-get --yes --download-only -o "Dir::Cache::Archives=$1/srv/apt" install nftables'
    [ "$(uname -m)" = x86_64 ] || die "this scenario needs an x86_64 machine"
    bootstrap --variant=apt --include=systemd-sysv,udev,dbus,linux-image-cloud-amd64,initramfs-tools,kmod,iproute2,procps,netbase \
        --include=apparmor,ca-certificates,openssh-server --customize-hook="$download_nftables"
    cp -a "$root" "$work/root"
    cp -r "$1" "$work/release"; shift
    cp "$root"/boot/{vmlinuz,initrd.img}-* "$work/"
    # One key is both the reader's and every server's.
    ssh-keygen -q -t ed25519 -N '' -f "$work/key"
    rm -f "$etc"/ssh/ssh_host_* "$etc"/{hostname,resolv.conf}
    (cd "$work/root/srv/apt" && apt-ftparchive packages . > Packages)
    echo 'deb [trusted=yes] file:/srv/apt ./' > "$etc/apt/sources.list"
    cp "$work/key" "$etc/ssh/ssh_host_ed25519_key"
    install -Dm 600 "$work/key.pub" "$work/root/root/.ssh/authorized_keys"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=ca -keyout "$work/ca.key" -out "$work/ca.crt" 2>/dev/null
    cat "$work/ca.crt" >> "$etc/ssl/certs/ca-certificates.crt"
    echo 'nameserver 192.0.2.254' > "$etc/resolv.conf"
    for host in 1 2 3; do
        printf '%s\n' '[Match]' "PermanentMACAddress=02:00:00:00:00:0$host" '[Network]' "Address=192.0.2.$host/24" Gateway=192.0.2.254 \
            > "$etc/systemd/network/host$host.network"
    done
    disk "$work/root" "$work/disk.img"
    # The PID namespace ends every server with the command.
    env -i PATH="$PATH" VM_ACCEL="${VM_ACCEL-}" "$top/scripts/isolate.sh" unshare --uts --pid --kill-child --mount-proc \
        "$top/tests/guides/world.sh" "$work" "$@"
}

case ${1-}:$# in
    systemd:[3-9] | arm64:2 | cluster:[3-9]) "$@" ;;
    *) sed -n '3,5s/^# //p' "$0" >&2; exit 2 ;;
esac
