"""Measures what a lossless standby and the archive of the log cost pgbench, beside a synchronous replica.

usage: scripts/isolate.sh python3 -B tests/projects/log_benchmark.py SWARM_BINARY
Run it as root, after tests/projects/setup.sh. docs/internals/benchmarks.md has the method.
"""

import json
import os
import re
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext

from harness.deployment import eventually
from harness.power import PoweredCluster
from harness.process import check, check_equal
from harness.standby import test_cluster

ROUNDS = 5
SCALE = 10
# Each run has one round of the archive.
RUN_SECONDS = 30
# A backup is followed by a check of its repository, and that is no part of the archive.
SETTLE_SECONDS = 10
VOLUME = "bench_data"
DIRECTORY = "/var/lib/postgresql/data"
# Its data is in a volume, because a container's own files are never synced.
REPLICA = f"""set -e
rm -rf {DIRECTORY}/*
pg_basebackup --host=db --checkpoint=fast --write-recovery-conf --pgdata={DIRECTORY}
exec /usr/local/bin/entrypoint.sh postgres -c cluster_name=replica"""


class Database:
    """It runs on the first of two hosts. Its standby has a copy, and no further round is due."""

    def __init__(self, cluster: PoweredCluster) -> None:
        self.cluster = cluster
        self.source, self.other = cluster.machines
        cluster.swarm("node", "demote", self.other)
        cluster.upload("postgres")
        cluster.load_restic()
        self.deploy()
        cluster.swarm("exec", "bench-db-1", "pgbench", "--initialize", f"--scale={SCALE}")
        cluster.swarm(
            "exec", "bench-db-1", "sh", "-c", f"echo host replication all all trust >> {DIRECTORY}/pg_hba.conf"
        )
        target = cluster.work / "target"
        target.mkdir()
        cluster.swarm("backup", "target", "create", "--restic-image=restic:test", "offsite", target)
        cluster.swarm("backup", "target", "update", "--pause", "offsite")

    def deploy(self, lossless: bool = False, replicas: int = 0) -> None:
        common = {"image": "projects/postgres:1", "environment": {"POSTGRES_PASSWORD": "example", "PGUSER": "postgres"}}
        replica = {
            "command": ["sh", "-c", REPLICA],
            "volumes": [f"replica:{DIRECTORY}"],
            "stop_signal": "SIGQUIT",
            "deploy": {"replicas": replicas, "placement": {"constraints": [f"node.hostname == {self.other}"]}},
        }
        data = {
            "x-standby": {"every": "24h", "max_freeze": "1m", "lossless": lossless},
            "x-backup": {"target": "offsite", "verify": "true"} if (self.cluster.work / "target").exists() else False,
        }
        services = {"db": common | {"volumes": [f"data:{DIRECTORY}"]}, "replica": common | replica}
        file = self.cluster.work / "compose.yaml"
        volumes = {"data": data, "replica": {"x-backup": False}}
        file.write_text(json.dumps({"name": "bench", "services": services, "volumes": volumes}))
        # The first deploy puts the data on the first host.
        is_first = not self.cluster.rows("service", "ls")
        self.cluster.swarm("node", "update", f"--availability={'pause' if is_first else 'active'}", self.other)
        self.cluster.swarm("deploy", f"--file={file}")

    def query(self, *statements: str) -> str:
        commands = [f"--command={statement}" for statement in statements]
        return self.cluster.swarm("exec", "bench-db-1", "psql", "-Atq", *commands).strip()

    def wait_until(self, statement: str, expected: str) -> None:
        eventually(lambda: check_equal(statement, self.query(statement), expected))

    def wait_for_status(self, command: tuple[str, str], words: str) -> None:
        def attempt() -> None:
            statuses = [row["Status"] for row in self.cluster.rows(*command)]
            check(any(words in status for status in statuses), f"the statuses are {statuses}")

        eventually(attempt)

    @contextmanager
    def lossless(self) -> Iterator[None]:
        self.deploy(lossless=True)
        self.wait_for_status(("volume", "standbys"), "loses nothing")
        yield
        self.deploy()

    @contextmanager
    def replica(self) -> Iterator[None]:
        self.deploy(replicas=1)
        self.wait_until("SELECT state FROM pg_stat_replication WHERE application_name = 'replica'", "streaming")
        self.query("ALTER SYSTEM SET synchronous_standby_names = replica", "SELECT pg_reload_conf()")
        self.wait_until("SELECT sync_state FROM pg_stat_replication", "sync")
        yield
        self.query("ALTER SYSTEM RESET synchronous_standby_names", "SELECT pg_reload_conf()")
        self.deploy()

    @contextmanager
    def archive(self) -> Iterator[None]:
        self.cluster.swarm("backup", "target", "update", "--resume", "offsite")
        self.wait_for_status(("backup", "ls"), "its log was archived")
        self.cluster.swarm("volume", "backup", VOLUME)
        self.cluster.swarm("volume", "verify", VOLUME)
        time.sleep(SETTLE_SECONDS)
        yield
        self.cluster.swarm("backup", "target", "update", "--pause", "offsite")

    def tps(self, mode: Callable[[], AbstractContextManager[None]]) -> float:
        self.wait_until("SELECT count(*) FROM pg_replication_slots", "0")
        with mode():
            self.query("VACUUM", "CHECKPOINT")
            os.sync()
            command = ("pgbench", "--no-vacuum", "--client=2", f"--time={RUN_SECONDS}")
            return float(re.findall(r"tps = ([\d.]+)", self.cluster.swarm("exec", "bench-db-1", *command))[0])


def spread(values: list[float], digits: int) -> str:
    return f"{statistics.median(values):.{digits}f} ({min(values):.{digits}f} to {max(values):.{digits}f})"


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    os.environ["SWARM_BACKUP_PASSPHRASE"] = "a passphrase for this test only"
    with test_cluster(sys.argv[1], hosts=2) as cluster:
        database = Database(cluster)
        database.deploy()
        database.wait_for_status(("volume", "standbys"), "ok")
        modes: dict[str, Callable[[], AbstractContextManager[None]]] = {
            "Archive": database.archive,
            "Plain": nullcontext,
            "Lossless": database.lossless,
            "Replica": database.replica,
        }
        rounds = []
        for _ in range(ROUNDS):
            rounds.append({name: database.tps(mode) for name, mode in modes.items()})
            print(rounds[-1], file=sys.stderr, flush=True)
    print(f"Plain: {spread([rates['Plain'] for rates in rounds], 0)} transactions per second")
    for name, base in (("Archive", "Plain"), ("Lossless", "Plain"), ("Replica", "Plain"), ("Lossless", "Replica")):
        print(f"{name} / {base}: {spread([rates[name] / rates[base] for rates in rounds], 2)}")


if __name__ == "__main__":
    main()
