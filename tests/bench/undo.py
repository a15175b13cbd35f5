"""Measures what a checkpoint of a busy database adds to a deploy, and times an undo beside pg_restore.

Run it with `make bench-undo`; docs/internals/benchmarks.md has the method.
"""

import argparse
import os
import re
import sys
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from backup import IMAGES, TRANSACTIONS_PER_SECOND
from metrics import Node
from proxy import print_row, run
from restore import seconds
from standby import spread

ROUNDS = 5
# pgbench's tables then have 1 GB.
SCALE = 68
LOAD_SECONDS = 3
# Above this scale pg_restore takes minutes, so it runs only in the first round.
SCALE_OF_EVERY_RESTORE = 100
# A freeze that exceeds its limit gives no figure. A single host copies no standby, so this only raises the limit.
LONG_FREEZES = "x-standby: {max_freeze: 10m}"

PROJECT = """
x-common: &common
  image: postgres:17
  pull_policy: never
services:
  db:
    <<: *common
    environment:
      {POSTGRES_USER: shop, POSTGRES_PASSWORD_FILE: /etc/hostname, PGHOST: /tmp, PGUSER: shop, PGPASSWORD: db}
    hostname: db
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: [CMD, pg_isready], interval: 1s, timeout: 2m, start_period: 10m}
    stop_signal: SIGINT
  migrate:
    <<: *common
    entrypoint: [psql, -c, "CREATE TABLE release_%d ()"]
    environment: {PGHOST: db, PGUSER: shop, PGPASSWORD: db}
    depends_on: {db: {condition: service_healthy}}
  web:
    <<: *common
    entrypoint: [sleep, "99999"]
    init: true
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {data: {}}
"""


@dataclass
class Round:
    """All in seconds."""

    frozen: float
    added: float
    undo: float
    pg_restore: float


class Shop:
    """The project on one host, whose disk has the given file system."""

    def __init__(self, file_system: str, binary: Path, scale: int, work: Path, cleanup: ExitStack) -> None:
        disk = work / file_system
        image = work / f"{file_system}.img"
        disk.mkdir()
        run("truncate", f"--size={12 + scale // 8}G", image)
        cleanup.callback(image.unlink)
        run(f"mkfs.{file_system}", "-q", image)
        run("mount", "-o", "loop", image, disk)
        cleanup.callback(run, "umount", disk)
        self.disk = disk
        self.node = Node(f"undo{file_system}", binary, disk, cleanup)
        self.node.swarm("image", "load", "-i", work / "postgres.tar")
        self.file = work / "compose.yaml"
        self.release = 0
        self.deploy()
        self.exec("pgbench", "--initialize", "--init-steps=dtGvp", f"--scale={scale}")
        self.exec("pg_dump", "--format=custom", "--file=/tmp/dump")
        self.dump = work / "dump"
        self.node.swarm("cp", f"{self.container()}:/tmp/dump", self.dump)
        self.size = int(self.query("SELECT pg_database_size('shop')"))

    def container(self) -> str:
        return self.node.swarm("ps", "--quiet", "--filter=name=shop_db").strip()

    def exec(self, *command: str) -> str:
        return self.node.swarm("exec", self.container(), *command)

    def query(self, statement: str) -> str:
        return self.exec("psql", "-Atc", statement).strip()

    def deploy(self, *options: str) -> str:
        self.release += 1
        self.file.write_text(PROJECT % self.release + LONG_FREEZES)
        return self.node.swarm("deploy", "-p", "shop", "-f", self.file, *options)

    def has_release(self, number: int) -> bool:
        return self.query(f"SELECT to_regclass('release_{number}') IS NOT NULL") == "t"

    def time_pg_restore(self) -> float:
        run("fstrim", self.disk)
        self.node.swarm("cp", self.dump, f"{self.container()}:/tmp/dump")
        self.query("CREATE DATABASE restored")
        took = seconds(lambda: self.exec("pg_restore", "--jobs=2", "--dbname=restored", "/tmp/dump"))
        self.query("DROP DATABASE restored")
        self.query("CHECKPOINT")
        return took

    def round(self, pg_restore: float | None) -> Round:
        """Times pg_restore too, unless its time is given."""
        # The image file would otherwise keep the blocks of every deleted copy.
        run("fstrim", self.disk)
        load = ("pgbench", "--no-vacuum", "--client=2", f"--rate={TRANSACTIONS_PER_SECOND}", "--time=36000")
        self.node.swarm("exec", "--detach", self.container(), *load)
        time.sleep(LOAD_SECONDS)
        without = seconds(lambda: self.deploy("--accept=no-checkpoint"))
        outputs: list[str] = []
        with_checkpoint = seconds(lambda: outputs.append(self.deploy()))
        freeze = re.search(r"frozen for (?:(\d+)ms|([\d.]+)s)\)", outputs[0])
        if freeze is None:
            sys.exit(f"the deploy reports no freeze:\n{outputs[0]}")
        frozen = int(freeze[1]) / 1000 if freeze[1] else float(freeze[2])

        undo = seconds(lambda: self.node.swarm("undo", "--yes", "shop"))
        if self.has_release(self.release) or not self.has_release(self.release - 1):
            sys.exit("the undo did not take back exactly the last migration")
        self.node.swarm("volume", "rm", "--now", *self.node.swarm("volume", "ls", "--trash", "--quiet").split())
        return Round(frozen, with_checkpoint - without, undo, pg_restore or self.time_pg_restore())


def measure(file_system: str, binary: Path, scale: int, work: Path) -> None:
    with ExitStack() as cleanup:
        shop = Shop(file_system, binary, scale, work, cleanup)
        rounds = [shop.round(None)]
        pg_restore = rounds[0].pg_restore if scale > SCALE_OF_EVERY_RESTORE else None
        rounds += [shop.round(pg_restore) for _ in range(ROUNDS - 1)]
    print_row(
        [
            file_system,
            f"{shop.size / 1e6:.0f} MB",
            spread([one.frozen for one in rounds], 2, " s"),
            spread([one.added for one in rounds], 1, " s"),
            spread([one.undo for one in rounds], 1, " s"),
            spread([one.pg_restore for one in rounds], 1, " s"),
            spread([one.undo / one.pg_restore for one in rounds], 2),
        ]
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--scale", type=int, default=SCALE, help="pgbench's scale factor, about 15 MB each")
    options = parser.parse_args()
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    with tempfile.TemporaryDirectory(prefix="undobench", dir="/var/tmp") as directory:
        work = Path(directory)
        run(IMAGES, "shop", work)
        print_row(["File system", "Database", "Frozen", "Added to the deploy", "Undo", "pg_restore", "Ratio"])
        print_row(["---"] * 7)
        for file_system in ("xfs", "ext4"):
            measure(file_system, options.binary.resolve(), options.scale, work)


if __name__ == "__main__":
    main()
