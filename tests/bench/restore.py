"""Measures how long `swarm stack restore` takes for a database of 1 GB, beside plain restic.

Run it with `make bench-restore`; docs/internals/benchmarks.md has the method.
"""

import os
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from backup import IMAGES, ROUNDS, SCALE, STACK
from metrics import Node
from proxy import TOOLS, print_row, run, wait_until


def seconds(work: Callable[[], object]) -> float:
    run("sync")
    began = time.monotonic()
    work()
    return time.monotonic() - began


def start(binary: Path, work: Path, cleanup: ExitStack) -> Node:
    """A node with the database and one backup of it."""
    node = Node("restore", binary, work, cleanup)
    for archive in ("postgres.tar", "restic.tar"):
        node.swarm("image", "load", "-i", work / archive)
    (work / "target").mkdir()
    options = ("--restic-image=restic:test", "--schedule=@yearly")
    node.swarm("backup", "target", "create", *options, "local", work / "target")
    node.swarm("stack", "deploy", "--resolve-image=never", "--detach=false", "-c", work / "stack.yml", "s")
    node.swarm("service", "exec", "s_db", "pgbench", "--initialize", "--init-steps=dtGp", f"--scale={SCALE}")
    node.swarm("service", "exec", "s_db", "psql", "--command=CHECKPOINT")
    node.swarm("stack", "backup", "s")
    time.sleep(5)
    wait_until("restic has ended", lambda: "swarm-backup" not in node.swarm("ps"))
    return node


def measure(node: Node, work: Path) -> tuple[float, float, float]:
    """One round: the restore, plain restic, and a restart of the stack."""
    ours = seconds(lambda: node.swarm("stack", "restore", "s"))
    node.swarm("volume", "rm", "--now", *node.swarm("volume", "ls", "--trash", "--quiet").split())
    repository, copy = work / "target/volumes/s_data", work / "copy"
    restore = ("restore", "--no-cache", "--no-lock", "--sparse", "latest")
    plain = seconds(lambda: run(TOOLS / "restic", "--repo", repository, *restore, "--target", copy))
    shutil.rmtree(copy)
    return ours, plain, seconds(lambda: node.swarm("service", "update", "--force", "s_db"))


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: restore.py SWARM_BINARY")
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    os.environ["SWARM_BACKUP_PASSPHRASE"] = os.environ["RESTIC_PASSWORD"] = "a passphrase for the benchmark"
    with tempfile.TemporaryDirectory(prefix="restorebench", dir="/var/tmp") as directory, ExitStack() as cleanup:
        work = Path(directory)
        run(IMAGES, "shop", work)
        run(IMAGES, "restic", work / "restic.tar")
        (work / "stack.yml").write_text(STACK)
        node = start(Path(sys.argv[1]).resolve(), work, cleanup)
        rounds = [measure(node, work) for _ in range(ROUNDS)]
    ours, plain, restart = (statistics.median(column) for column in zip(*rounds, strict=True))
    print_row(["`stack restore`", "Restart", "Plain restic", "Ratio"])
    print_row(["---"] * 4)
    print_row([f"{ours:.1f} s", f"{restart:.1f} s", f"{plain:.1f} s", f"{(ours - restart) / plain:.2f}"])


if __name__ == "__main__":
    main()
