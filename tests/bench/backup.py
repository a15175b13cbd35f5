"""Measures for how long a backup freezes a busy database of 1 GB, and how much the daemon grows meanwhile.

Run it with `make bench-backup`; docs/internals/benchmarks.md has the method.
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from metrics import Node
from proxy import TOOLS, print_row, run, wait_until

ROUNDS = 5
# pgbench's tables then have 1 GB.
SCALE = 68
TRANSACTIONS_PER_SECOND = 100
SETTLE_SECONDS = 5
IMAGES = TOOLS.parents[1] / "scripts/demo-images.sh"

STACK = """
services:
  db:
    image: postgres:17
    environment:
      {POSTGRES_USER: shop, POSTGRES_PASSWORD_FILE: /etc/hostname, PGHOST: /tmp, PGUSER: shop, PGPASSWORD: db}
    hostname: db
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: [CMD, pg_isready], interval: 1s, start_period: 1m}
volumes:
  data: {x-backup: {target: local, schedule: "@yearly", max_freeze: 2m, keep: {last: 9}}}
"""


def resident_megabytes(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().split("VmRSS:")[1].split()[0]) * 1024 / 1e6


def start(file_system: str, binary: Path, work: Path, cleanup: ExitStack) -> tuple[Node, str, Path]:
    """A node on a file system of this type, with the database under load. Returns its container and its directory."""
    disk, image = work / file_system, work / f"{file_system}.img"
    disk.mkdir()
    run("truncate", "--size=12G", image)
    run(f"mkfs.{file_system}", "-q", image)
    run("mount", "-o", "loop", image, disk)
    cleanup.callback(run, "umount", disk)
    node = Node(f"backup{file_system}", binary, disk, cleanup)
    for archive in ("postgres.tar", "restic.tar"):
        node.swarm("image", "load", "-i", work / archive)
    target = Path(tempfile.mkdtemp(dir=work))
    node.swarm("backup", "target", "create", "--restic-image=restic:test", "--schedule=@yearly", "local", target)
    node.swarm("stack", "deploy", "--resolve-image=never", "--detach=false", "-c", work / "stack.yml", "s")
    container = node.swarm("ps", "--quiet", "--filter=name=s_db").strip()
    node.swarm("exec", container, "pgbench", "--initialize", "--init-steps=dtGp", f"--scale={SCALE}")
    load = ("pgbench", "--client=2", f"--rate={TRANSACTIONS_PER_SECOND}", "--time=36000")
    node.swarm("exec", "--detach", container, *load)
    return node, container, Path(node.swarm("volume", "inspect", "--format={{.Mountpoint}}", "s_data").strip())


def back_up(node: Node) -> tuple[float, float]:
    """The seconds frozen, and the daemon's growth in MB."""
    before = peak = resident_megabytes(node.pid)
    command = [str(node.binary), "-H", f"unix://{node.socket}", "backup", "run", "local"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as backup:
        while backup.poll() is None:
            peak = max(peak, resident_megabytes(node.pid))
            time.sleep(0.02)
    if backup.returncode != 0:
        sys.exit("the backup failed")
    wait_until("restic has ended", lambda: "swarm-backup" not in node.swarm("ps"))
    frozen = next(one["Frozen"] for one in json.loads(node.get("/backups")) if one["Volume"] == "s_data")
    return frozen / 1e9, peak - before


def pause_and_copy(node: Node, container: str, data: Path) -> float:
    """The seconds that the same takes by hand."""
    copy = node.binary.with_name("copy")
    began = time.monotonic()
    node.swarm("pause", container)
    run("cp", "--archive", "--reflink=auto", data, copy)
    node.swarm("unpause", container)
    seconds = time.monotonic() - began
    run("rm", "-r", copy)
    return seconds


def measure(file_system: str, binary: Path, work: Path) -> None:
    with ExitStack() as cleanup:
        node, container, data = start(file_system, binary, work, cleanup)
        frozen, growth, by_hand = [], [], []
        for _ in range(ROUNDS):
            time.sleep(SETTLE_SECONDS)
            seconds, megabytes = back_up(node)
            frozen.append(seconds)
            growth.append(megabytes)
            time.sleep(SETTLE_SECONDS)
            by_hand.append(pause_and_copy(node, container, data))
        if "pgbench" not in node.swarm("top", container):
            sys.exit("pgbench has stopped")
        ours, theirs = statistics.median(frozen), statistics.median(by_hand)
        spread = f"{ours:.2f} s ({min(frozen):.2f} to {max(frozen):.2f})"
        print_row([file_system, spread, f"{theirs:.2f} s", f"{ours / theirs:.2f}", f"{max(growth):.0f} MB"])


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: backup.py SWARM_BINARY")
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    os.environ["SWARM_BACKUP_PASSPHRASE"] = "a passphrase for the benchmark"
    with tempfile.TemporaryDirectory(prefix="backupbench", dir="/var/tmp") as directory:
        work = Path(directory)
        run(IMAGES, "shop", work)
        run(IMAGES, "restic", work / "restic.tar")
        (work / "stack.yml").write_text(STACK)
        print_row(["File system", "Frozen", "`pause`, `cp`, `unpause`", "Ratio", "Daemon's growth"])
        print_row(["---"] * 5)
        for file_system in ("xfs", "ext4"):
            measure(file_system, Path(sys.argv[1]).resolve(), work)


if __name__ == "__main__":
    main()
