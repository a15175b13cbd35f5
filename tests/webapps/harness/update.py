"""A rolling update, with assertions on how the old tasks stop."""

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness.cluster import Cluster
from harness.process import check, check_equal

# The stacks' stop_grace_period is 60 s.
MAX_STOP_SECONDS = 10


def running_tasks(cluster: Cluster) -> list[Any]:
    return [task for task in cluster.api("/tasks") if task["Status"]["State"] == "running"]


def rolling_update(cluster: Cluster, stack: str, exit_code: int = 0) -> str:
    """Deploys revision 2, and returns a summary. A stop is timed from the manager's decision to the task's exit."""
    before = running_tasks(cluster)
    check_equal("replicas per service", set(Counter(task["ServiceID"] for task in before).values()), {2})
    old = {task["ID"] for task in before}
    stopping: dict[str, float] = {}
    seconds: dict[str, float] = {}
    codes = []
    with ThreadPoolExecutor() as pool:
        deploy = pool.submit(cluster.deploy, stack, 2)
        deadline = time.monotonic() + 300
        while len(seconds) < len(old):
            check(time.monotonic() < deadline, f"old tasks still run: {old - seconds.keys()}")
            if deploy.done():
                deploy.result()
            for task in cluster.api("/tasks"):
                if task["ID"] in old - seconds.keys() and task["DesiredState"] != "running":
                    start = stopping.setdefault(task["ID"], time.monotonic())
                    if task["Status"]["State"] != "running":
                        seconds[task["ID"]] = time.monotonic() - start
                        codes.append(task["Status"]["ContainerStatus"]["ExitCode"])
            time.sleep(0.2)
        deploy.result()
    slowest = max(seconds.values())
    check(slowest < MAX_STOP_SECONDS, f"an old task took {slowest:.1f} s to stop; exit codes {codes}")
    check_equal("exit codes of the old tasks", codes, [exit_code] * len(old))
    check_equal("running tasks after the update", len(running_tasks(cluster)), len(old))
    return f"{len(old)} old tasks exited with {exit_code} within {slowest:.1f} s"
