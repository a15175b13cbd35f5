"""What `daily.py` measures on: a developer's machine with Docker, a cluster, and a slow link to both."""

from __future__ import annotations

import json
import os
import random
import shutil
import subprocess
import sys
import tarfile
import time
from contextlib import ExitStack
from io import BytesIO
from pathlib import Path

from proxy import TOOLS, run, wait_until

FILE_BYTES = 100_000
INITIAL_PATH = os.environ["PATH"]


def script(path: Path, body: str) -> None:
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)


class Machine:
    """A home directory with Docker's client and its plugins, and the root file system of busybox."""

    def __init__(self, binary: Path, work: Path) -> None:
        self.binary = binary
        self.work = work
        work.chmod(0o755)
        for name in ("bin", "remote", ".docker/cli-plugins"):
            (work / name).mkdir(parents=True)
        for plugin in ("docker-buildx", "docker-compose"):
            (work / ".docker/cli-plugins" / plugin).symlink_to(TOOLS / plugin)
        os.environ.update(HOME=str(work), PATH=f"{work}/bin:{TOOLS}/docker-28/bin:{INITIAL_PATH}:{TOOLS}:/usr/sbin")
        root = work / "busybox"
        for name in ("bin", "tmp"):
            (root / name).mkdir(parents=True)
        shutil.copy(shutil.which("busybox") or "/bin/busybox", root / "bin/busybox")
        for program in set(run(root / "bin/busybox", "--list").split()) - {"busybox"}:
            (root / "bin" / program).symlink_to("busybox")
        self.busybox = work / "busybox.tar"
        run("tar", "-C", root, "-cf", self.busybox, ".")

    def ssh_address(self, cluster: Cluster, docker: Docker) -> str:
        """Sets up an `ssh` that reaches both daemons over the slow link."""
        work = self.work
        packages = TOOLS / "bare-host/usr"
        script(work / "remote/swarm", f'SWARM_HOST={cluster.socket} exec {self.binary} "$@"')
        script(work / "remote/docker", f'DOCKER_HOST={docker.socket} exec {shutil.which("docker")} "$@"')
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", work / "key")
        # This process has a mount namespace of its own. The login shell reads no profile.
        (work / "passwd").write_text(f"root:x:0:0::{work}:/bin/sh\nsshd:x:999:65534::/run/sshd:/bin/false\n")
        run("mount", "--bind", work / "passwd", "/etc/passwd")
        Path("/run/sshd").mkdir(exist_ok=True)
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
        return "ssh://root@host.test"


class Docker:
    """It runs Compose's containers, and builds for both sides."""

    def __init__(self, machine: Machine, has_containerd_store: bool, cleanup: ExitStack) -> None:
        self.machine = machine
        work = machine.work
        self.socket = f"unix://{work}/docker.sock"
        settings = {"ip-forward-no-drop": True, "features": {"containerd-snapshotter": has_containerd_store}}
        (work / "daemon.json").write_text(json.dumps(settings))
        options = ["--data-root", work / "docker", "--config-file", work / "daemon.json", "-H", self.socket]
        log = cleanup.enter_context((work / "dockerd.log").open("w"))
        cleanup.callback(lambda: subprocess.run(["umount", "--quiet", "--lazy", work / "docker"]))
        daemon = subprocess.Popen(["dockerd", *map(str, options)], stdout=log, stderr=log)
        cleanup.callback(daemon.wait)
        cleanup.callback(daemon.terminate)
        os.environ["DOCKER_HOST"] = self.socket
        wait_until("dockerd responds", lambda: subprocess.run(["docker", "info"], capture_output=True).returncode == 0)
        run("docker", "import", machine.busybox, "busybox:bench")

    def import_base(self, megabytes: int) -> str:
        """Returns the name of an image with busybox and files that compress to about half, as programs do."""
        name = f"base:{megabytes}"
        base = self.machine.work / "base.tar"
        shutil.copy(self.machine.busybox, base)
        generator = random.Random(1)
        with tarfile.open(base, "a") as archive:
            for number in range((megabytes * 1_000_000 - self.machine.busybox.stat().st_size) // FILE_BYTES):
                entry = tarfile.TarInfo(f"opt/{number // 100}/{number}")
                entry.size = FILE_BYTES
                archive.addfile(entry, BytesIO(generator.randbytes(FILE_BYTES // 2).ljust(FILE_BYTES)))
        run("docker", "import", base, name)
        base.unlink()
        return name


class Cluster:
    """All its hosts are managers, and have the image `busybox:bench`."""

    def __init__(self, machine: Machine, name: str, hosts: int, cleanup: ExitStack) -> None:
        self.name = name
        binary = machine.binary
        sizes = ("--nodes", str(hosts), "--managers", str(hosts))
        run(binary, "dev", "up", "--name", name, *sizes, "--data-root", machine.work / f"swarm-{name}")
        cleanup.callback(run, binary, "dev", "down", "--name", name)
        sockets = [f"unix:///run/swarm-dev/{name}/{number}/swarm.sock" for number in range(1, hosts + 1)]
        for socket in sockets:
            run(binary, "-H", socket, "image", "import", machine.busybox, "busybox:bench")
        self.socket = sockets[0]
        self.address = run(binary, "-H", self.socket, "node", "inspect", "--format", "{{.Status.Addr}}", "self").strip()

    def cpu_seconds(self) -> float:
        """Of the daemons."""
        hosts = json.loads(Path(f"/run/swarm-dev/{self.name}/state.json").read_text())["hosts"]
        # The clock that clock_getcpuclockid(3) returns.
        return sum(time.clock_gettime((~host["daemon"]["pid"] << 3) | 2) for host in hosts)
