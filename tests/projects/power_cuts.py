"""Cuts the power of each party in each phase of a standby round, then promotes and checks PostgreSQL and SQLite.

usage: scripts/isolate.sh python3 -B tests/projects/power_cuts.py SWARM_BINARY [PARTY | PHASE | PARTY-PHASE]...
Run it as root, after tests/projects/setup.sh.
"""

import random
import re
import sys
import time
from datetime import datetime
from itertools import product
from pathlib import Path

from harness.deployment import Deployment, eventually
from harness.power import PoweredCluster
from harness.process import check, check_equal
from harness.project import Project
from harness.standby import Writer, standby_of, test_cluster, wait_for_round

PARTIES = ("source", "target", "leader")
PHASES = ("open", "capture", "send", "publish", "record")
PHASE_LINE = re.compile(rb"^(\S+) .*a standby round goes on.* phase=(\w+)", re.MULTILINE)
VOLUMES = ["databases_postgres", "databases_sqlite"]
DB = "databases-db-1"
# Each of pgbench's transactions adds the same amount to all four tables, so this returns one row.
BALANCES = """SELECT sum(abalance) FROM pgbench_accounts UNION SELECT sum(tbalance) FROM pgbench_tellers
    UNION SELECT sum(bbalance) FROM pgbench_branches UNION SELECT sum(delta) FROM pgbench_history"""


class Databases(Project):
    """A record is a row in PostgreSQL and a row in SQLite."""

    name = "databases"
    port = 8085
    images = ("postgres", "django")
    ready_path = "/"
    timeout = 3

    def write(self, host: str, record: str) -> None:
        self.request(host, "POST", f"/{record}")

    def read(self, host: str) -> list[str]:
        found = self.request_json(host, "GET", "/")
        check_equal("SQLite's integrity check", found["integrity"], ["ok"])
        # PostgreSQL commits first, so SQLite is ahead only if the volumes were copied at different times.
        check_equal("rows that only SQLite has", set(found["sqlite"]) - set(found["postgres"]), set())
        return list(found["sqlite"])


class Rounds:
    """Follows the leader's log from its current end."""

    def __init__(self, log: Path) -> None:
        self.log, self.offset = log, log.stat().st_size
        self.phases: list[str] = []
        self.began = 0.0
        self.shortest: dict[str, float] = {}

    def poll(self) -> list[str]:
        """All phases that have begun."""
        with self.log.open("rb") as file:
            file.seek(self.offset)
            lines = file.read().rpartition(b"\n")[0]
        self.offset += len(lines)
        for stamp, phase in PHASE_LINE.findall(lines):
            last = self.phases[-1] if self.phases else ""
            if phase.decode() != last:
                now = datetime.fromisoformat(stamp.decode()).timestamp()
                self.shortest[last] = min(self.shortest.get(last, now), now - self.began)
                self.phases.append(phase.decode())
                self.began = now
        return self.phases

    def wait_until_in(self, phase: str) -> None:
        """Returns at a random point of the phase, going by how long it took in earlier rounds."""
        seen, deadline = len(self.poll()), time.monotonic() + 60
        while phase not in self.poll()[seen:]:
            check(time.monotonic() < deadline, f"the leader logged no phase {phase} within 60 s")
            time.sleep(0.0002)
        # The end of the last phase is not logged.
        if phase != PHASES[-1]:
            time.sleep(max(0, self.began + random.uniform(0, 0.7) * self.shortest[phase] - time.time()))


def cut(cluster: PoweredCluster, deployment: Deployment, writer: Writer, party: str, phase: str) -> str:
    leader = next(node["Hostname"] for node in cluster.rows("node", "ls") if node["ManagerStatus"] == "Leader")
    rounds = Rounds(cluster.machines[leader].log)
    cluster.swarm("exec", "--detach", DB, "pgbench", "--no-vacuum", "--client=2", "--rate=100", "--time=3600")
    with writer.running(cluster.addresses[0]):
        # After two rounds both generations exist, so the next one patches in place.
        first = wait_for_round(cluster, VOLUMES[0], writer.wait_for_write(time.time()))
        old = wait_for_round(cluster, VOLUMES[0], first.time)
        check_equal("the group's volumes", sorted(old.volumes), VOLUMES)
        check("pgbench" in cluster.swarm("top", DB), "pgbench has stopped")
        nodes = {"source": old.source, "target": old.target, "leader": leader}
        check(len(set(nodes.values())) == len(nodes), f"two parties share a host: {nodes}")
        victim = nodes[party]
        rounds.wait_until_in(phase)
        cluster.machines[victim].stop_daemon()
        hit, stopped = rounds.poll()[-1], time.time()
        cluster.power_off(*dict.fromkeys([victim, old.source]))
    if victim != old.source:
        cluster.power_on(victim)
        cluster.wait_until_state(victim, "ready")
    cluster.wait_until_state(old.source, "down")
    copied = standby_of(cluster, VOLUMES[0]).time
    check(old.time <= copied <= stopped, f"the recorded round is from {copied}, not from {old.time} to {stopped}")

    cluster.swarm("volume", "promote", "--force", VOLUMES[0])
    eventually(lambda: writer.project.request(cluster.addresses[0], "GET", "/"))
    given_up = writer.verify(writer.project.read(cluster.addresses[0]), copied, time.time())
    cluster.swarm("exec", DB, "pg_amcheck", "--install-missing", "--heapallindexed", "--parent-check")
    balances = cluster.swarm("exec", DB, "psql", "-Atc", BALANCES).splitlines()
    check(len(balances) == 1, f"pgbench's tables disagree: {balances}")

    cluster.power_on(old.source)
    cluster.wait_until_state(old.source, "ready")
    eventually(lambda: check_equal("the old source's given-up copies", given_up_copies(cluster, old.source), VOLUMES))
    for volume in VOLUMES:
        check_equal(f"the node of {volume}", deployment.node_of(volume), old.target)
        # The next case promotes on this node.
        cluster.swarm("volume", "rm", "--node", old.source, volume)
    into = (stopped - rounds.began) * 1000
    return f"cut {into:.1f} ms into {hit}, {len(writer.writes)} rows kept, {given_up} given up"


def given_up_copies(cluster: PoweredCluster, node: str) -> list[str]:
    copies = cluster.rows("volume", "ls", "--cluster")
    return sorted(copy["Name"] for copy in copies if copy["Node"] == node and copy["Status"] == "given-up copy")


def main() -> None:
    cases = {"-".join(case): case for case in product(PARTIES, PHASES)}
    wanted = set(sys.argv[2:] or cases)
    if len(sys.argv) < 2 or not wanted <= {*cases, *PARTIES, *PHASES}:
        sys.exit(f"{__doc__}Parties: {' '.join(PARTIES)}\nPhases: {' '.join(PHASES)}")
    with test_cluster(sys.argv[1], hosts=5) as cluster:
        # The data alternates between two workers, so the leader is always a third host.
        cluster.swarm("node", "demote", *list(cluster.machines)[3:])
        deployment = Deployment(cluster, Databases())
        deployment.install()
        cluster.swarm("exec", DB, "pgbench", "--initialize")
        writer = Writer(deployment.project, 0.02)
        for name, case in cases.items():
            if wanted & {name, *case}:
                began = time.monotonic()
                try:
                    summary = cut(cluster, deployment, writer, *case)
                except Exception as error:
                    error.add_note(f"Case: {name}")
                    raise
                print(f"ok   {name}: {summary}, {time.monotonic() - began:.0f} s", flush=True)


if __name__ == "__main__":
    main()
