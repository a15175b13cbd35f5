"""Measures what a node's checks of its own host cost, beside a binary that has none.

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


def measure(sides: list[Side]) -> list[tuple[float, float]]:
    """For each side, the percentage of a core and the megabytes a day."""
    before = [(side.cpu_seconds(), side.written_bytes()) for side in sides]
    time.sleep(ROUND_SECONDS)
    return [
        ((side.cpu_seconds() - cpu) * 100 / ROUND_SECONDS, (side.written_bytes() - size) * 86400 / ROUND_SECONDS / 1e6)
        for side, (cpu, size) in zip(sides, before, strict=True)
    ]


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit("usage: checks.py SWARM_BINARY EARLIER_BINARY")
    with ExitStack() as cleanup:
        work = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="checksbench", dir="/var/tmp"))).resolve()
        work.chmod(0o755)
        sides = [Side(f"checks{at}", Path(binary), work, cleanup) for at, binary in enumerate(sys.argv[1:])]
        measure(sides)  # The writes of the start reach the disk.
        rounds = [measure(sides) for _ in range(ROUNDS)]
    print_row(["Measurement", "With checks", "Without", "Difference"])
    print("|---|---|---|---|")
    for at, name in enumerate(["CPU, % of a core", "Writes, MB a day"]):
        columns = zip(*((new[at], old[at], new[at] - old[at]) for new, old in rounds), strict=True)
        print_row([name, *(f"{statistics.median(column):.2f}" for column in columns)])


if __name__ == "__main__":
    main()
