"""Measures what metrics and the usage history cost.

Run it with `make bench-metrics`; docs/internals/benchmarks.md has the method.
"""

import json
import shutil
import socket
import statistics
import sys
import tarfile
import tempfile
import time
from contextlib import ExitStack
from http.client import HTTPConnection
from pathlib import Path

from proxy import print_row, run, wait_until

ROUNDS = 5
SCRAPES = 20
CONTAINERS = 100
# Four samples of the history.
IDLE_SECONDS = 60


class Node:
    """The first host of a `swarm dev` cluster. It runs a copy of the binary, so that it shares no pages with others."""

    IMAGE = "bench-idle:1"

    def __init__(self, name: str, binary: Path, work: Path, cleanup: ExitStack, *options: str, nodes: int = 1) -> None:
        (work / name).mkdir(exist_ok=True)
        self.binary = Path(shutil.copy(binary, work / name / "swarm"))
        run(
            self.binary,
            "dev",
            "up",
            "--name",
            name,
            "--nodes",
            str(nodes),
            "--data-root",
            work / name / "data",
            "--",
            *options,
        )
        cleanup.callback(run, self.binary, "dev", "down", "--name", name)
        host = json.loads(run(self.binary, "dev", "ls", "--name", name, "--format", "json").splitlines()[0])
        self.socket: str = host["Socket"]
        self.id = self.swarm("node", "inspect", "--format={{.ID}}", "self").strip()
        with self.connect() as connection:
            self.pid = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED)

    def swarm(self, *arguments: str | Path) -> str:
        return run(self.binary, "-H", f"unix://{self.socket}", *arguments)

    def import_image(self, work: Path) -> None:
        with tarfile.open(work / "busybox.tar", "w", dereference=True) as archive:
            archive.add(shutil.which("busybox") or "/bin/busybox", "busybox")
        self.swarm("image", "import", "--change", 'CMD ["/busybox", "sleep", "1d"]', work / "busybox.tar", self.IMAGE)

    def connect(self) -> socket.socket:
        connection = socket.socket(socket.AF_UNIX)
        connection.connect(self.socket)
        return connection

    def get(self, path: str) -> bytes:
        return self.request("GET", path)

    def request(self, method: str, path: str) -> bytes:
        client = HTTPConnection("swarm")
        with self.connect() as client.sock:
            client.request(method, path)
            response = client.getresponse()
            body = response.read()
        if response.status != 200:
            sys.exit(f"{method} {path} failed: {response.status} {body.decode()}")
        return body

    def pss_megabytes(self) -> float:
        return int(Path(f"/proc/{self.pid}/smaps_rollup").read_text().split("\nPss:")[1].split()[0]) * 1024 / 1e6

    def cpu_seconds(self) -> float:
        return time.clock_gettime((~self.pid << 3) | 2)  # The clock that clock_getcpuclockid(3) returns.

    def history(self) -> tuple[int, int, int]:
        """Its size in bytes, and how many steps it has and can have."""
        history = json.loads(self.get(f"/nodes/{self.id}/usage"))
        return history["HistoryBytes"], sum(value is not None for value in history["CPU"]), len(history["CPU"])

    def full_history_megabytes(self) -> float:
        """Every step takes the same space, so the growth by one gives the size of all."""
        size, steps, capacity = self.history()
        wait_until("the history has another step", lambda: self.history()[1] > steps)
        later_size, later_steps, _ = self.history()
        return (later_size - size) / (later_steps - steps) * capacity / 1e6


def measure_idle(node: Node, earlier: Node | None) -> list[list[str]]:
    nodes = [node, earlier] if earlier else [node]
    before = [one.cpu_seconds() for one in nodes]
    time.sleep(IDLE_SECONDS)
    cpu = [(one.cpu_seconds() - start) / IDLE_SECONDS for one, start in zip(nodes, before, strict=True)]
    pss = [one.pss_megabytes() for one in nodes]
    rows = [["Idle node, PSS", f"{pss[0]:.2f} MB"], ["Idle node, CPU", f"{cpu[0]:.2%} of a core"]]
    if earlier:
        rows[0][1] += f" (earlier binary: {pss[1]:.2f} MB; growth: {pss[0] - pss[1]:.2f} MB)"
        rows[1][1] += f" (earlier binary: {cpu[1]:.2%})"
    return rows


def start_containers(node: Node, work: Path) -> None:
    node.import_image(work)
    node.swarm("network", "create", "--driver", "overlay", "bench")
    node.swarm(
        *("service", "create", "--detach", "--name", "idle", "--no-resolve-image", "--network", "bench"),
        *("--replicas", str(CONTAINERS), "--stop-grace-period", "0s", Node.IMAGE),
    )
    wait_until("all containers run", lambda: len(json.loads(node.get("/containers/json"))) == CONTAINERS)


def scrape_milliseconds(node: Node) -> float:
    start = time.monotonic()
    body = node.get("/metrics")
    elapsed = time.monotonic() - start
    if (found := body.count(b"\ncontainer_memory_working_set_bytes{")) != CONTAINERS:
        sys.exit(f"the scrape has {found} containers instead of {CONTAINERS}")
    return elapsed * 1000


def measure_busy(node: Node) -> list[list[str]]:
    # First, because its wait lets the containers finish starting.
    history = node.full_history_megabytes()
    rounds = [statistics.mean(scrape_milliseconds(node) for _ in range(SCRAPES)) for _ in range(ROUNDS)]
    scrape = f"{statistics.median(rounds):.1f} ms ({min(rounds):.1f} to {max(rounds):.1f})"
    return [
        [f"Scrape of {CONTAINERS} containers", f"{scrape}, {len(node.get('/metrics')) / 1e6:.2f} MB"],
        [f"Full history of {CONTAINERS} containers", f"{history:.2f} MB"],
    ]


def main() -> None:
    if len(sys.argv) not in (2, 3):
        sys.exit("usage: metrics.py SWARM_BINARY [EARLIER_BINARY]")
    binaries = [Path(argument) for argument in sys.argv[1:]]
    for binary in binaries:
        if not binary.is_file():
            sys.exit(f"no binary at {binary}")
    with ExitStack() as cleanup:
        work = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="metricsbench", dir="/var/tmp"))).resolve()
        work.chmod(0o755)
        node = Node("metricsbench", binaries[0], work, cleanup)
        with ExitStack() as comparison:
            earlier = Node("metricsbase", binaries[1], work, comparison) if binaries[1:] else None
            rows = measure_idle(node, earlier)
        size, steps, capacity = node.history()
        rows.append(["Full history of an idle node", f"{size / steps * capacity / 1e6:.2f} MB"])
        start_containers(node, work)
        rows += measure_busy(node)
    print_row(["Measurement", "Result"])
    print("|---|---|")
    for row in rows:
        print_row(row)


if __name__ == "__main__":
    main()
