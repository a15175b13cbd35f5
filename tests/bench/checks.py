"""Measures the CPU time and the writes of an idle node, whose checks of its own host are its only writes.

Run it with `make bench-checks`; docs/internals/benchmarks.md has the method.
"""

import json
import os
import statistics
import sys
import tempfile
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from metrics import Node
from proxy import print_row, run, wait_until

ROUNDS = 5
CONTAINERS = 30
# A multiple of each check's interval.
ROUND_SECONDS = 60
SECTOR_BYTES = 512


class Side:
    """A node on an ext4 file system of its own, so that the device counts its writes with those of the journal."""

    def __init__(self, name: str, binary: Path, work: Path, cleanup: ExitStack) -> None:
        self.disk, image = work / name, work / f"{name}.img"
        self.disk.mkdir()
        run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", image, "4G")
        run("mount", "-o", "loop", image, self.disk)
        cleanup.callback(run, "umount", "--lazy", self.disk)
        self.node = node = Node(name, binary, self.disk, cleanup)
        node.import_image(work)
        node.swarm(
            *("service", "create", "--detach", "--name", "web", "--no-resolve-image", "--publish", "8000:80"),
            *("--replicas", str(CONTAINERS), "--stop-grace-period", "0s", Node.IMAGE, "/busybox", "httpd", "-f"),
        )
        wait_until("all containers run", lambda: len(json.loads(node.get("/containers/json"))) == CONTAINERS)

    def cpu_seconds(self) -> float:
        """Of the daemon, its shims and its helpers."""
        pids = []
        for link in Path("/proc").glob("[0-9]*/exe"):
            with suppress(OSError):  # A kernel thread, or a process that has ended.
                if link.samefile(self.node.binary):
                    pids.append(int(link.parent.name))
        if len(pids) <= CONTAINERS:
            sys.exit(f"found only {len(pids)} processes of {self.node.binary}")
        return sum(time.clock_gettime((~pid << 3) | 2) for pid in pids)

    def written_bytes(self) -> int:
        device = self.disk.stat().st_dev
        counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
        return int(counters.split()[6]) * SECTOR_BYTES


def measure(side: Side) -> tuple[float, float]:
    """The percentage of a core and the megabytes a day."""
    cpu_before, bytes_before = side.cpu_seconds(), side.written_bytes()
    time.sleep(ROUND_SECONDS)
    cpu_share = (side.cpu_seconds() - cpu_before) / ROUND_SECONDS
    bytes_per_second = (side.written_bytes() - bytes_before) / ROUND_SECONDS
    return cpu_share * 100, bytes_per_second * 86400 / 1e6


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: checks.py SWARM_BINARY")
    with ExitStack() as cleanup:
        work = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="checksbench", dir="/var/tmp"))).resolve()
        work.chmod(0o755)
        side = Side("checks", Path(sys.argv[1]), work, cleanup)
        measure(side)  # The writes of the start reach the disk.
        rounds = [measure(side) for _ in range(ROUNDS)]
    print_row(["Measurement", "Result"])
    print("|---|---|")
    for name, values in zip(["CPU, % of a core", "Writes, MB a day"], zip(*rounds, strict=True), strict=True):
        print_row([name, f"{statistics.median(values):.2f}"])


if __name__ == "__main__":
    main()
