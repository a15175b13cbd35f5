"""Measures what a mistyped replica count costs the other users of a cluster.

Run it with `make bench-neighbours`; docs/internals/benchmarks.md has the method.
"""

import json
import statistics
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from metrics import Node
from proxy import print_row, wait_until

ROUNDS = 5
# Time for the large service to fill the node's queue.
HEAD_START_SECONDS = 3
CREATE = ("service", "create", "--no-resolve-image", "--stop-grace-period", "0s")


def update_seconds(node: Node) -> float:
    start = time.monotonic()
    node.swarm("service", "update", "--force", "--quiet", "other")
    return time.monotonic() - start


def measure_updates(node: Node) -> list[tuple[float, float]]:
    node.swarm(*CREATE, "--name", "other", "--replicas", "3", "--update-monitor", "1ms", Node.IMAGE)
    rounds = []
    for _ in range(ROUNDS):
        alone = update_seconds(node)
        node.swarm(*CREATE, "--name", "typo", "--detach", "--replicas", "100000", Node.IMAGE)
        time.sleep(HEAD_START_SECONDS)
        rounds.append((alone, update_seconds(node)))
        node.swarm("service", "rm", "typo")
        wait_until("its tasks are gone", lambda: len(json.loads(node.get("/tasks"))) < 100)
        wait_until("its containers are gone", lambda: b"typo" not in node.get("/containers/json?all=1"))
    return rounds


def dry_run_cpu_seconds(node: Node, replicas: int) -> float:
    before = node.cpu_seconds()
    plan = node.swarm(*CREATE, "--dry-run", "--name", "typo", "--replicas", str(replicas), Node.IMAGE)
    if f"{replicas} of {replicas} tasks" not in plan:
        sys.exit(f"the dry run is incomplete:\n{plan[-500:]}")
    return node.cpu_seconds() - before


def report(name: str, rounds: list[tuple[float, float]]) -> None:
    ratios = sorted(large / small for small, large in rounds)
    times = [f"{statistics.median(column):.2f} s" for column in zip(*rounds, strict=True)]
    print_row([name, *times, f"{statistics.median(ratios):.1f} ({ratios[0]:.1f} to {ratios[-1]:.1f})"])


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: neighbours.py SWARM_BINARY")
    print_row(["Measurement", "First", "Second", "Ratio"])
    print("|---|---|---|---|")
    with tempfile.TemporaryDirectory(prefix="neighbours", dir="/var/tmp") as directory:
        binary, work = Path(sys.argv[1]), Path(directory).resolve()
        work.chmod(0o755)
        with ExitStack() as cleanup:
            node = Node("updates", binary, work, cleanup)
            node.import_image(work)
            report("Update, alone and beside 100,000 replicas", measure_updates(node))
        with ExitStack() as cleanup:
            node = Node("dryruns", binary, work, cleanup, "--max-tasks", "100000")
            node.import_image(work)
            rounds = [(dry_run_cpu_seconds(node, 1000), dry_run_cpu_seconds(node, 10_000)) for _ in range(ROUNDS)]
            report("Daemon CPU for a dry run of 1,000 and of 10,000 replicas", rounds)


if __name__ == "__main__":
    main()
