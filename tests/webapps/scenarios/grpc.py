"""gRPC to an h2c route: unary calls, and busy and silent streams that only the server's shutdown ends."""

from harness.cluster import NODES, Cluster
from harness.images import NODE_PROGRAMS
from harness.process import NODE, SCRIPTS, check_equal, wait_for
from harness.update import rolling_update

STREAMS = 4 * len(NODES)


def test(cluster: Cluster) -> str:
    cluster.upload(NODE_PROGRAMS)
    cluster.deploy("grpc")
    client = cluster.start("client", NODE, SCRIPTS / "grpc-client.js", "rpc.test", cluster.route_ca(), *NODES)

    def served(kind: str, revision: str, key: str) -> int:
        check_equal("failed calls", client.events("error"), [])
        return len({event[key] for event in client.events(kind) if event["revision"] == revision})

    wait_for("all streams to open", lambda: served("open", "1", "stream") == STREAMS)
    wait_for("replies from both tasks", lambda: served("reply", "1", "task") == 2)
    check_equal("tasks with streams", served("open", "1", "task"), 2)
    check_equal("streams that ended before the update", client.events("end"), [])
    stops = rolling_update(cluster, "grpc")
    wait_for("all streams to move", lambda: served("open", "2", "stream") == STREAMS, timeout=5)
    wait_for("replies from both new tasks", lambda: served("reply", "2", "task") == 2, timeout=5)
    return (
        f"0 of {len(client.events('reply'))} calls failed, {len(client.events('end'))} streams ended with OK; {stops}"
    )
