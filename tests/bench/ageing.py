"""Ages one node, and fails if anything that it holds grows in the second half.

Run it with `make test-ageing`; docs/internals/testing.md has the method.
"""

import json
import os
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

from metrics import Node
from proxy import print_row, run

BATCHES = 10
HEALTH_CHECKS, RESTARTS, DEPLOYS, STREAMS = 100_000, 2_000, 1_000, 5_000
CHECKED = 4
PAUSE_ATTEMPTS = 500
# How many records the audit log keeps of changes to the cluster, of changes to a host, and of access to data.
AUDIT_CLUSTER, AUDIT_HOST, AUDIT_ACCESS = 10_000, 5_000, 5_000
# How many removed volumes a node remembers.
REMOVED_VOLUMES = 1024
# Stored numbers get more digits. Resident memory also has what the allocators keep of freed blocks.
TOLERANCE = {"Store, bytes": 0.02, "Allocated, kB": 0.02, "Daemon, kB": 0.1, "Shims, kB": 0.05, "Others, kB": 0.05}
# It shows why the daemon's resident memory has changed, and has no limit of its own.
FREE = "Free, kB"

# `checked` counts its health checks. `crashing` is scaled up for each batch.
BASE = f"""
services:
  checked:
    image: {Node.IMAGE}
    healthcheck: {{test: [CMD, /busybox, sh, -c, 'echo >> /count'], interval: 10ms, timeout: 30s}}
    deploy: {{replicas: {CHECKED}}}
  crashing:
    image: {Node.IMAGE}
    command: [/busybox, sh, -c, 'echo failed; exit 1']
    deploy: {{replicas: 0, restart_policy: {{delay: 1ms}}}}
"""
DEPLOYED = f"""
services:
  web:
    image: {Node.IMAGE}
    environment: {{ROUND: '@'}}
    stop_signal: SIGKILL
    ports: ['PORT:8080']
    x-routes: [{{host: '@.test', port: 8080, tls: 'off'}}]
    deploy: {{update_config: {{monitor: 1ms}}}}
"""
PREVIEW = f"""
services:
  web:
    image: {Node.IMAGE}
    pull_policy: never
    restart: always
    stop_signal: SIGKILL
    volumes: ['data:/data']
    deploy: {{update_config: {{monitor: 1ms}}}}
volumes: {{data: {{}}}}
"""


class Ageing:
    def __init__(self, node: Node, work: Path) -> None:
        self.node, self.work = node, work
        self.deploy("base", BASE)
        self.checked = node.swarm("ps", "--quiet", "--filter", "name=base_checked").split()
        self.restarts = 0

    def deploy(self, stack: str, text: str) -> None:
        (self.work / f"{stack}.yml").write_text(text)
        self.node.swarm("stack", "deploy", "--resolve-image=never", "-c", self.work / f"{stack}.yml", stack)

    def fill_audit_log(self) -> None:
        """The log is in memory, and its size depends on its records. So each reading is taken with the same ones."""
        requests = [("GET", "/swarm/unlockkey")] * AUDIT_CLUSTER
        requests += [("POST", "/build/prune")] * AUDIT_HOST
        requests += [("GET", f"/containers/{self.checked[0]}/archive?path=/etc/hostname")] * AUDIT_ACCESS
        with ThreadPoolExecutor(16) as pool:
            list(pool.map(lambda request: self.node.request(*request), requests))

    def fill_removed_volumes(self) -> None:
        """Their growth up to the limit would look like a leak."""
        names = [f"filler-{number:04}_data" for number in range(REMOVED_VOLUMES)]
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda name: self.node.swarm("volume", "create", name), names))
        self.node.swarm("volume", "rm", *names)

    def preview(self, batch: int, count: int) -> None:
        """Each has a stack and a volume with a name that was never used before."""
        project = self.work / "project"
        project.mkdir(exist_ok=True)
        (project / "compose.yaml").write_text(PREVIEW)
        for index in range(count):
            stack = f"pr-{batch:02}-{index:03}"
            self.node.swarm("deploy", "-f", project / "compose.yaml", "-p", stack, "--ttl", "1h")
            self.node.swarm("compose", "-f", project / "compose.yaml", "-p", stack, "down", "--volumes", "--yes")

    def redeploy(self, stack: str, port: int, count: int) -> None:
        for index in range(count):
            self.deploy(stack, DEPLOYED.replace("@", f"{stack}-{index}").replace("PORT", str(port)))
        self.node.swarm("stack", "rm", stack)

    def health_checks(self) -> int:
        return sum(int(self.node.swarm("exec", it, "/busybox", "wc", "-c", "/count").split()[0]) for it in self.checked)

    def restart(self, count: int) -> None:
        self.node.swarm("service", "scale", "--detach", "base_crashing=1")
        series = b"\nswarm_service_restarts{"
        done = 0
        while done < count:
            time.sleep(1)
            lines = self.node.get("/metrics").split(series)[1:]
            done = sum(int(float(line.split(b"\n")[0].split()[-1])) for line in lines)
        self.restarts += done
        self.node.swarm("service", "scale", "base_crashing=0")

    def abort_stream(self, number: int) -> None:
        container = self.checked[number % CHECKED]
        requests = [
            "GET /events",
            "GET /watch",
            f"GET /containers/{container}/logs?follow=1&stdout=1",
            f"GET /containers/{container}/stats",
            f"GET /containers/{container}/export",
            f"POST /containers/{container}/attach?stream=1&stdout=1",
            f"POST /containers/{container}/wait?condition=next-exit",
            "GET /services/base_checked/logs?follow=1&stdout=1",
            "GET /stacks/base/logs?follow=1&stdout=1",
        ]
        request = requests[number % len(requests)]
        with self.node.connect() as connection:
            connection.settimeout(60)
            connection.sendall(f"{request} HTTP/1.1\r\nHost: swarm\r\nContent-Length: 0\r\n\r\n".encode())
            if not (head := connection.recv(12)).endswith(b"200"):
                sys.exit(f"{request}: {head!r}")

    def batch(self, number: int) -> None:
        with ThreadPoolExecutor(3) as pool:
            jobs = [pool.submit(self.restart, RESTARTS // BATCHES)]
            jobs.append(pool.submit(self.redeploy, f"r{number:02}", 8080, DEPLOYS // BATCHES // 2))
            jobs.append(pool.submit(self.preview, number, DEPLOYS // BATCHES // 2))
            for index in range(STREAMS // BATCHES):
                self.abort_stream(index)
            for job in jobs:
                job.result()
        while self.health_checks() < HEALTH_CHECKS * number // BATCHES:
            time.sleep(2)

    def pause_between_checks(self, container: str) -> None:
        """A check that is frozen with the container would be counted, and so would one that the shim is starting."""
        containers = Path(self.node.socket).parent / "containers"
        for _ in range(PAUSE_ATTEMPTS):
            self.node.swarm("pause", container)
            processes = json.loads(self.node.get(f"/containers/{container}/top"))["Processes"]
            if len(processes) == 1 and not any(containers.glob(f"{container}*/exec-*.json")):
                return
            self.node.swarm("unpause", container)
        sys.exit(f"container {container} had a health check in progress at each of {PAUSE_ATTEMPTS} pauses")

    def at_rest(self) -> dict[str, int]:
        """The least of several readings while no health check runs."""
        for container in self.checked:
            self.pause_between_checks(container)
        self.fill_audit_log()
        readings = []
        for _ in range(4):
            time.sleep(4)
            readings.append(self.read())
        self.node.swarm("unpause", *self.checked)
        return {name: min(reading[name] for reading in readings) for name in readings[0]}

    def read(self) -> dict[str, int]:
        daemon = Path(f"/proc/{self.node.pid}")
        processes = descendants(daemon)
        descriptors = 0
        memory = {"Daemon, kB": 0, "Shims, kB": 0, "Others, kB": 0}
        for process in processes:
            # It may have exited meanwhile.
            with suppress(OSError, IndexError):
                descriptors += len(list((process / "fd").iterdir()))
                kilobytes = int((process / "smaps_rollup").read_text().split("\nPss_Anon:")[1].split()[0])
                memory[memory_column(process, daemon)] += kilobytes
        metrics = self.node.get("/metrics")
        # The daemon's cgroup in each hierarchy, which has those of all containers.
        # Unlike a glob, the walk survives the removal of other programs' cgroups.
        cgroups = [Path(it) for it, _, _ in os.walk("/sys/fs/cgroup") if Path(it).name.startswith(self.checked[0])]
        enter = ("nsenter", f"--net={daemon}/ns/net")
        return {
            "Data files": count_files(self.node.binary.parent / "data"),
            "Run files": count_files(Path(self.node.socket).parent),
            "Cgroup files": sum(count_files(cgroup.parent) for cgroup in cgroups),
            "Processes": len(processes),
            "Descriptors": descriptors,
            "Mounts": len((daemon / "mountinfo").read_text().splitlines()),
            "Rules": len(run(*enter, "nft", "list", "ruleset").replace(",", "\n").splitlines()),
            "Links": len(run(*enter, "ip", "-oneline", "link").splitlines()),
            "Store, bytes": json.loads(self.node.get("/swarm/status"))["Store"]["Bytes"],
            **memory,
            "Allocated, kB": gauge(metrics, "swarm_heap_allocated_bytes") // 1024,
            FREE: gauge(metrics, "swarm_heap_free_bytes") // 1024,
        }


def memory_column(process: Path, daemon: Path) -> str:
    """The others are the data path, the proxy, the relay and the containers."""
    if process == daemon:
        return "Daemon, kB"
    return "Shims, kB" if b"shim" in (process / "cmdline").read_bytes() else "Others, kB"


def gauge(metrics: bytes, name: str) -> int:
    line = next(line for line in metrics.decode().splitlines() if line.startswith(name))
    return int(float(line.split()[-1]))


def descendants(process: Path) -> list[Path]:
    found = [process]
    with suppress(OSError):
        for children in process.glob("task/*/children"):
            for pid in children.read_text().split():
                found += descendants(Path("/proc", pid))
    return found


def count_files(top: Path) -> int:
    """Every inode below `top`: files, directories, links and sockets."""
    return sum(len(directories) + len(files) for _, directories, files in os.walk(top))


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: ageing.py SWARM_BINARY")
    # glibc counts the freed blocks in each thread's cache as allocated. Those caches fill slowly, by up to 235 kB each.
    os.environ["GLIBC_TUNABLES"] = "glibc.malloc.tcache_count=0"
    with ExitStack() as cleanup:
        work = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="ageing", dir="/var/tmp"))).resolve()
        work.chmod(0o755)
        node = Node("ageing", Path(sys.argv[1]), work, cleanup)
        node.import_image(work)
        # With the default, the Raft log would not be compacted within the first half.
        node.swarm("update", "--snapshot-interval", "200")
        ageing = Ageing(node, work)
        ageing.fill_removed_volumes()
        readings: list[dict[str, int]] = []
        for number in range(1, BATCHES + 1):
            ageing.batch(number)
            readings.append(ageing.at_rest())
            if number == 1:
                print_row(["Batch", *readings[0]])
            print_row([str(number), *map(str, readings[-1].values())])
        print(
            f"{ageing.health_checks()} health checks, {ageing.restarts} restarts, {DEPLOYS} deploys, {STREAMS} streams"
        )
    if uncounted := [name for name, value in readings[0].items() if value == 0]:
        sys.exit(f"nothing was counted: {'; '.join(uncounted)}")
    grown = [
        name
        for name in readings[0]
        if name != FREE
        and min(reading[name] for reading in readings[-2:])
        > max(reading[name] for reading in readings[: BATCHES // 2]) * (1 + TOLERANCE.get(name, 0))
    ]
    if grown:
        sys.exit(f"grew in the second half: {'; '.join(grown)}")


if __name__ == "__main__":
    main()
