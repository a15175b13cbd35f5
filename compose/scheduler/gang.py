"""An external scheduler that places the waiting tasks of each service together, or not at all.

    swarm service create --detach --name job --replicas 4 --reserve-memory 1g --scheduler gang IMAGE
    python3 compose/scheduler/gang.py /var/run/swarm.sock 4

Its arguments are a manager's socket and the size of a group. It is meant for jobs: a single replacement, as in a
rolling update, never fills a group.
"""

import http.client
import json
import socket
import sys
import time
from typing import Any

ROUTE = "/schedulers/gang"
Object = dict[str, Any]


def call(manager: str, method: str, path: str, body: Object | None = None) -> Any:
    connection = http.client.HTTPConnection("manager")
    with socket.socket(socket.AF_UNIX) as connection.sock:
        connection.sock.connect(manager)
        connection.request(method, path, json.dumps(body) if body else None, {"Content-Type": "application/json"})
        response = connection.getresponse()
        answer = json.loads(response.read() or "null")
    if response.status != http.HTTPStatus.OK:
        raise ConnectionError(answer["message"])
    return answer


def place(tasks: list[Object], nodes: list[Object]) -> list[Object]:
    """Gives each task the node with the most free memory. Empty if one does not fit."""
    free = {node["ID"]: node["Free"]["MemoryBytes"] for node in nodes}
    bindings = []
    for task in tasks:
        node = max(free, key=free.__getitem__, default=None)
        if node is None or free[node] < task["Reservations"]["MemoryBytes"]:
            return []
        free[node] -= task["Reservations"]["MemoryBytes"]
        bindings.append({"Task": task["ID"], "Node": node})
    return bindings


def schedule(manager: str, size: int) -> None:
    state = call(manager, "GET", ROUTE)
    for service in {task["Service"] for task in state["Tasks"]}:
        group = [task for task in state["Tasks"] if task["Service"] == service][:size]
        if len(group) == size and (bindings := place(group, state["Nodes"])):
            call(manager, "POST", f"{ROUTE}/bindings", {"Bindings": bindings})
            print(f"placed {size} tasks of {service}", flush=True)
            return


if __name__ == "__main__":
    while True:
        try:
            schedule(sys.argv[1], int(sys.argv[2]))
        except OSError as error:
            # A refusal or an election. The next round starts from what is so then.
            print(error, file=sys.stderr, flush=True)
        time.sleep(1)
