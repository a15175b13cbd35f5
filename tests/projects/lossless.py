"""Cuts the power of each party in each state of a lossless standby's stream, then promotes and counts the rows.

usage: scripts/isolate.sh python3 -B tests/projects/lossless.py SWARM_BINARY [CASE]...
Run it as root, after tests/projects/setup.sh. Without a case it runs them all, with 30 power cuts.
"""

import math
import os
import random
import signal
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import product
from pathlib import Path

from harness.deployment import Deployment, eventually
from harness.power import PoweredCluster
from harness.process import check, check_equal, run, wait_for
from harness.standby import Writer, standby_of, test_cluster
from power_cuts import BALANCES, DB, PARTIES, VOLUMES, Databases, given_up_copies

STATES = ("in-sync", "catching-up", "detached")
# About as long as the shortest of them lasts.
STATE_SECONDS = 3


class Lossless(Databases):
    def prepare(self, checkout: Path) -> None:
        file = checkout / "compose.yaml"
        file.write_text(file.read_text().replace("{every: 2s}", "{every: 20s, lossless: true}"))

    def read(self, host: str) -> list[str]:
        return list(self.request_json(host, "GET", "/")["postgres"])


class Site:
    def __init__(self, cluster: PoweredCluster) -> None:
        self.cluster = cluster
        self.deployment = Deployment(cluster, Lossless())
        self.writer = Writer(self.deployment.project, 0.02)
        self.deployment.install()
        cluster.swarm("exec", DB, "pgbench", "--initialize")

    def leader(self) -> str:
        return next(node["Hostname"] for node in self.cluster.rows("node", "ls") if node["ManagerStatus"] == "Leader")

    def status(self) -> str:
        (group,) = self.cluster.rows("volume", "standbys")
        return group["Status"]

    def wait_until_in_sync(self) -> None:
        eventually(lambda: check("loses nothing" in self.status(), f"the status is {self.status()!r}"))

    def enter(self, state: str, target: str) -> None:
        """Stalls the receiver, so that its stream is detached and another begins. Returns within the state."""
        if state != "in-sync":
            (stalled,) = processes(self.cluster, b"pg_receivewal", target)
            os.kill(stalled, signal.SIGSTOP)
            wait_for("the stream to be detached", lambda: "loses nothing" not in self.status())
            os.kill(stalled, signal.SIGCONT)
        if state == "catching-up":
            wait_for("the next receiver", lambda: set(processes(self.cluster, b"pg_receivewal", target)) - {stalled})
        time.sleep(random.uniform(0, STATE_SECONDS))

    def promote(self) -> str:
        """Checks the rows against what the product has said."""
        cluster, host = self.cluster, self.cluster.addresses[0]
        old = standby_of(cluster, VOLUMES[0])
        command = (cluster.binary, "-H", f"unix://{cluster.socket}", "volume", "promote", "--force", VOLUMES[0])
        is_lossless = "has every commit" in run(*command).stderr
        eventually(lambda: self.writer.project.request(host, "GET", "/"))
        given_up = self.writer.verify(
            self.writer.project.read(host), math.inf if is_lossless else old.time, time.time()
        )
        cluster.swarm("exec", DB, "pg_amcheck", "--install-missing", "--heapallindexed", "--parent-check")
        balances = cluster.swarm("exec", DB, "psql", "-Atc", BALANCES).splitlines()
        check(len(balances) == 1, f"pgbench's tables disagree: {balances}")
        return (
            f"{'lossless' if is_lossless else 'not in sync'}, {len(self.writer.writes)} rows kept, {given_up} given up"
        )

    def take_back(self, node: str) -> None:
        cluster = self.cluster
        cluster.wait_until_state(node, "ready")
        eventually(lambda: check_equal("the old source's given-up copies", given_up_copies(cluster, node), VOLUMES))
        eventually(lambda: check_equal("servers", len(processes(cluster, b"postgres\0-c")), 1))
        for volume in VOLUMES:
            # The old containers of a host that was only cut off may still be stopping.
            eventually(partial(cluster.swarm, "volume", "rm", "--node", node, volume))

    def load(self) -> None:
        if "pgbench" not in self.cluster.swarm("top", DB):
            self.cluster.swarm(
                "exec", "--detach", DB, "pgbench", "--no-vacuum", "--client=2", "--rate=50", "--time=3600"
            )


def processes(cluster: PoweredCluster, command: bytes, node: str | None = None) -> list[int]:
    """Those of the cluster's hosts whose command line starts with this."""
    found = []
    for name, machine in cluster.machines.items():
        for pid in machine.processes() if node in (None, name) else []:
            with suppress(OSError):
                found += [pid] if Path(f"/proc/{pid}/cmdline").read_bytes().startswith(command) else []
    return found


def cut(site: Site, party: str, state: str) -> str:
    cluster = site.cluster
    old, leader = standby_of(cluster, VOLUMES[0]), site.leader()
    victim = {"source": old.source, "target": old.target, "leader": leader}[party]
    with site.writer.running(cluster.addresses[0]):
        site.writer.wait_for_write(time.time())
        site.enter(state, old.target)
        cluster.power_off(*dict.fromkeys([victim, old.source]))
    if victim != old.source:
        cluster.power_on(victim)
        cluster.wait_until_state(victim, "ready")
    cluster.wait_until_state(old.source, "down")
    summary = site.promote()
    check(state != "in-sync" or summary.startswith("lossless"), f"a stream in sync was given up: {summary}")
    cluster.power_on(old.source)
    site.take_back(old.source)
    return summary


def standby_alone(site: Site) -> str:
    cluster = site.cluster
    target = standby_of(cluster, VOLUMES[0]).target
    with site.writer.running(cluster.addresses[0]):
        site.writer.wait_for_write(time.time())
        lost = time.time()
        cluster.power_off(target)
        resumed = site.writer.wait_for_write(time.time())
        check("would lose the last writes" in site.status(), f"commits go on, and the status is {site.status()!r}")
        cluster.power_on(target)
        site.wait_until_in_sync()
    site.writer.verify(site.writer.project.read(cluster.addresses[0]), math.inf, time.time())
    return f"commits waited for {resumed - lost:.0f} s"


def link(site: Site) -> str:
    """The old server runs on, and must acknowledge nothing."""
    cluster = site.cluster
    source = standby_of(cluster, VOLUMES[0]).source
    with site.writer.running(cluster.addresses[0]):
        site.writer.wait_for_write(time.time())
        cluster.cut_off(source)
    cluster.wait_until_state(source, "down")
    summary = site.promote()
    check(summary.startswith("lossless"), f"a stream in sync was given up: {summary}")
    (old_server,) = processes(cluster, b"postgres\0-c", source)
    insert = ("psql", "-U", "postgres", "-c", "INSERT INTO records VALUES ('late')")
    entered = ("nsenter", f"--target={old_server}", "--mount", "--root", "timeout", "-s", "KILL", "5")
    check_equal(
        "the end of a commit on the old server",
        run("sh", "-c", '"$@"; echo $?', "-", *entered, *insert).stdout,
        "137\n",
    )
    cluster.live.append(cluster.host(source))
    cluster.dev("heal")
    site.take_back(source)
    return summary


def move(site: Site) -> str:
    cluster = site.cluster
    target = standby_of(cluster, VOLUMES[0]).target
    with site.writer.running(cluster.addresses[0]):
        site.writer.wait_for_write(time.time())
        cluster.swarm("stack", "move", "databases", target)
        site.writer.wait_for_write(time.time())
        site.wait_until_in_sync()
    site.writer.verify(site.writer.project.read(cluster.addresses[0]), math.inf, time.time())
    return f"{len(site.writer.writes)} rows kept"


def main() -> None:
    cuts = {f"{party}-{state}": partial(cut, party=party, state=state) for state, party in product(STATES, PARTIES)}
    others: dict[str, Callable[[Site], str]] = {"standby-alone": standby_alone, "link": link, "move": move}
    cases: dict[str, Callable[[Site], str]] = {**cuts, **others}
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(cases):
        sys.exit(f"{__doc__}Cases: {' '.join(cases)}")
    with test_cluster(sys.argv[1], hosts=5) as cluster:
        # The data alternates between two workers, so the leader is always a third host.
        cluster.swarm("node", "demote", *list(cluster.machines)[3:])
        site = Site(cluster)
        for name in sys.argv[2:] or [*others, *(list(cuts) * 4)[:30]]:
            began = time.monotonic()
            try:
                site.wait_until_in_sync()
                site.load()
                summary = cases[name](site)
            except Exception as error:
                error.add_note(f"Case: {name}")
                raise
            print(f"ok   {name}: {summary}, {time.monotonic() - began:.0f} s", flush=True)


if __name__ == "__main__":
    main()
