"""The intended differences from Docker. Each names its row in docs/from-docker-swarm.md and pins our value."""

from harness.compare import ABSENT, Expected


def both(names: str) -> str:
    return " ".join(f"{kind}.{name}" for name in names.split() for kind in ("run", "task"))


def both_dns(names: str) -> str:
    return " ".join(f"dns.{kind}_{name}" for name in names.split() for kind in ("run", "task"))


ROUTES = (
    "default via 192.168.22.9 dev eth0 src 192.168.22.50 onlink"
    " 192.168.22.0/25 via 192.168.22.9 dev eth0 src 192.168.22.50 onlink"
    " 192.168.22.0/25 dev eth0 scope link src 192.168.22.50 metric 9000 192.168.22.9 dev eth0 scope link"
)
EXTENSIONS = {
    "DataPathCipher": "chacha20-poly1305",
    "Placement": "spread",
    "Preemption": False,
    "RebalanceMovesPerMinute": 0,
    "SpecHistoryLimit": 10,
}
RESTART_POLICY = {"Condition": "any", "Delay": 5 * 10**9, "MaxAttempts": 0, "Window": 0}

# By row: (probes, path, our value).
BY_ROW: dict[str, list[tuple[str, str, object]]] = {
    "Node failure": [("objects.cluster", "/Dispatcher/HeartbeatPeriod", 10**9)],
    "Secrets and configs": [("objects.secret objects.config", "/ContentVersion", 1)],
    "`${A:+x}`, `${A:-${B}}`": [
        ("stack.alternatives", "/status", 0),
        ("stack.alternatives", "/hostname", ["abd"]),
        ("stack.nested", "/hostname/0", "as"),
    ],
    "DNS TTL": [
        (both_dns("name short_id hostname"), "/answers/0", "A 0 <own address>"),
        ("dns.run_alias dns.run_upper_case dns.run_qualified dns.task_all_tasks", "/answers/0", "A 0 <own address>"),
        ("dns.task_alias dns.task_upper_case dns.task_qualified", "/answers/0", "A 30 <virtual IP>"),
        ("dns.run_reverse", "/answers/0", "PTR 0 dns-run.net_run."),
        ("dns.task_reverse", "/answers/0", "PTR 0 dns-task.1.<id25>.net_task."),
    ],
    "TXT or SRV query for a container's name": [(both_dns("type_txt type_srv"), "/code", "NOERROR")],
    "SERVFAIL from an upstream server": [(both_dns("upstream_servfail"), "/flags", "rd ra")],
    "Resolver on the default bridge": [
        (both("resolv_conf dns_options"), "/0", "nameserver 127.0.0.11"),
        (both("resolv_conf"), "/2", "options timeout:3 ndots:0"),
    ],
    "Hostname with `--network none`": [("run.network_none_hosts", "/0", "7"), ("run.network_none_hosts", "/1", "1")],
    "`/etc/hostname` with `--uts host`": [("run.uts_host", "/1", "probe-host")],
    "Route to the container's subnet": [("network.static_address", "/0", ROUTES)],
    "MTU of a bridge network": [("network.static_address", "/2", "1420")],
    "Reopening `/dev/stdout` after dropping root": [
        (both("stdout_after_su"), "", ["reopened"]),
        (both("descriptors"), "//proc/1/fd/1", "pipe:[] 666 0"),
        (both("descriptors"), "//proc/1/fd/2", "pipe:[] 666 0"),
        (both("user_stdio"), "/1", "666 1000:0"),
        (both("tty"), "/2", "/dev/console character special file 622 0:5"),
        (both("tty"), "/3", "/dev/pts/0 character special file 622 0:5"),
    ],
    "PID 1 with `--init`": [(both("init"), "/1", "init")],
    "The tmpfs at `/sys/fs/cgroup` (cgroup v1)": [
        (both("sys_mounts"), "//sys/fs/cgroup", "tmpfs ro,nosuid,nodev,noexec")
    ],
    "Unpausing a container that is not paused": [("errors.wrong_state", "/5", "unpause 409")],
    "IDs of bridge networks and endpoints": [
        ("objects.network", "/Id", "<id25>"),
        ("network.connect", "/endpoint/NetworkID", "<id25>"),
        ("network.connect", "/endpoint/EndpointID", "<id57>"),
    ],
    "Published ports in `inspect`": [
        ("network.run_published", "/ports/80/tcp", [{"HostIp": "0.0.0.0", "HostPort": "8100"}]),
        ("network.task_published", "/ports/80/tcp", [{"HostIp": "0.0.0.0", "HostPort": "8101"}]),
    ],
    "`HostConfig.Runtime`": [("objects.container", "/HostConfig/Runtime", "swarm")],
    "Default `MaskedPaths` and `ReadonlyPaths`": [
        ("objects.container", "/HostConfig/MaskedPaths", ABSENT),
        ("objects.container", "/HostConfig/ReadonlyPaths", ABSENT),
    ],
    "Image size": [("objects.image_list", "/Size", 141)],
    "Defaults in responses": [
        ("objects.container", "/HostConfig/Init", False),
        ("objects.image", "/Config/Shell", []),
        ("objects.overlay_network", "/IPAM/Options", {}),
        ("objects.service", "/Endpoint/Spec/Mode", "vip"),
        ("objects.service", "/Spec/TaskTemplate/RestartPolicy", RESTART_POLICY),
        ("objects.service_options", "/RollbackConfig/Delay", 0),
        ("objects.service_options", "/UpdateConfig/Delay", 0),
        ("objects.service_options", "/TaskTemplate/RestartPolicy/Window", 0),
        ("objects.job", "/RestartPolicy/Window", 0),
    ],
    "Empty `DNSConfig`, an image's `OnBuild`, `Containers` in the network list": [
        ("objects.service", "/Spec/TaskTemplate/ContainerSpec/DNSConfig", ABSENT),
        ("objects.service_options", "/TaskTemplate/ContainerSpec/DNSConfig", ABSENT),
        ("objects.image", "/Config/OnBuild", ABSENT),
        ("objects.overlay_network", "/Containers", ABSENT),
    ],
    "Extra fields": [
        ("objects.cluster", "/Swarm", EXTENSIONS),
        ("objects.task", "/Status/Cause", "exited"),
        ("objects.service_options", "/TaskTemplate/ContainerSpec/HealthCheck", {"Test": ["CMD-SHELL", "true"]}),
    ],
}

EXPECTED = [Expected(row, *entry) for row, entries in BY_ROW.items() for entry in entries]
