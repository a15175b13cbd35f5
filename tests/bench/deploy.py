"""Measures `swarm deploy` over SSH with a round trip of 50 ms, beside Docker Compose.

Run it with `make bench-deploy`; docs/internals/benchmarks.md has the method.
"""

import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from proxy import TOOLS, print_row, run, wait_until

ROUNDS = 5
CLUSTER = "deploybench"
REQUEST_INTERVAL_SECONDS = 0.01

DOCKERFILE = """FROM scratch
COPY busybox /busybox
CMD ["/busybox", "httpd", "-f", "-p", "8080", "-h", "/www"]
COPY index.html /www/index.html
"""
# With `init`, the server exits on SIGTERM, so neither side waits for a grace period.
COMPOSE_FILE = """services:
  web:
    build: .
    image: localhost/shop:latest
    init: true
    ports: ["8080:8080"]
    x-routes: [{host: shop.test, port: 8080, tls: "off"}]
"""


def script(path: Path, body: str) -> None:
    path.write_text(f"#!/bin/bash\n{body}\n")
    path.chmod(0o755)


class Laptop:
    """A project, a Buildah that records when it runs, and an `ssh` that reaches this machine over the slow link."""

    def __init__(self, work: Path) -> None:
        self.work, self.project, self.builds = work, work / "shop", work / "builds"
        for name in ("shop", "bin", "remote"):
            (work / name).mkdir()
        shutil.copy(shutil.which("busybox") or "/bin/busybox", self.project / "busybox")
        (self.project / "Dockerfile").write_text(DOCKERFILE)
        (self.project / "compose.yaml").write_text(COMPOSE_FILE)
        storage = f"--root {work}/store --runroot {work}/run --storage-driver vfs"
        record = f'echo "$start $EPOCHREALTIME $1" >> {self.builds}'
        script(
            work / "bin/buildah",
            f'start=$EPOCHREALTIME; {shutil.which("buildah")} {storage} "$@"; code=$?; {record}; exit $code',
        )
        self.set_up_ssh()
        os.environ.update(PATH=f"{work}/bin:{os.environ['PATH']}", HOME=str(work), SWARM_BUILDER="buildah")
        os.chdir(self.project)

    def set_up_ssh(self) -> None:
        work, packages = self.work, TOOLS / "bare-host/usr"
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", work / "key")
        # This process has a mount namespace of its own. The login shell reads no profile.
        (work / "passwd").write_text(f"root:x:0:0::{work}:/bin/sh\nsshd:x:999:65534::/run/sshd:/bin/false\n")
        run("mount", "--bind", work / "passwd", "/etc/passwd")
        Path("/run/sshd").mkdir()
        (work / "sshd_config").write_text(
            f"HostKey {work}/key\nAuthorizedKeysFile {work}/key.pub\nStrictModes no\nSetEnv PATH={work}/remote:/bin\n"
        )
        libraries = ":".join(str(path) for path in packages.glob("lib/*-linux-gnu"))
        sshd = f"env LD_LIBRARY_PATH={libraries} {packages}/sbin/sshd -i -f {work}/sshd_config"
        (work / "ssh_config").write_text(
            f"ProxyCommand {sys.executable} -SB {Path(__file__).resolve().with_name('slow_link.py')} {sshd}\n"
            f"IdentityFile {work}/key\nUserKnownHostsFile /dev/null\nStrictHostKeyChecking no\nLogLevel error\n"
        )
        script(work / "bin/ssh", f'exec {shutil.which("ssh")} -F {work}/ssh_config "$@"')

    def builder_runs(self) -> list[tuple[float, float, str]]:
        lines = [line.split() for line in self.builds.read_text().splitlines()]
        return [(float(start), float(end), command) for start, end, command in lines]


@dataclass(frozen=True)
class Subject:
    deploy: Callable[[], object]
    address: str
    port: int

    def page(self) -> str | None:
        """None if the request fails."""
        connection = HTTPConnection(self.address, self.port, timeout=5)
        try:
            connection.request("GET", "/", headers={"Host": "shop.test"})
            response = connection.getresponse()
            return response.read().decode() if response.status == 200 else None
        except (OSError, HTTPException):
            return None
        finally:
            connection.close()


def start_swarm(binary: Path, work: Path, cleanup: ExitStack) -> Subject:
    run(binary, "dev", "up", "--name", CLUSTER, "--nodes", "3", "--managers", "3", "--data-root", work / "swarm")
    cleanup.callback(run, binary, "dev", "down", "--name", CLUSTER)
    socket = f"unix:///run/swarm-dev/{CLUSTER}/1/swarm.sock"
    script(work / "remote/swarm", f'SWARM_HOST={socket} exec {binary} "$@"')
    address = run(binary, "-H", socket, "node", "inspect", "--format", "{{.Status.Addr}}", "self").strip()
    return Subject(lambda: run(binary, "-H", "ssh://root@host.test", "deploy"), address, 80)


def start_docker(work: Path, cleanup: ExitStack) -> Subject:
    os.environ["PATH"] += f":{TOOLS}:/usr/sbin"
    path, socket = f"{TOOLS}/docker-28/bin:{os.environ['PATH']}", f"unix://{work}/docker.sock"
    docker = shutil.which("docker", path=path) or "docker"
    (work / "daemon.json").write_text("{}")
    options = f"--data-root {work}/docker --exec-root /run/docker --config-file {work}/daemon.json -H {socket}"
    log = cleanup.enter_context((work / "dockerd.log").open("w"))
    cleanup.callback(lambda: subprocess.run(["umount", "--quiet", "--lazy", work / "docker"]))
    daemon = subprocess.Popen(["dockerd", *options.split()], env=os.environ | {"PATH": path}, stdout=log, stderr=log)
    cleanup.callback(daemon.wait)
    cleanup.callback(daemon.terminate)
    info = [docker, "-H", socket, "info"]
    wait_until("dockerd responds", lambda: subprocess.run(info, capture_output=True).returncode == 0)
    script(work / "remote/docker", f'DOCKER_HOST={socket} exec {docker} "$@"')
    loaded = [""]

    def deploy() -> None:
        image = run("buildah", "build", "--quiet", "--layers", "--tag", "shop", ".").split()[-1]
        if image != loaded[0]:
            (work / "image.tar").unlink(missing_ok=True)
            run("buildah", "push", image, f"docker-archive:{work}/image.tar:localhost/shop:latest")
            run(docker, "-H", "ssh://root@host.test", "load", "--input", work / "image.tar")
            loaded[0] = image
        run("docker-compose", "-H", "ssh://root@host.test", "up", "--detach", "--no-build")

    return Subject(deploy, "127.0.0.1", 8080)


@dataclass(frozen=True)
class Round:
    live_seconds: float
    unchanged_seconds: float
    requests: int
    failures: int


def measure(laptop: Laptop, subject: Subject, text: str) -> Round:
    pages: list[tuple[float, str | None]] = []
    done = threading.Event()

    def request() -> None:
        while not done.wait(REQUEST_INTERVAL_SECONDS):
            page = subject.page()
            pages.append((time.time(), page))

    (laptop.project / "index.html").write_text(text)
    laptop.builds.write_text("")
    client = threading.Thread(target=request, daemon=True)
    client.start()
    subject.deploy()
    wait_until("the change is live", lambda: bool(pages) and pages[-1][1] == text)
    done.set()
    client.join()
    built = max(end for _, end, command in laptop.builder_runs() if command == "build")
    # From then on, every response is the new page.
    live = pages[max(at for at, (_, page) in enumerate(pages) if page != text) + 1][0]

    laptop.builds.write_text("")
    start = time.time()
    subject.deploy()
    unchanged = time.time() - start - sum(end - begin for begin, end, _ in laptop.builder_runs())
    return Round(live - built, unchanged, len(pages), sum(page is None for _, page in pages))


def report(ours: list[Round], theirs: list[Round]) -> None:
    print_row(["Measurement", "swarm deploy", "Docker Compose", "Ratio"])
    print("|---|---|---|---|")
    for name, field in [("Change, from the build's end until live", "live"), ("No change", "unchanged")]:
        times = [[getattr(it, f"{field}_seconds") for it in rounds] for rounds in (ours, theirs)]
        ratios = sorted(one / other for one, other in zip(*times, strict=True))
        cells = [f"{statistics.median(it):.2f} s ({min(it):.2f} to {max(it):.2f})" for it in times]
        print_row([name, *cells, f"{statistics.median(ratios):.2f}"])
    counts = [f"{sum(it.failures for it in all)} of {sum(it.requests for it in all)}" for all in (ours, theirs)]
    print_row(["Failed requests", *counts, ""])


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: scripts/isolate.sh python3 deploy.py SWARM_BINARY")
    if not Path("/run/hosts").exists():
        sys.exit("run this with scripts/isolate.sh, because it mounts over /etc/passwd")
    binary = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory(prefix="deploy", dir="/var/tmp") as directory, ExitStack() as cleanup:
        work = Path(directory).resolve()
        work.chmod(0o755)
        laptop = Laptop(work)
        subjects = [start_swarm(binary, work, cleanup), start_docker(work, cleanup)]
        (laptop.project / "index.html").write_text("first")
        for subject in subjects:
            subject.deploy()
        wait_until("both serve", lambda: all(subject.page() == "first" for subject in subjects))
        rounds: list[list[Round]] = [[], []]
        for turn in range(ROUNDS):
            for side in (turn % 2, 1 - turn % 2):
                rounds[side].append(measure(laptop, subjects[side], f"round {turn}, side {side}"))
                print(rounds[side][-1], file=sys.stderr)
        report(*rounds)


if __name__ == "__main__":
    main()
