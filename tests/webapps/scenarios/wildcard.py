"""A wildcard certificate by DNS-01: lego, Knot with TSIG, and pebble as the CA."""

import base64
import json
import secrets
import ssl
from pathlib import Path

from harness.client import Client, Load
from harness.cluster import NODES, OUTSIDE, Cluster
from harness.images import LEGO, NODE_PROGRAMS
from harness.process import Process, check, check_equal, wait_for
from harness.update import rolling_update

URL = "https://books.shop.test/"
DIRECTORY = f"https://{OUTSIDE}:14000/dir"
ZONE = f"""
@ 1 SOA ns hostmaster 1 60 60 600 1
@ 1 NS ns
ns 1 A {OUTSIDE}
"""
KNOT = """
server:
  listen: {address}@53
  rundir: {work}
log:
  - target: stderr
    any: info
database:
  storage: {work}
key:
  - id: acme
    algorithm: hmac-sha256
    secret: {key}
acl:
  - id: acme
    key: acme
    action: update
zone:
  - domain: shop.test
    file: {work}/zone
    acl: acme
"""


def start_knot(cluster: Cluster, key: str) -> None:
    cluster.write("zone", ZONE)
    config = cluster.write("knot.conf", KNOT.format(address=OUTSIDE, work=cluster.work, key=key))
    knot = cluster.start("knot", "knotd", "--config", config)
    wait_for("Knot", lambda: "server started" in knot.output())


def start_pebble(cluster: Cluster) -> tuple[Process, Path]:
    """Makes it the cluster's CA. Also returns the root of the certificates that it issues."""
    certificate, key = cluster.self_signed("pebble", f"IP:{OUTSIDE}")
    addresses = {"listenAddress": f"{OUTSIDE}:14000", "managementListenAddress": f"{OUTSIDE}:15000"}
    settings = {**addresses, "certificate": str(certificate), "privateKey": str(key)}
    config = cluster.write("pebble.json", json.dumps({"pebble": settings}))
    options = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"}
    pebble = cluster.start("pebble", "pebble", "-config", config, "-dnsserver", f"{OUTSIDE}:53", environment=options)
    client, root = Client(certificate), f"https://{OUTSIDE}:15000/roots/0"
    wait_for("pebble", lambda: client.accepts(root) and client.accepts(DIRECTORY))
    cluster.swarm("update", "--acme-directory", DIRECTORY, "--acme-ca", certificate)
    return pebble, cluster.write("root.pem", client.request(root).expect(200).text)


def store_key(cluster: Cluster, command: str, key: str) -> None:
    variables = {"NAMESERVER": OUTSIDE, "TSIG_ALGORITHM": "hmac-sha256.", "TSIG_KEY": "acme", "TSIG_SECRET": key}
    lines = "".join(f"RFC2136_{name}={value}\n" for name, value in variables.items())
    cluster.swarm("secret", command, "dns", cluster.write("dns.env", lines))


def inspect_containers(cluster: Cluster) -> None:
    """Adds them to the transcript, which is searched for the keys."""
    for container in cluster.api("/containers/json?all=1"):
        cluster.api(f"/containers/{container['Id']}/json")


def route_error(cluster: Cluster) -> str:
    inspect_containers(cluster)
    return cluster.routes()[0]["Error"]


def served_serials(root: Path) -> set[str]:
    """The certificate of each node, after verification."""
    serials = set()
    for node in NODES:
        with Client(root, [node]).connect(URL) as stream:
            certificate = stream.getpeercert() if isinstance(stream, ssl.SSLSocket) else None
        assert certificate
        check_equal("names", certificate["subjectAltName"], (("DNS", "*.shop.test"),))
        serials.add(str(certificate["serialNumber"]))
    return serials


def renew(cluster: Cluster, root: Path) -> None:
    old = served_serials(root)
    cluster.swarm("route", "renew", "--force", "*.shop.test")
    wait_for("a new certificate on all nodes", lambda: old.isdisjoint(served_serials(root)))
    check_equal("different certificates", len(served_serials(root)), 1)
    check_equal("the route's error", route_error(cluster), "")


def test(cluster: Cluster) -> str:
    key, wrong_key = (base64.b64encode(secrets.token_bytes(32)).decode() for _ in range(2))
    start_knot(cluster, key)
    pebble, root = start_pebble(cluster)
    cluster.upload(NODE_PROGRAMS)
    cluster.upload(LEGO, to_each_node=True)
    store_key(cluster, "create", key)
    cluster.swarm(
        *("update", "--acme-dns-provider", "rfc2136", "--acme-dns-secret", "dns"),
        *("--acme-dns-image", LEGO.name, "--acme-dns-resolver", f"{OUTSIDE}:53"),
    )
    cluster.deploy("wildcard")
    client = Client(root)
    wait_for("the certificate", lambda: route_error(cluster) or all(client.accepts(URL) for _ in NODES))
    check_equal("the route's error", route_error(cluster), "")

    with Load(lambda: client.request(URL).json(), lambda: client.request("https://toys.shop.test/").json()) as load:
        stops = rolling_update(cluster, "wildcard")
        renew(cluster, root)

        serials = served_serials(root)
        store_key(cluster, "update", wrong_key)
        cluster.swarm("route", "renew", "--force", "*.shop.test")
        error = wait_for("the error", lambda: route_error(cluster))
        check("DNS update failed" in error, f"the error does not name the cause: {error}")
        check_equal("certificates after the error", served_serials(root), serials)
        check("*.shop.test" in cluster.swarm("status", status=2), "swarm status does not report the certificate")
        for command in ("route ls", "info", "secret inspect dns", "events --since 1h --until 0s"):
            cluster.swarm(*command.split())
        for path in ("/routes", "/swarm", "/services", "/tasks"):
            cluster.api(path)

        store_key(cluster, "update", key)
        renew(cluster, root)
    check_equal("certificates issued", pebble.output().count("Issued certificate serial"), 3)
    for name, text in (("an output", "".join(cluster.transcript)), ("a daemon's log", cluster.daemon_logs())):
        check(not any(secret.rstrip("=") in text for secret in (key, wrong_key)), f"{name} contains a TSIG key")
    return f"3 certificates, 0 of {load.calls} requests failed; {stops}; with a wrong key: {error}"
