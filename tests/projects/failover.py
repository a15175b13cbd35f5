"""Destroys and replaces each of three hosts, while WordPress and Isso take writes through a floating address.

usage: scripts/isolate.sh python3 -B tests/projects/failover.py SWARM_BINARY
Run it as root, after tests/projects/setup.sh.
"""

import math
import os
import random
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from clients.isso import Isso
from clients.wordpress import WordPress
from harness.deployment import Deployment
from harness.power import PoweredCluster
from harness.process import check, check_equal, run
from harness.standby import Writer, standby_of, test_cluster, wait_for_round

TOP = Path(__file__).resolve().parents[2]
LIMIT_SECONDS = 60
# As in the projects' standby.yaml.
EVERY_SECONDS = 10


class Blog(WordPress):
    """A record is a post, which is written through the cluster's proxy."""

    port = 80

    def write(self, host: str, record: str) -> None:
        self.call(host, "wp.newPost", {"post_title": record})

    def read(self, host: str) -> list[str]:
        return [post["post_title"] for post in self.call(host, "wp.getPosts", {"number": 10_000})]


class Site:
    def __init__(self, cluster: PoweredCluster) -> None:
        self.cluster = cluster
        self.address = cluster.addresses[0].rpartition(".")[0] + ".200"
        projects = (Blog(), Isso())
        self.writers = {f"{project.name}_{project.volumes[0]}": Writer(project, 0.5) for project in projects}
        self.volumes = {f"{project.name}_{volume}" for project in projects for volume in project.volumes}
        self.promoted: set[str] = set()
        self.uploads: list[str] = []
        for project in projects:
            Deployment(cluster, project, "standby.yaml").install()
            # A request to a dead host must not hide that the site is back.
            project.timeout = 5
        archive, image = cluster.work / "keepalived.tar", "floating-address-keepalived:latest"
        run(TOP / "scripts/demo-images.sh", "programs", image, '--cmd=["sh"]', "keepalived", archive)
        cluster.swarm("load", "--cluster", "-i", archive)
        cluster.swarm("update", "--proxy-ready-path", "/.swarm-ready")
        os.environ["ADDRESS"] = self.address
        cluster.swarm("deploy", "--no-build", "-f", TOP / "compose/floating-address/compose.yml")

    def wait_for_standbys(self) -> None:
        now = time.time()
        for volume in self.volumes:
            wait_for_round(self.cluster, volume, now)

    def lose(self, node: str) -> None:
        cluster = self.cluster
        with ExitStack() as writing:
            for writer in self.writers.values():
                writing.enter_context(writer.running(self.address))
                writer.wait_for_write(time.time())
            self.uploads.append(f"before-{node}")
            WordPress().write(self.address, self.uploads[-1])
            self.wait_for_standbys()
            time.sleep(random.uniform(0, EVERY_SECONDS))
            affected = {volume: old for volume in self.volumes if (old := standby_of(cluster, volume)).source == node}
            began = time.time()
            cluster.power_off(node)
            off = time.time()
            # The network namespace outlives the host.
            run("nsenter", f"--net={cluster.machines[node].network}", "ip", "address", "flush", "to", self.address)
            cluster.wait_until_state(node, "down")
            # Another round may have finished just before the loss.
            copied = {volume: max(old.time, standby_of(cluster, volume).time) for volume, old in affected.items()}
            back = {volume: writer.wait_for_write(off) - began for volume, writer in self.writers.items()}
        for volume, writer in self.writers.items():
            given_up = writer.verify(writer.project.read(self.address), copied.get(volume, math.inf), off)
            summary = f"{node} lost: {writer.project.name} responds after {back[volume]:.0f} s"
            check(back[volume] <= LIMIT_SECONDS, f"{summary}, but the limit is {LIMIT_SECONDS} s")
            how = "promoted" if volume in affected else "not promoted"
            print(f"ok   {summary}, {how}, {len(writer.writes)} rows kept, {given_up} given up", flush=True)
        WordPress().verify(self.address, self.uploads)
        for volume, old in affected.items():
            check_equal(f"the node of {volume}", wait_for_round(cluster, volume, off).source, old.target)
            self.promoted.add(volume)


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    with test_cluster(sys.argv[1], hosts=3) as cluster:
        site = Site(cluster)
        for node in cluster.machines:
            site.lose(node)
            cluster.replace(node)
        site.wait_for_standbys()
        check_equal("promoted volumes", site.promoted, site.volumes)


if __name__ == "__main__":
    main()
