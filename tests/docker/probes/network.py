"""Traffic between containers, published ports, and network options."""

import socket

from harness.engine import Engine, container_of, wait
from harness.host import ADDRESS
from harness.probe import add, probe

GROUP = "239.1.2.3"


def pair(kind: str, subnet: str, engine: Engine) -> list[tuple[str, str]]:
    """Two containers on a new network, each with its address."""
    engine.docker(f"network create -d {'bridge' if kind == 'run' else 'overlay'} --subnet {subnet}.0/24 NAME")
    if kind == "run":
        containers = [engine.docker("run -d --network NAME IMAGE") for _ in range(2)]
    else:
        engine.service("--replicas 2 --network NAME IMAGE")
        containers = [container_of(task) for task in engine.tasks("running", 2)]
    networks = [engine.get(f"/containers/{id}/json")["NetworkSettings"]["Networks"] for id in containers]
    return [(id, on[engine.name]["IPAddress"]) for id, on in zip(containers, networks, strict=True)]


def datagrams(kind: str, subnet: str, engine: Engine) -> object:
    (one, source), (other, target) = pair(kind, subnet, engine)
    result = {}
    with engine.socket_in(one, socket.SOCK_DGRAM) as sender, engine.socket_in(other, socket.SOCK_DGRAM) as receiver:
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        sender.bind((source, 0))
        receiver.bind(("", 9000))
        receiver.setsockopt(
            socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, b"".join(map(socket.inet_aton, (GROUP, target)))
        )
        receiver.settimeout(5)
        for name, to in {
            "unicast": target,
            "subnet": f"{subnet}.255",
            "all": "255.255.255.255",
            "group": GROUP,
        }.items():
            sender.sendto(name.encode(), (to, 9000))
            try:
                data, (sent_by, _) = receiver.recvfrom(100)
                result[name] = f"{data.decode()} from {sent_by.replace(source, 'the sender')}"
            except TimeoutError:
                result[name] = "lost"
    return result


def published(kind: str, port: int, engine: Engine) -> object:
    """Whether a server behind a published port sees the address of its client."""
    if kind == "run":
        container = engine.docker(f"run -d -p {port}:80 IMAGE")
    else:
        engine.service(f"-p published={port},target=80,mode=host IMAGE")
        container = container_of(engine.tasks("running")[0])
    with engine.socket_in(container, socket.SOCK_STREAM) as server:
        server.bind(("", 80))
        server.listen()

        def connects() -> bool:
            with socket.socket() as client:
                client.settimeout(5)
                return client.connect_ex((ADDRESS, port)) == 0

        wait("the port", connects)
        connection, (peer, _) = server.accept()
        connection.close()
    return {"client": peer, "ports": engine.get(f"/containers/{container}/json")["NetworkSettings"]["Ports"]}


for n, kind in enumerate(("run", "task")):
    add(f"network.{kind}_datagrams", datagrams, kind, f"192.168.{20 + n}")
    add(f"network.{kind}_published", published, kind, 8100 + n)


@probe
def mac_address(engine: Engine) -> object:
    return engine.docker("run --rm --mac-address 02:00:00:aa:00:01 IMAGE cat /sys/class/net/eth0/address")


@probe
def static_address(engine: Engine) -> object:
    engine.docker("network create -d bridge --subnet 192.168.22.0/25 --gateway 192.168.22.9 NAME")
    script = "ip route | xargs; hostname -i; cat /sys/class/net/eth0/mtu"
    return engine.docker("run --rm --network NAME --ip 192.168.22.50 IMAGE sh -ec", script).splitlines()


@probe
def internal(engine: Engine) -> object:
    engine.docker("network create -d bridge --internal NAME")
    script = "ip route | grep -c default; nslookup www.example.test >/dev/null 2>&1; echo $?"
    return engine.docker("run --rm --network NAME IMAGE sh -c", script).splitlines()


@probe
def link(engine: Engine) -> object:
    engine.docker("run -d --name NAME --expose 80 -e KEY=value IMAGE")
    script = "env | grep ^DB_ | sort; ping -c1 db >/dev/null; echo reached"
    return engine.docker("run --rm --name NAME-client --link NAME:db IMAGE sh -ec", script).splitlines()


@probe
def connect(engine: Engine) -> object:
    engine.docker("network create -d bridge --subnet 192.168.23.0/24 NAME")
    engine.docker("run -d --name NAME IMAGE")
    option = "com.docker.network.endpoint.sysctls=net.ipv4.conf.IFNAME.log_martians=1"
    engine.docker(f"network connect --alias a --ip 192.168.23.7 --driver-opt {option} NAME NAME")
    seen = engine.exec(engine.name, "ls /sys/class/net | xargs; cat /proc/sys/net/ipv4/conf/eth1/log_martians")
    endpoint = engine.get(f"/containers/{engine.name}/json")["NetworkSettings"]["Networks"][engine.name]
    engine.docker("network disconnect NAME NAME")
    return {"connected": seen, "endpoint": endpoint, "after": engine.exec(engine.name, "ls /sys/class/net")}
