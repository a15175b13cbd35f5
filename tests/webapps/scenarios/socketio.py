"""Socket.IO, whose handshake takes several requests that must all reach one task."""

import time

from harness.client import Client
from harness.cluster import NODES, Cluster
from harness.images import NODE_PROGRAMS
from harness.process import NODE, SCRIPTS, Process, check, check_equal, wait_for
from harness.update import rolling_update

SESSIONS = 10
MODES = {"cookie": "cookies", "address": "default", "plain": "default"}


def connect(cluster: Cluster, route: str, name: str) -> Process:
    arguments = (f"https://{route}.test", str(SESSIONS), MODES[route], *NODES)
    ca = {"NODE_EXTRA_CA_CERTS": str(cluster.route_ca())}
    return Process(
        cluster.work / f"{route}-{name}.log", NODE, SCRIPTS / "socketio-client.js", *arguments, environment=ca
    )


def upgraded(client: Process, revision: str) -> bool:
    replies = client.events("reply")
    sessions = {one["session"] for one in replies if (one["revision"], one["transport"]) == (revision, "websocket")}
    return len(sessions) == SESSIONS


def check_sessions(client: Process, revision: str) -> None:
    wait_for(f"the WebSockets of {client.log.stem}", lambda: upgraded(client, revision) or client.events("error"))
    check_equal(f"errors of {client.log.stem}", client.events("error") + client.events("disconnect"), [])
    check_equal("first transports", [event["transport"] for event in client.events("open")], ["polling"] * SESSIONS)


def check_affinity(route: str, clients: list[Client]) -> None:
    tasks = [{client.request(f"https://{route}.test/").json()["task"] for _ in NODES * 2} for client in clients]
    check(all(len(seen) == 1 for seen in tasks), f"sticky: {route} sent a client to several tasks: {tasks}")
    check_equal(f"tasks used by sticky: {route}", len(set().union(*tasks)), 2)


def test(cluster: Cluster) -> str:
    cluster.upload(NODE_PROGRAMS)
    cluster.deploy("socketio")
    ca = cluster.route_ca()
    with connect(cluster, "plain", "control") as control:
        wait_for("a session to fail on the route that is not sticky", lambda: control.events("error"))

    browsers = [Client(ca, source=cluster.add_client(f"10.240.7.{100 + index}")) for index in range(20)]
    routes = ("cookie", "address")
    clients = [cluster.cleanup.enter_context(connect(cluster, route, "before")) for route in routes]
    for route, client in zip(routes, clients, strict=True):
        check_affinity(route, browsers)
        check_sessions(client, "1")

    stops = rolling_update(cluster, "socketio")
    wait_for("all clients to reconnect", lambda: all(upgraded(client, "2") for client in clients), timeout=20)
    # A handshake fails if its task stops in the middle. The client then starts another.
    interrupted = sum(len(client.events("error")) for client in clients)
    disconnects = [client.events("disconnect") for client in clients]

    for route in routes:
        check_affinity(route, browsers)
        with connect(cluster, route, "after") as client:
            check_sessions(client, "2")
    time.sleep(2)
    check_equal("disconnects after the update", [client.events("disconnect") for client in clients], disconnects)
    return f"{2 * SESSIONS} sessions reconnected, {interrupted} handshakes were interrupted; {stops}"
