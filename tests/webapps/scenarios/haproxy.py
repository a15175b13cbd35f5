"""An application that forces HTTPS, behind HAProxy: with TLS termination, and in TCP mode with the PROXY protocol."""

import csv
from functools import partial

from harness.client import Client, Load
from harness.cluster import NODES, OUTSIDE, Cluster
from harness.images import NODE_PROGRAMS
from harness.process import check, check_equal, wait_for
from harness.update import rolling_update

BALANCER = "192.0.2.1"
CLIENT = "192.0.2.7"
FORGED = {"X-Forwarded-For": "203.0.113.9", "X-Forwarded-Proto": "https"}
STATS = f"http://{OUTSIDE}:8404/;csv"


def servers(options: str) -> str:
    return "\n    ".join(f"server {node} {node}{options} check inter 500ms" for node in NODES)


CONFIG = f"""
global
    maxconn 100
defaults
    retries 0
    timeout connect 5s
    timeout client 30s
    timeout server 30s
    option httpchk GET /proxy-health
    http-check expect status 200
listen terminate
    mode http
    bind {BALANCER}:8443 ssl crt balancer.pem
    option forwardfor
    http-request set-header X-Forwarded-Proto https
    {servers(":80")}
listen tcp-https
    bind {BALANCER}:443
    {servers(":443 send-proxy-v2 port 80 check-send-proxy")}
listen tcp-http
    bind {BALANCER}:80
    {servers(":80 send-proxy-v2")}
frontend stats
    mode http
    bind {OUTSIDE}:8404
    stats uri /
"""


def health(column: str) -> list[str]:
    rows = csv.DictReader(Client().request(STATS).text.splitlines())
    return [row[column] for row in rows if row["svname"] in NODES]


def check_client(client: Client, url: str) -> None:
    reply = client.request(url, FORGED).json()
    check_equal(f"{url}: client address", (reply["client"], reply["headers"]["x-real-ip"]), (client.source,) * 2)


def test(cluster: Cluster) -> str:
    cluster.upload(NODE_PROGRAMS)
    cluster.swarm("update", "--proxy-health-path", "/proxy-health")
    cluster.deploy("haproxy")
    ca = cluster.route_ca()
    certificate, _ = cluster.self_signed("balancer", "DNS:shop.test,DNS:plain.test")
    for address in (BALANCER, CLIENT):
        cluster.add_client(address)
    haproxy = cluster.start("haproxy", "haproxy", "-db", "-f", cluster.write("haproxy.cfg", CONFIG))
    wait_for("HAProxy", lambda: haproxy.output() is not None and Client().accepts(STATS))
    terminated, passed = Client(certificate, [BALANCER], CLIENT), Client(ca, [BALANCER], CLIENT)

    # Until the balancer is trusted, the proxy or the application redirects HTTPS to itself.
    terminated.request("https://shop.test:8443/").expect(308)
    terminated.request("https://plain.test:8443/").expect(301)
    cluster.swarm("update", "--trusted-proxies", f"{OUTSIDE}/32")
    wait_for(
        "the health checks to pass", lambda: set(health("status")) == {"UP"} and set(health("check_code")) == {"200"}
    )
    failed_checks = health("chkfail")

    # Neither a client of the TCP balancer nor one that bypasses it is trusted.
    direct = Client(ca, source=cluster.add_client("10.240.7.100"))
    for client in (passed, direct):
        for _ in NODES:
            client.request("http://shop.test/", FORGED).expect(308)
            client.request("http://plain.test/", FORGED).expect(301)
            reply = client.request("https://shop.test/", FORGED).json()
            check_equal("X-Forwarded-For", reply["headers"]["x-forwarded-for"], client.source)
    with direct.connect("http://plain.test/") as stream:
        stream.sendall(f"PROXY TCP4 {CLIENT} {BALANCER} 1 80\r\nGET / HTTP/1.1\r\nHost: plain.test\r\n\r\n".encode())
        response = stream.recv(100)
    check(response.startswith(b"HTTP/1.1 400"), f"response to an untrusted PROXY header: {response!r}")

    with Load(
        partial(check_client, terminated, "https://shop.test:8443/"),
        partial(check_client, terminated, "https://plain.test:8443/"),
        partial(check_client, passed, "https://shop.test/"),
    ) as load:
        stops = rolling_update(cluster, "haproxy")
    check_equal("revision", passed.follow(passed.request("http://shop.test/")).json()["revision"], "2")
    check_equal("failed health checks", health("chkfail"), failed_checks)
    return f"0 of {load.calls} requests failed; {stops}"
