"""Restores PostgreSQL on a single host from its archived log: to a chosen second, and after the host's loss.

usage: scripts/isolate.sh python3 -B tests/projects/logs.py SWARM_BINARY [STEP]...
Run it as root, after tests/projects/setup.sh.
"""

import os
import sys
import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

from harness.deployment import Deployment, eventually
from harness.power import PoweredCluster
from harness.process import Failure, check, check_equal
from harness.standby import Writer, test_cluster
from power_cuts import DB, VOLUMES, Databases

LOSS_SECONDS_MAX = 60
OWN_SETTINGS = """SELECT slot_name::text FROM pg_replication_slots
    UNION SELECT name FROM pg_file_settings WHERE sourcefile LIKE '%auto.conf'"""


class OnOneHost(Databases):
    def prepare(self, checkout: Path) -> None:
        file = checkout / "compose.yaml"
        file.write_text(file.read_text().replace("x-standby: {every: 2s}", "").replace("== worker", "== manager"))

    def read(self, host: str) -> list[str]:
        return list(self.request_json(host, "GET", "/")["postgres"])


class Site:
    def __init__(self, cluster: PoweredCluster) -> None:
        self.cluster, self.target = cluster, cluster.work / "target"
        self.deployment = Deployment(cluster, OnOneHost())
        self.writer = Writer(self.deployment.project, 0.02)
        self.deployment.install()
        self.target.mkdir()
        cluster.load_restic()
        cluster.swarm("backup", "target", "create", "--restic-image=restic:test", "offsite", self.target)

    def query(self, statement: str, container: str = DB) -> list[str]:
        return self.cluster.swarm("exec", container, "psql", "-Atc", statement).splitlines()

    def status(self) -> str:
        return "".join(row["Status"] for row in self.cluster.rows("backup", "ls") if row["Name"] == VOLUMES[0])

    def back_up(self) -> None:
        """The next round comes within half a minute, and only a backup after it is known to be continued by the log."""

        def attempt() -> None:
            check("its log was archived" in self.status(), f"the status is {self.status()!r}")

        eventually(attempt)
        self.cluster.swarm("backup", "run", "offsite")

    def records(self) -> list[str]:
        eventually(lambda: self.deployment.project.read(self.cluster.addresses[0]))
        return self.deployment.project.read(self.cluster.addresses[0])

    def write_and_delete(self, seconds: float) -> float:
        """Returns the second before the mistake. The other table makes the server reuse segments meanwhile."""
        with self.writer.running(self.cluster.addresses[0]):
            for _ in range(3):
                self.query("CREATE TABLE filler AS SELECT generate_series(1, 400000); DROP TABLE filler")
                time.sleep(seconds / 3)
            self.writer.wait_for_write(time.time())
            second = int(time.time())
            self.query("DELETE FROM records")
        return second

    def check_is_at(self, second: float, records: list[str]) -> None:
        later = {write.record for write in self.writer.writes if write.sent > second}
        check_equal("rows from after that second", later & set(records), set())
        self.writer.verify(records, second, time.time())
        check(len(self.writer.writes) > 10, "hardly any row was written")


def at(second: float) -> str:
    return f"--at={datetime.fromtimestamp(second, UTC).isoformat()}"


def mistake(site: Site) -> None:
    cluster = site.cluster
    site.back_up()
    second = site.write_and_delete(40)
    cluster.swarm("stack", "restore", at(second), "--as=before", "databases")
    site.check_is_at(second, site.query("SELECT * FROM records", "before-db-1"))
    eventually(lambda: check_equal("what the copy keeps", site.query(OWN_SETTINGS, "before-db-1"), []), 10)
    cluster.swarm("stack", "rm", "before")

    ends = [row["LogUntil"] for row in cluster.rows("stack", "snapshots", "databases") if row["LogUntil"]]
    check(ends and datetime.fromisoformat(max(ends)).timestamp() >= second, f"the window ends at {ends}")
    cluster.swarm("stack", "restore", "--yes", at(second), "databases")
    site.check_is_at(second, site.records())


def second_thoughts(site: Site) -> None:
    """Each restore is followed by a backup, and those must not push the log of the earlier ones out."""
    cluster = site.cluster

    def restore(second: float) -> None:
        cluster.swarm("stack", "restore", "--yes", at(second), "databases")
        ended = time.time()

        def is_continued() -> None:
            rows = cluster.rows("stack", "snapshots", "databases")
            times = [datetime.fromisoformat(row["Time"]).timestamp() for row in rows if row["LogUntil"]]
            check(max(times) >= int(ended) - 5, "the log continues no backup of the restored data")

        eventually(is_continued)

    site.back_up()
    restore(time.time())
    second = site.write_and_delete(3)
    for _ in range(4):
        restore(time.time())
    restore(second)
    site.check_is_at(second, site.records())


def stopped(site: Site) -> None:
    """The user stops the project first, before a round has archived the last rows."""
    site.back_up()
    second = site.write_and_delete(3)
    compose = ("compose", f"--file={site.deployment.files[0]}")
    site.cluster.swarm(*compose, "stop")
    site.cluster.swarm("stack", "restore", "--yes", at(second), "databases")
    site.cluster.swarm(*compose, "start")
    site.check_is_at(second, site.records())


def broken_target(site: Site) -> None:
    """The server gives the log up at the limit, and the archive begins again by itself."""
    cluster, logs = site.cluster, site.target / "logs"
    site.back_up()
    site.query("ALTER SYSTEM SET max_slot_wal_keep_size = '32MB'")
    site.query("SELECT pg_reload_conf()")
    logs.rename(logs.with_name("away"))
    logs.write_text("")
    for _ in range(6):
        site.query("CREATE TABLE filler AS SELECT generate_series(1, 400000); DROP TABLE filler; CHECKPOINT")
    (size,) = site.query("SELECT sum(size) FROM pg_ls_waldir()")
    check(int(size) <= 96 << 20, f"the log has {size} bytes")

    def is_reported() -> None:
        try:
            output = cluster.swarm("status")
        except Failure as failure:
            output = str(failure)
        check("the archive of its log on offsite fails" in output, f"the status is {output}")

    eventually(is_reported)
    logs.unlink()
    logs.with_name("away").rename(logs)
    site.query("ALTER SYSTEM RESET max_slot_wal_keep_size")
    site.query("SELECT pg_reload_conf()")
    count = len(cluster.rows("stack", "snapshots", "databases"))
    eventually(lambda: check(len(cluster.rows("stack", "snapshots", "databases")) > count, "no backup follows the gap"))
    second = site.write_and_delete(3)
    cluster.swarm("stack", "restore", "--yes", at(second), "databases")
    site.check_is_at(second, site.records())


def lost_host(site: Site) -> None:
    cluster = site.cluster
    site.back_up()
    with site.writer.running(cluster.addresses[0]):
        time.sleep(LOSS_SECONDS_MAX + 15)
        lost = time.time()
        for machine in cluster.machines.values():
            machine.stop_daemon()
            machine.kill()
    cluster.destroy()
    cluster.create("--nodes=1", "--no-join", "--subnet=10.240.99.0/24")
    cluster.load_restic()
    source = ("--restore-from", str(site.target), "--restic-image=restic:test")
    cluster.swarm("init", "--advertise-addr", cluster.addresses[0], *source)
    site.writer.verify(site.records(), lost - LOSS_SECONDS_MAX, time.time())
    print(f"the last {lost - site.writer.writes[-1].acknowledged:.0f} s are missing", end=": ")


def main() -> None:
    steps: dict[str, Callable[[Site], None]] = {
        "mistake": mistake,
        "second-thoughts": second_thoughts,
        "stopped": stopped,
        "broken-target": broken_target,
        "lost-host": lost_host,
    }
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(steps):
        sys.exit(f"{__doc__}Steps: {' '.join(steps)}")
    os.environ["SWARM_BACKUP_PASSPHRASE"] = "a passphrase for this test only"
    with test_cluster(sys.argv[1], hosts=1) as cluster:
        site = Site(cluster)
        for name in sys.argv[2:] or steps:
            began = time.monotonic()
            steps[name](site)
            print(f"{name} passed in {time.monotonic() - began:.0f} s", flush=True)


if __name__ == "__main__":
    main()
