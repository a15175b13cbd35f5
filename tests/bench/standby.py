"""Measures what a standby's round reads and sends, how long it freezes a container, and what it costs pgbench.

Run it with `make bench-standby`; docs/internals/benchmarks.md has the method.
"""

import argparse
import json
import os
import random
import re
import socket
import sqlite3
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from backup import IMAGES
from metrics import Node
from proxy import print_row, run, wait_until

ROUNDS = 5
# pgbench's tables then have 1 GB.
SCALE = 62
EVERY_SECONDS = 10
RUN_SECONDS = 2 * EVERY_SECONDS
SQLITE_ROWS = 2_000_000
CHANGED_ROWS = 10
FILES = 200_000
# The first round copies everything twice.
ROUND_SECONDS_MAX = 900
PAUSED = "24h"

STACK = """
services:
  db:
    image: postgres:17
    environment:
      {POSTGRES_USER: shop, POSTGRES_PASSWORD_FILE: /etc/hostname, PGHOST: /tmp, PGUSER: shop, PGPASSWORD: db}
    hostname: db
    volumes: ["data:/var/lib/postgresql/data", "extra:/extra"]
    healthcheck: {test: [CMD, pg_isready], interval: 1s, timeout: 2m, start_period: 1m}
volumes:
  data: %s
  extra:
"""


@dataclass
class Cost:
    """Of one round."""

    read_bytes: int
    sent_bytes: int
    frozen_ms: int


def daemon_of(api: Path) -> int:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(api))
        return connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED)


class Database:
    """PostgreSQL on one of two hosts, each with its own disk. Rounds run only on request."""

    def __init__(self, file_system: str, binary: Path, work: Path, cleanup: ExitStack) -> None:
        name, self.stack = f"standby{file_system}", work / "stack.yml"
        for index in "12":
            disk, image = work / name / "data" / name / index, work / f"{index}.img"
            disk.mkdir(parents=True)
            run("truncate", "--size=12G", image)
            run(f"mkfs.{file_system}", "-q", image)
            run("mount", "-o", "loop", image, disk)  # `swarm dev down` unmounts it.
            cleanup.callback(image.unlink)
        log_level = "--log-level=info,swarm_core::controllers::standby=debug"
        self.node = Node(name, binary, work, cleanup, log_level, nodes=2)
        # With one manager, the leader's log is known.
        self.node.swarm("node", "demote", f"{name}-2")
        self.node.swarm("image", "load", "--cluster", "-i", work / "postgres.tar")
        self.deploy({}, "--detach=false")
        self.container = self.node.swarm("ps", "--quiet", "--filter=name=s_db").strip()
        (self.extra,) = (work / name / "data" / name).glob("*/volumes/s_extra/_data")
        self.daemons = [daemon_of(Path(self.node.socket).parents[1] / index / "swarm.sock") for index in "12"]

    def exec(self, *command: str) -> str:
        return self.node.swarm("exec", self.container, *command)

    def deploy(self, volume: object, *options: str) -> None:
        self.stack.write_text(STACK % json.dumps(volume))
        self.node.swarm("stack", "deploy", "--resolve-image=never", *options, "-c", self.stack, "s")

    def schedule(self, every: str, **settings: str) -> None:
        self.deploy({"x-standby": {"every": every, "max_freeze": "2m", **settings}}, "--detach")

    def rounds_begun(self) -> int:
        return Path(self.node.socket).with_name("daemon.log").read_text().count("phase=open")

    def copy(self) -> Any:
        (group,) = json.loads(self.node.get("/standbys"))
        if group["Error"]:
            sys.exit(f"a round failed: {group['Error']}")
        return group["Copy"]

    def round(self, **settings: str) -> Any:
        """Runs exactly one round, and returns its copy."""
        count, began = self.rounds_begun(), time.time() * 1000
        self.schedule("3s", **settings)
        wait_until("a round begins", lambda: self.rounds_begun() > count)
        self.schedule(PAUSED, **settings)
        wait_until("the round ends", lambda: bool(copy := self.copy()) and copy["Time"] >= began, ROUND_SECONDS_MAX)
        if self.rounds_begun() != count + 1:
            sys.exit("a second round began before the rounds were paused")
        return self.copy()

    def finish_rounds(self) -> None:
        self.schedule(PAUSED)
        log = Path(self.node.socket).with_name("daemon.log")
        wait_until("the last round ends", lambda: re.findall(r"phase=(\w+)", log.read_text())[-1] == "record")

    def read_counters(self) -> list[int]:
        """The bytes that both daemons have got from system calls, and from their disks, which includes mappings."""
        text = "".join(Path(f"/proc/{pid}/io").read_text() for pid in self.daemons)
        return [sum(map(int, re.findall(rf"^{name}: (\d+)", text, re.MULTILINE))) for name in ("rchar", "read_bytes")]

    def costs(self, change: Callable[[], object]) -> list[Cost]:
        """Of rounds that each follow a change. The two before them bring both generations up to date."""
        for _generation in range(2):
            self.round(max_rate="1GB")
        costs = []
        for _ in range(ROUNDS):
            change()
            before = self.read_counters()
            copy = self.round()
            read_bytes = max(new - old for new, old in zip(self.read_counters(), before, strict=True))
            costs.append(Cost(read_bytes, copy["SentBytes"], copy["FrozenMs"]))
        return costs

    def tps(self) -> float:
        report = self.exec("pgbench", "--no-vacuum", "--client=2", f"--time={RUN_SECONDS}")
        return float(re.findall(r"tps = ([\d.]+)", report)[0])


def spread(values: Sequence[float], digits: int, unit: str = "") -> str:
    return f"{statistics.median(values):.{digits}f}{unit} ({min(values):.{digits}f} to {max(values):.{digits}f})"


def print_costs(labels: list[str], costs: list[Cost]) -> None:
    read = spread([cost.read_bytes / 1e6 for cost in costs], 1, " MB")
    sent = spread([cost.sent_bytes / 1e3 for cost in costs], 1, " kB")
    print_row([*labels, read, sent, spread([cost.frozen_ms for cost in costs], 0, " ms")])


def measure_sqlite(database: Database, file_system: str, _scale: int) -> None:
    path = database.extra / "rows.db"
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute(f"""
            CREATE TABLE rows AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {SQLITE_ROWS})
            SELECT randomblob(1000) AS body FROM n""")

        def change() -> None:
            for row in random.sample(range(SQLITE_ROWS), CHANGED_ROWS):
                connection.execute("UPDATE rows SET body = randomblob(1000) WHERE rowid = ?", [row + 1])

        print_costs([f"{path.stat().st_size / 1e6:.0f} MB of SQLite", file_system], database.costs(change))


def measure_files(database: Database, file_system: str, _scale: int) -> None:
    # A round also sends what PostgreSQL writes, and a new database would analyse its catalog during the first ones.
    database.exec(
        "psql", "-c", "ALTER SYSTEM SET autovacuum = off", "-c", "SELECT pg_reload_conf()", "-c", "CHECKPOINT"
    )
    for number in range(FILES):
        directory = database.extra / str(number // 1000)
        directory.mkdir(exist_ok=True)
        (directory / str(number)).write_text(str(number))
    print_costs([f"{FILES:,} unchanged files", file_system], database.costs(lambda: None))


def measure_pgbench(database: Database, file_system: str, scale: int) -> None:
    database.exec("pgbench", "--initialize", "--init-steps=dtGvp", "--fillfactor=90", f"--scale={scale}")
    database.exec("psql", "-c", "CHECKPOINT")
    alone, ratios, frozen = [], [], []
    for _ in range(ROUNDS):
        alone.append(database.tps())
        # The measured rounds are to have the changes of their own interval only.
        for _generation in range(2):
            database.round(max_rate="1GB")
        database.schedule(f"{EVERY_SECONDS}s")
        ratios.append(database.tps() / alone[-1])
        frozen.append(database.copy()["FrozenMs"])
        database.finish_rounds()
    print_row(["pgbench", file_system, spread(alone, 0), spread(ratios, 2), spread(frozen, 0, " ms")])


WORKLOADS = {"sqlite": measure_sqlite, "files": measure_files, "pgbench": measure_pgbench}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--scale", type=int, default=SCALE, help="pgbench's scale factor, about 17 MB each")
    parser.add_argument("--only", nargs="+", choices=WORKLOADS, default=list(WORKLOADS))
    options = parser.parse_args()
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    with tempfile.TemporaryDirectory(prefix="standbybench", dir="/var/tmp") as directory:
        work = Path(directory)
        run(IMAGES, "shop", work)
        for name in options.only:
            columns = ["TPS without", "TPS ratio"] if name == "pgbench" else ["Read", "Sent"]
            print_row(["Work", "File system", *columns, "Frozen"])
            for file_system in ("xfs", "ext4"):
                with ExitStack() as cleanup:
                    database = Database(file_system, options.binary.resolve(), work, cleanup)
                    WORKLOADS[name](database, file_system, options.scale)


if __name__ == "__main__":
    main()
