"""Addresses, networks and published ports. Projects run at the same time, so each has its own ports and subnets."""

import re
from http.client import HTTPConnection, HTTPException

from catalogue import project
from container import QUIET, soon
from project import Project, Seen


def responds(address: str, port: int) -> bool:
    connection = HTTPConnection(address, port, timeout=2)
    try:
        connection.request("GET", "/cgi-bin/service")
        return connection.getresponse().status == 200
    except (OSError, HTTPException):
        return False
    finally:
        connection.close()


def hosts_serving(p: Project, port: int) -> str:
    if soon(lambda: all(responds(address, port) for address in p.backend.addresses)):
        return "all"
    return "some" if any(responds(address, port) for address in p.backend.addresses) else "none"


@project
def addresses(p: Project) -> Seen:
    p.service("web")
    p.service("client")
    p.up()
    web, client = p["web"], p["client"]
    yield "interfaces", web.sh("ip -4 -o address | awk '{print $2, $4}'").splitlines()
    yield "MTU", web.sh("cat /sys/class/net/eth0/mtu")
    yield "by address", client.fetch(web.addresses()[0])
    yield "the name is the container's address", client.resolve("web") == web.addresses()
    yield "the server sees the client", re.findall(r"\d+\.[\d.]+", client.fetch("web", "client")) == client.addresses()
    yield "reverse lookup", client.sh(f"nslookup {web.addresses()[0]} | sed -n 's/.*name = //p'")
    yield "ping", client.can("ping -c1 -W3 web")


@project
def separate(p: Project) -> Seen:
    p.top["networks"] = {"front": {}, "back": {}}
    p.service("proxy", networks=["front"])
    p.service("web", networks=["front", "back"])
    p.service("db", networks=["back"])
    p.up()
    yield "neighbours", [p["proxy"].fetch("web"), p["web"].fetch("db"), p["db"].fetch("web")]
    yield "addresses", len(p["web"].addresses())
    yield "across by name", p["proxy"].reaches("db")
    yield "across by address", p["proxy"].reaches(p["db"].addresses()[0])


@project
def internal(p: Project) -> Seen:
    p.top["networks"] = {"back": {"internal": True}}
    p.service("web", networks=["default", "back"])
    p.service("db", networks=["back"], command="sleep 1000", init=True)
    p.up("web")
    yield "sibling", p["db"].fetch("web")
    yield "egress", {name: p[name].can("timeout 3 note egress") for name in p.services}
    yield "outside names", {name: len(p[name].resolve("www.example.test")) for name in p.services}


@project
def static_address(p: Project) -> Seen:
    p.top["networks"] = {"default": {"ipam": {"config": [{"subnet": "192.168.61.0/24"}]}}}
    fixed = {"ipv4_address": "192.168.61.50", "mac_address": "02:00:00:aa:00:01"}
    p.service("db", networks={"default": fixed}, restart="always")
    p.service("client")
    p.up()
    yield "address", [*p["db"].addresses(), p["db"].sh("cat /sys/class/net/eth0/address")]
    yield "gateway", p["db"].sh("ip route | awk '/default/ {print $3}'")
    yield "the name is that address", p["client"].resolve("db") == ["192.168.61.50"]
    p.crash("db")
    yield "after a crash", p["client"].fetch("192.168.61.50")
    p.change("db")
    p.up("db")
    yield "after a redeploy", p["client"].fetch("192.168.61.50")


@project
def published(p: Project) -> Seen:
    p.service("web", ports=["8101:80", "127.0.0.1:8102:80"], restart="always")
    p.up()
    yield "public", hosts_serving(p, 8101)
    yield "loopback", hosts_serving(p, 8102)
    yield "from itself through the host", p["web"].fetch(f"{p.backend.addresses[0]}:8101")
    yield "in the container list", any(port.get("PublicPort") == 8101 for port in p.listing("web")[0]["Ports"])
    p.crash("web")
    yield "after a crash", hosts_serving(p, 8101)


@project
def published_own_name(p: Project) -> Seen:
    p.service("web", ports=["8103:80"], env={"BIND": "web"})
    p.service("vpn", ports=["8105:80"], env={"BIND": "vpn"}, cap_add=["NET_ADMIN"])
    p.up()
    yield "from itself", p["web"].fetch("web")
    yield "addresses", len(p["web"].addresses())
    yield "published", hosts_serving(p, 8103)
    yield "with NET_ADMIN", hosts_serving(p, 8105)


@project
def modes(p: Project) -> Seen:
    p.service("web")
    p.service("bridge", network_mode="bridge")
    p.service("none", network_mode="none", command="sleep 1000", init=True)
    p.service("host", network_mode="host", env={"PORT": 8104})
    p.up("web", "bridge", "host")
    yield "addresses", {name: len(p[name].addresses()) for name in ("bridge", "none")}
    yield "bridge reaches the project", p["bridge"].reaches("web")
    yield "bridge's networks", list(p["bridge"].inspect()["NetworkSettings"]["Networks"])
    yield "hosts that serve", sum(responds(address, 8104) for address in p.backend.addresses)
    hosts = [node["Description"]["Hostname"] for node in p.engine.get("/nodes")]
    yield "host has its host's name", p["host"].sh("hostname") in hosts


@project
def sidecar(p: Project) -> Seen:
    p.service("web", restart="always")
    p.service("sidecar", network_mode="service:web", env={"PORT": 81}, restart="always")
    p.service("client")
    p.up()
    yield "responses", [p["sidecar"].fetch("127.0.0.1"), p["sidecar"].fetch("client"), p["client"].fetch("web:81")]
    yield "same hostname", p["web"].sh("hostname") == p["sidecar"].sh("hostname")
    yield "the sidecar crashes", p.crash("sidecar")
    p["web"].crash()
    yield "restarts with the main container", p.journal.gets("sidecar start", 2 * QUIET)
    yield "main after its crash", p["client"].fetch("web")
    yield "sidecar after that crash", p["client"].reaches("web:81")
