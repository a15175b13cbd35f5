"""Measures the daemon's CPU time for each read route on a usual host, and on one with ten times as much of everything.

Run it with `make bench-growth`. A cost that grows faster than its response is a fault.
"""

import json
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from metrics import Node
from proxy import print_row, wait_until

ROUNDS = 5
ROUND_SECONDS = 0.1
# Containers, images, volumes and uploaded files each.
SIZES = (20, 200)
ROUTES = """
_ping version info audit?limit=10 system/df swarm swarm/status swarm/rebalance metrics metrics/cluster metrics/targets
notifications quotas tokens image-policy nodes nodes/{node} nodes/{node}/usage nodes/{node}/metrics loss-plan usage
services services/app_web services/app_web/history services/app_web/logs?stdout=1 services/app_web/usage
stacks/app stacks/app/logs?stdout=1 stacks/app/volumes stacks/app/file routes
tasks tasks/{task} tasks/{task}/logs?stdout=1 tasks/{task}/usage networks networks/app_default secrets configs
containers/json containers/json?filters=%7B%22name%22:%5B%22app_web%22%5D%7D containers/{container}/json
containers/{container}/logs?stdout=1 containers/{container}/top containers/{container}/changes
containers/{container}/stats?stream=0&one-shot=1 containers/{container}/usage containers/{container}/archive?path=/www/0
images/json images/{image}/json images/{image}/history cluster-images
volumes volumes/app_data cluster-volumes cluster-volumes/app_data standbys backups backups/missing restores
"""
PROJECT = f"""
name: app
services:
  web: {{image: "{Node.IMAGE}", pull_policy: never, volumes: ["data:/data", "./www:/www:ro"]}}
volumes: {{data: {{}}}}
"""

Request = Callable[[], bytes | str]


def fill(node: Node, work: Path, size: int) -> dict[str, Request]:
    """Gives the host its objects, and returns the requests to measure."""
    (work / "www").mkdir()
    (work / "compose.yml").write_text(PROJECT)
    (work / "empty.tar").write_bytes(bytes(1024))
    node.import_image(work)
    for number in range(size):
        (work / "www" / str(number)).write_text(str(number))
        node.swarm("image", "import", f"--change=ENV N={number}", work / "empty.tar", f"other:{number}")
    deploy = partial(node.swarm, "deploy", "--file", work / "compose.yml")
    deploy()
    task = json.loads(node.get("/tasks"))[0]
    container = task["Status"]["ContainerStatus"]["ContainerID"][:12]
    node.swarm(
        *("service", "create", "--detach", "--name=other", "--no-resolve-image", f"--replicas={size - 1}"),
        *("--mount=source=other-{{.Task.Slot}},target=/data", "--stop-grace-period=0s", Node.IMAGE),
    )
    wait_until("all containers run", lambda: len(json.loads(node.get("/containers/json"))) == size)
    names = {"node": node.id, "task": task["ID"], "container": container, "image": Node.IMAGE}
    requests: dict[str, Request] = {route: partial(node.get, "/" + route.format(**names)) for route in ROUTES.split()}
    return {**requests, "swarm status": partial(node.swarm, "status"), "swarm deploy": deploy}


def milliseconds(node: Node, request: Request) -> float:
    count, before, end = 0, node.cpu_seconds(), time.monotonic() + ROUND_SECONDS
    while count == 0 or time.monotonic() < end:
        request()
        count += 1
    return (node.cpu_seconds() - before) * 1000 / count


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: growth.py SWARM_BINARY")
    with ExitStack() as cleanup:
        work = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="growth", dir="/var/tmp"))).resolve()
        work.chmod(0o755)
        hosts = []
        for size in SIZES:
            node = Node(f"growth{size}", Path(sys.argv[1]), work, cleanup)
            hosts.append((node, fill(node, work / f"growth{size}", size)))
        print_row(["Request", *(f"CPU at {size}" for size in SIZES), "Growth", "Growth of the response"])
        print("|---" * 5 + "|")
        for name in hosts[0][1]:
            short, long = (max(1, len(requests[name]())) for _, requests in hosts)
            rounds = [[milliseconds(node, requests[name]) for node, requests in hosts] for _ in range(ROUNDS)]
            small, large = (statistics.median(costs) for costs in zip(*rounds, strict=True))
            print_row([name, f"{small:.2f} ms", f"{large:.2f} ms", f"{large / small:.1f}", f"{long / short:.1f}"])


if __name__ == "__main__":
    main()
