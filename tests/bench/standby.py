"""Measures what a standby of a 1 GB database sends, how long it freezes the database, and what it costs pgbench.

Run it with `make bench-standby`; docs/internals/benchmarks.md has the method.
"""

import argparse
import json
import os
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from backup import IMAGES
from metrics import Node
from proxy import print_row, run, wait_until

ROUNDS = 5
CHANGES = 3
# pgbench's tables then have 1 GB.
SCALE = 62
# A run of pgbench with a standby has one round, as with `every: 10s`.
RUN_SECONDS = 10
SENT_PERCENT_LIMIT = 20
PAUSED = "24h"

STACK = """
services:
  db:
    image: postgres:17
    environment:
      {POSTGRES_USER: shop, POSTGRES_PASSWORD_FILE: /etc/hostname, PGHOST: /tmp, PGUSER: shop, PGPASSWORD: db}
    hostname: db
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: [CMD, pg_isready], interval: 1s, timeout: 2m, start_period: 1m}
volumes:
  data: %s
"""

# Updates one row in each of so many random pages. The fill factor keeps the new version in the same page.
CHANGE_PAGES = """
UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE ctid = ANY (ARRAY(
    SELECT format('(%s,{row})', page)::tid
    FROM generate_series(0, pg_relation_size('pgbench_accounts') / 8192 - 2) page ORDER BY random() LIMIT {pages}))
"""


class Database:
    """PostgreSQL on one of two hosts, each with its own disk. Rounds run only on request."""

    def __init__(self, file_system: str, binary: Path, scale: int, work: Path, cleanup: ExitStack) -> None:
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
        self.exec("pgbench", "--initialize", "--init-steps=dtGvp", "--fillfactor=90", f"--scale={scale}")
        self.exec("psql", "-c", "CHECKPOINT")
        self.size = int(self.exec("psql", "-Atc", "SELECT pg_database_size('shop')"))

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
        wait_until("the round ends", lambda: bool(copy := self.copy()) and copy["Time"] >= began)
        if self.rounds_begun() != count + 1:
            sys.exit("a second round began before the rounds were paused")
        return self.copy()

    def sent_percent(self, row: int) -> float:
        pages = self.size // 8192 // 100
        result = self.exec("psql", "-c", CHANGE_PAGES.format(row=row, pages=pages), "-c", "CHECKPOINT")
        if f"UPDATE {pages}\n" not in result:
            sys.exit(f"expected to change {pages} pages, got: {result}")
        return 100 * int(self.round()["SentBytes"]) / self.size

    def tps(self) -> float:
        report = self.exec("pgbench", "--no-vacuum", "--client=2", f"--time={RUN_SECONDS}")
        return float(re.findall(r"tps = ([\d.]+)", report)[0])

    def compare(self) -> tuple[float, float, float, float]:
        """TPS without a round, the ratio of that with one, and the seconds of its freeze and of the whole round."""
        without = self.tps()
        with ThreadPoolExecutor() as pool:
            load = pool.submit(self.tps)
            time.sleep(1)
            copy = self.round()
        return without, load.result() / without, copy["FrozenMs"] / 1000, copy["AgeMs"] / 1000


def spread(values: Sequence[float], digits: int, unit: str = "") -> str:
    return f"{statistics.median(values):.{digits}f}{unit} ({min(values):.{digits}f} to {max(values):.{digits}f})"


def measure(file_system: str, binary: Path, scale: int, work: Path) -> float:
    """Prints a row, and returns the largest percentage sent."""
    with ExitStack() as cleanup:
        database = Database(file_system, binary, scale, work, cleanup)
        for _generation in range(2):
            database.round(max_rate="1GB")
        # A round also sends the change before its own, so the first is too cheap to count.
        sent = [database.sent_percent(row + 1) for row in range(CHANGES + 1)][1:]
        tps, ratios, frozen, whole = zip(*(database.compare() for _ in range(ROUNDS)), strict=True)
        cells = [spread(sent, 1, "%"), spread(frozen, 2, " s"), spread(whole, 1, " s"), spread(tps, 0)]
        print_row([file_system, f"{database.size / 1e6:.0f} MB", *cells, spread(ratios, 2)])
        return max(sent)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--scale", type=int, default=SCALE, help="pgbench's scale factor, about 17 MB each")
    options = parser.parse_args()
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    with tempfile.TemporaryDirectory(prefix="standbybench", dir="/var/tmp") as directory:
        work = Path(directory)
        run(IMAGES, "shop", work)
        print_row(["File system", "Database", "Sent for 1% of pages", "Frozen", "Round", "TPS without", "TPS ratio"])
        print_row(["---"] * 7)
        sent = max(measure(kind, options.binary.resolve(), options.scale, work) for kind in ("xfs", "ext4"))
    if sent >= SENT_PERCENT_LIMIT:
        sys.exit(f"a round sent {sent:.1f}% of the database, but the target is under {SENT_PERCENT_LIMIT}%")


if __name__ == "__main__":
    main()
