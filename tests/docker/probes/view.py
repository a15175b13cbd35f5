"""What a process sees inside a container, for `docker run` (`run.*`) and for service tasks (`task.*`)."""

from harness.engine import Engine, container_of
from harness.images import REGISTRY
from harness.probe import add, fixture

STAT = "stat -c '%n %F %a %u:%g'"
# The type and flags of the topmost mounts at or below a path. Access time flags come from the host.
MOUNTS = (
    """mounts() { awk -v p="^$1" '$5 ~ p { sub(/,(rel|no)atime/, "", $6); for (i = 7; $i != "-"; i++);"""
    """ top[$5] = $(i + 1) " " $6 } END { for (m in top) print m ": " top[m] }' /proc/self/mountinfo | sort; }; """
)
ENV = "tr '\\0' '\\n' < /proc/1/environ | sort"
CAPS = "grep ^Cap /proc/self/status"
TRY = 'try() { if "$@" >/dev/null 2>&1; then echo "$*: allowed"; else echo "$*: denied"; fi; }; '
# The first of these cgroup files that exists, so that a script works with both versions.
CGROUP = 'cgroup() { for f; do cat "/sys/fs/cgroup/$f" 2>/dev/null && return; done; }; '

# Scripts that run by `exec` in a container with default options.
DEFAULTS = {
    "root_entries": f"{STAT} / /.[a-z]* /* | sed 's/ /: /'",
    "etc_entries": f"{STAT} /etc/* | sed 's/ /: /'; echo mtab: to $(readlink /etc/mtab)",
    "dev_entries": "stat -c '%n: %F %a %u:%g %t,%T' /dev /dev/* /dev/pts/*",
    "dev_links": "for f in /dev/*; do [ ! -L $f ] || echo $f: $(readlink $f); done",
    "dev_mounts": "mounts /dev",
    "dev_sizes": "df -k /dev /dev/shm | awk 'NR > 1 { print $6 \": \" $2 }'",
    "devpts_options": "awk '$2 == \"/dev/pts\" { print $4 }' /proc/mounts",
    "proc_mounts": "mounts /proc",
    "sys_mounts": "mounts /sys",
    "etc_mounts": "mounts /etc",
    "root_mount": "mounts '/$'",
    "hosts": "cat /etc/hosts",
    "hostname": "hostname; cat /etc/hostname /proc/sys/kernel/domainname",
    "resolv_conf": "grep -v -e '^#' -e '^$' /etc/resolv.conf || echo empty",
    "environment": f"{ENV} | sed 's/=/: /'",
    "exec_environment": "env | sort | sed 's/=/: /'",
    "identity": "grep -E '^(Uid|Gid|Groups|Umask|NSpid|NSsid|NSpgid|PPid)' /proc/1/status",
    "exec_identity": "id; umask; pwd; ls /proc/self/fd",
    "capabilities": "grep -E '^(Cap|NoNewPrivs|Seccomp:)' /proc/1/status",
    "exec_capabilities": "grep -E '^(Cap|NoNewPrivs|Seccomp:)' /proc/self/status",
    # Signals 1 to 31. Those that glibc reserves depend on how the daemon was started.
    "signals": "grep -E '^Sig(Blk|Ign)' /proc/1/status | while read k v; do echo $k $((0x$v & 0x7fffffff)); done",
    "limits": "sed 1d /proc/1/limits | sed -E 's/  +/: /; s/ +/ /g'",
    "descriptors": "for f in /proc/1/fd/*; do echo $f: $(readlink $f | tr -d 0-9) $(stat -L -c '%a %u' $f); done",
    "scheduling": "cat /proc/1/oom_score_adj /proc/1/personality; cut -d ' ' -f 18,19 /proc/1/stat; nproc",
    "own_cgroup": "cut -d : -f 2- /proc/1/cgroup | sort",
    "default_limits": "cgroup pids.max pids/pids.max; cgroup memory.max memory/memory.limit_in_bytes",
    "network_sysctls": "cd /proc/sys/net; grep . ipv4/ip_unprivileged_port_start ipv4/ping_group_range "
    "ipv4/ip_local_port_range core/somaxconn ipv4/tcp_keepalive_time ipv6/conf/lo/disable_ipv6 | sed 's/:/: /'",
    "restrictions": "try mount -t tmpfs t /tmp; try unshare -U true; try hostname other; try mknod /tmp/d c 1 5;"
    "try head -c1 /tmp/d; try chroot / true; try sysctl -w kernel.shmmni=100; try ip link set lo mtu 2000;"
    "try sysctl -w net.core.somaxconn=9; try renice -n -1 1; try touch /etc/hosts; try ping -c1 127.0.0.1",
}

# Scripts that run as the main process, with the same options for both commands...
OPTIONS = {
    "user_name": ("-u app IMAGE", "id; echo $HOME; " + CAPS),
    "user_number": ("-u 1000 IMAGE", "id; echo $HOME"),
    "user_unknown_number": ("-u 4321 IMAGE", "id; echo $HOME"),
    "user_and_group": ("-u app:audio IMAGE", "id"),
    "user_stdio": ("-u app IMAGE", "echo out > /dev/stdout; stat -L -c '%a %u:%g' /dev/stdout"),
    "stdout_after_su": ("IMAGE", "su app -c 'echo reopened > /dev/stdout' || echo denied"),
    "workdir_created": ("-u app -w /made/here IMAGE", f"pwd; {STAT} /made /made/here"),
    "workdir_symlink": ("-w /var/run/x IMAGE", "pwd -P"),
    "env_overrides": ("-e A=1 -e A=2 -e EMPTY= -e 'B=x=y z' -e HOME=/h -e PATH=/bin IMAGE", ENV),
    "own_hostname": ("--hostname web.example.test IMAGE", "hostname; cat /etc/hostname; tail -1 /etc/hosts"),
    "dns_options": (
        "--dns 192.0.2.1 --dns-search a.test --dns-search b.test --dns-option ndots:2 IMAGE",
        DEFAULTS["resolv_conf"],
    ),
    "read_only": ("--read-only IMAGE", "try touch /x; try touch /dev/shm/x; try touch /dev/x; mounts /etc"),
    "init": ("--init IMAGE", "echo $$ $PPID | sed 's/^[2-9][0-9]* /child of /'; cat /proc/1/comm"),
    "tty": ("-t IMAGE", f"tty; echo $TERM; {STAT} /dev/console /dev/pts/0; mounts /dev/console"),
    "cap_changes": ("--cap-add NET_ADMIN --cap-drop chown IMAGE", CAPS),
    "cap_drop_all": ("--cap-drop ALL --cap-add CAP_KILL IMAGE", CAPS),
    "ulimits": ("--ulimit nofile=100:200 --ulimit core=0 IMAGE", "ulimit -Sn; ulimit -Hn; ulimit -Hc"),
    "sysctls": (
        "--sysctl net.core.somaxconn=77 --sysctl kernel.shmmni=88 IMAGE",
        "sysctl net.core.somaxconn kernel.shmmni",
    ),
    "oom_score": ("--oom-score-adj 300 IMAGE", "cat /proc/self/oom_score_adj"),
    "volume_copy_up": ("--mount src=NAME,dst=/seed IMAGE", f"{STAT} /seed /seed/*; mounts /seed"),
    "volume_nocopy": ("--mount src=NAME,dst=/seed,volume-nocopy IMAGE", f"{STAT} /seed; ls /seed"),
    "volume_new_target": ("--mount dst=/a/b,readonly,src=NAME IMAGE", f"{STAT} /a /a/b; mounts /a"),
    "tmpfs_mount": (
        "--mount type=tmpfs,dst=/t,tmpfs-size=1m,tmpfs-mode=750 --mount type=tmpfs,dst=/seed IMAGE",
        f"{STAT} /t /seed; ls /seed; mounts /t; df -k /t | awk 'END {{ print $2 }}'",
    ),
    "bind_file": ("--mount type=bind,src=SHARED/file,dst=/n/file,ro IMAGE", f"cat /n/file; {STAT} /n; mounts /n"),
    "nested_mounts": (
        "--mount type=bind,src=SHARED,dst=/m/inner --mount type=tmpfs,dst=/m IMAGE",
        "cat /m/inner/file; mounts /m",
    ),
    "mount_on_symlink": ("--mount type=tmpfs,dst=/var/run/app IMAGE", "mounts /run/app"),
    "mount_on_dangling_symlink": (
        "--mount type=bind,src=SHARED,dst=/dangling --mount src=NAME,dst=/relative IMAGE",
        "cat /dangling/file; mounts /missing; mounts /var",
    ),
    "bind_over_hosts": ("--mount type=bind,src=SHARED/file,dst=/etc/hosts,ro IMAGE", "cat /etc/hosts"),
    "image_settings": (f"-e FROM=flag {REGISTRY}/configured:1", f"id; pwd; {STAT} . /seed; {ENV}; mounts /seed"),
    "image_layers": (f"{REGISTRY}/layered:1", "find /a /b /c /implied | sort | xargs stat -c '%n: %F %a %u:%g'"),
    "image_file_times": (f"{REGISTRY}/layered:1", "stat -c '%n: %Y' /a /b/new /dangling; stat -c 'links: %h' /b/hard"),
    "image_root_mode": (f"-u 4321 {REGISTRY}/closed-root:1", f"{STAT} /"),
    "image_etc_symlink": (f"{REGISTRY}/odd-etc:1", f"{STAT} /etc/resolv.conf /etc/mtab; mounts /etc; mounts /run"),
}

MEMORY = "cgroup memory.max memory/memory.limit_in_bytes; cgroup memory.swap.max memory/memory.memsw.limit_in_bytes"
RESOURCES = f"{MEMORY}; cgroup cpu.max cpu/cpu.cfs_quota_us; cgroup pids.max pids/pids.max"
# ...and with options that only one of them has.
RUN_OPTIONS = {
    "groups": ("-u app --group-add audio --group-add 77 IMAGE", "id"),
    "extra_hosts": ("--add-host a:198.51.100.1 --add-host b=2001:db8::1 IMAGE", "cat /etc/hosts"),
    "resources": ("-m 64m --cpus 0.5 --pids-limit 50 IMAGE", RESOURCES),
    "cpu_shares": ("--cpu-shares 512 --cpuset-cpus 0 IMAGE", "cgroup cpu.weight cpu/cpu.shares; nproc"),
    "shm_size": ("--shm-size 8m IMAGE", "df -k /dev/shm | awk 'END { print $2 }'"),
    "tmpfs_flag": ("--tmpfs /t --tmpfs /u:exec,mode=700,uid=5 IMAGE", f"{STAT} /t /u; mounts '/[tu]'"),
    "domainname": ("--hostname a --domainname b.test IMAGE", "cat /proc/sys/kernel/domainname; tail -1 /etc/hosts"),
    "device": ("--device /dev/zero:/dev/other:r IMAGE", "stat -c '%F %a %t,%T' /dev/other"),
    "no_new_privileges": ("--security-opt no-new-privileges IMAGE", "grep NoNewPrivs /proc/self/status"),
    "unconfined": (
        "--security-opt seccomp=unconfined --security-opt systempaths=unconfined IMAGE",
        "grep Seccomp: /proc/self/status; mounts /proc",
    ),
    "privileged": ("--privileged IMAGE", f"{CAPS}; mounts /proc; mounts '/sys$'; try mount -t tmpfs t /tmp"),
    "host_cgroup_namespace": ("--cgroupns host IMAGE", "grep -E '^0::|:pids:' /proc/self/cgroup | head -1"),
    "private_cgroup_namespace": ("--cgroupns private IMAGE", "cut -d : -f 3 /proc/self/cgroup | sort -u"),
    "cgroup_parent": (
        "--cgroupns host --cgroup-parent /CGROUP/custom IMAGE",
        "grep -E '^0::|:pids:' /proc/self/cgroup | head -1",
    ),
    "ipc_none": ("--ipc none IMAGE", "mounts /dev"),
    "uts_host": ("--uts host IMAGE", "hostname; cat /etc/hostname"),
    "bind_creates_source": ("-v SHARED-new/a:/b IMAGE", f"{STAT} /b"),
    "bind_propagation": (
        "-v SHARED:/slave:rslave -v SHARED:/private IMAGE",
        "grep -E ' /(slave|private) ' /proc/self/mountinfo | cut -d ' ' -f 5,7 | tr -d 0-9 | sort",
    ),
    "network_none": ("--network none IMAGE", f"ls /sys/class/net; {DEFAULTS['resolv_conf']}"),
    "network_none_hosts": ("--network none IMAGE", "grep -c . /etc/hosts; grep -c $(hostname) /etc/hosts || true"),
    "network_host": ("--network host IMAGE", f"hostname; cat /etc/hosts; {DEFAULTS['resolv_conf']}"),
}
TASK_OPTIONS = {
    "groups": ("-u app --group audio --group 77 IMAGE", "id"),
    "extra_hosts": ("--host a:198.51.100.1 --host b:2001:db8::1 IMAGE", "cat /etc/hosts"),
    "resources": ("--limit-memory 64m --limit-cpu 0.5 --limit-pids 50 IMAGE", RESOURCES),
    "templates": (
        "--hostname 'h{{.Task.Slot}}' -e 'T={{.Service.Name}} {{.Task.Name}} {{.Node.Hostname}} {{.Node.ID}}' IMAGE",
        "hostname; echo $T",
    ),
    "secrets": (
        "--secret given --secret src=other,target=/etc/key,uid=1000,gid=50,mode=0400 IMAGE",
        f"cat /run/secrets/given; {STAT} /run/secrets /run/secrets/* /etc/key; mounts /run; mounts /etc/key",
    ),
    "configs": (
        "--config given --config src=templated,target=/deep/er/conf,mode=0440 IMAGE",
        f"cat /given /deep/er/conf; {STAT} /given /deep /deep/er/conf; mounts /given",
    ),
    "network_host": ("--network host IMAGE", "hostname; cat /etc/hosts; cat /sys/class/net/unplugged/mtu"),
}
PRELUDE = MOUNTS + TRY + CGROUP


def table(lines: list[str]) -> object:
    """Turns "KEY: VALUE" lines into an object, so that a difference is reported under its key."""
    pairs = [line.replace(":\t", ": ").partition(": ") for line in lines]
    result = {key: value.strip() for key, separator, value in pairs if separator}
    return result if len(result) == len(lines) else lines


@fixture
def plain_container(engine: Engine) -> str:
    return engine.docker("run -d IMAGE")


@fixture
def plain_task(engine: Engine) -> str:
    engine.service("IMAGE")
    return container_of(engine.tasks("running")[0])


@fixture
def secrets_and_configs(engine: Engine) -> None:
    engine.docker("secret create given -", stdin="sesame\n")
    engine.docker("secret create other -", stdin="key\n")
    engine.docker("config create given -", stdin="setting\n")
    engine.docker("config create --template-driver golang templated -", stdin="slot {{.Task.Slot}}\n")


def by_exec(kind: str, script: str, engine: Engine) -> object:
    container = plain_container(engine) if kind == "run" else plain_task(engine)
    return table(engine.exec(container, PRELUDE + script))


def as_main(kind: str, options: str, script: str, engine: Engine) -> object:
    options = options.replace("SHARED", str(engine.directory / "shared")).replace("CGROUP", engine.cgroup)
    command = ["sh", "-ec", f"exec 2>&1; {PRELUDE}{script}"]
    if kind == "run":
        return table(engine.docker(f"run --rm {options}", *command).splitlines())
    secrets_and_configs(engine)
    engine.service(f"--restart-condition none {options}", *command)
    return table(engine.docker(f"logs {container_of(engine.tasks('complete')[0])}").splitlines())


for kind, own in (("run", RUN_OPTIONS), ("task", TASK_OPTIONS)):
    for name, script in DEFAULTS.items():
        add(f"{kind}.{name}", by_exec, kind, script)
    for name, (options, script) in (OPTIONS | own).items():
        add(f"{kind}.{name}", as_main, kind, options, script)
