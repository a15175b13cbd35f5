"""Interfaces and the embedded resolver, for a container on a bridge (`run`) and a task on an overlay (`task`)."""

import socket

from harness import dns
from harness.engine import Engine, container_of
from harness.probe import add, fixture

SUBNETS = {"run": 10, "task": 11}
LONG_NAME = ".".join(["n" * 60] * 4)
# SELF is the container's name, ID its short ID and REVERSE its address in in-addr.arpa.
QUESTIONS = {
    "name": "SELF A",
    "short_id": "ID A",
    "hostname": "own-host A",
    "alias": "other A",
    "upper_case": "OTHER A",
    "qualified": "other.NETWORK A",
    "all_tasks": "tasks.dns-task A",
    "reverse": "REVERSE PTR",
    **{f"type_{kind.lower()}": f"other {kind}" for kind in ("AAAA", "MX", "TXT", "SRV")},
    "unknown": "nobody A",
    **{f"upstream_{kind.lower()}": f"www.example.test {kind}" for kind in ("A", "AAAA", "MX", "TXT")},
    "upstream_servfail": "servfail.example.test A",
    "upstream_truncated": "many.example.test A",
}


@fixture
def dns_run(engine: Engine) -> str:
    engine.docker("network create -d bridge --subnet 192.168.10.0/24 net_run")
    return engine.docker("run -d --name NAME --hostname own-host --network name=net_run,alias=other IMAGE")


@fixture
def dns_task(engine: Engine) -> str:
    engine.docker("network create -d overlay --subnet 192.168.11.0/24 net_task")
    engine.service("--hostname own-host --network name=net_task,alias=other IMAGE")
    return container_of(engine.tasks("running")[0])


def ask(kind: str, question: str, engine: Engine) -> object:
    container = dns_run(engine) if kind == "run" else dns_task(engine)
    shown = engine.get(f"/containers/{container}/json")
    address = shown["NetworkSettings"]["Networks"][f"net_{kind}"]["IPAddress"]
    known = {address: "<own address>"}
    if kind == "task":
        known[engine.get("/services/dns-task")["Endpoint"]["VirtualIPs"][0]["Addr"].split("/")[0]] = "<virtual IP>"
    reverse = ".".join(reversed(address.split("."))) + ".in-addr.arpa"
    words = {"ID": container[:12], "SELF": shown["Name"][1:], "NETWORK": f"net_{kind}", "REVERSE": reverse}
    name, record = question.split()
    for word, value in words.items():
        name = name.replace(word, value)
    with engine.socket_in(container, socket.SOCK_DGRAM) as client:
        client.sendto(dns.query(name, record), ("127.0.0.11", 53))
        reply = dns.parse(client.recv(65535))
    answers = [" ".join(known.get(word, word) for word in answer.split()) for answer in reply.answers]
    return {"code": reply.code, "flags": reply.flags, "answers": sorted(answers)}


def interface(kind: str, engine: Engine) -> object:
    container = dns_run(engine) if kind == "run" else dns_task(engine)
    subnet = f"192.168.{SUBNETS[kind]}"
    prefix = f"ip -o -4 addr | grep -oE '/[0-9]+ brd {subnet}.255' || echo none"
    return engine.exec(container, f"{prefix}; ip route | grep -c '^{subnet}.0/24 dev' || true")


for kind in SUBNETS:
    add(f"dns.{kind}_interface", interface, kind)
    for name, question in QUESTIONS.items():
        add(f"dns.{kind}_{name}", ask, kind, question)


@fixture
def dns_many(engine: Engine) -> str:
    """A container whose alias has more addresses than fit into 512 bytes, given the length of the name."""
    engine.docker("network create -d bridge NAME")
    return [engine.docker(f"run -d --network name=NAME,alias={LONG_NAME} IMAGE") for _ in range(17)][0]


def large_reply(transport: str, engine: Engine) -> object:
    kind = socket.SOCK_STREAM if transport == "tcp" else socket.SOCK_DGRAM
    request = dns.query(LONG_NAME, "A", 4096 if transport == "edns" else 0)
    with engine.socket_in(dns_many(engine), kind) as client:
        client.connect(("127.0.0.11", 53))
        if transport == "tcp":
            dns.send_framed(client, request)
            reply = dns.parse(dns.receive_framed(client))
        else:
            client.send(request)
            reply = dns.parse(client.recv(65535))
    return {"flags": reply.flags, "answers": len(reply.answers)}


for transport in ("udp", "edns", "tcp"):
    add(f"dns.large_reply_{transport}", large_reply, transport)
