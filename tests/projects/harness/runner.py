"""Runs tests, each on a cluster of its own."""

import os
import shutil
import signal
import socket
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from pathlib import Path

from harness.cluster import Cluster
from harness.deployment import Deployment
from harness.images import ARCHIVES
from harness.project import Project


def prepare(projects: Iterable[Project]) -> None:
    """Exits unless these projects can run here."""
    if len(socket.if_nameindex()) > 1 or not Path("/run/hosts").exists():
        sys.exit("run this as root under scripts/isolate.sh, which hides the machine's network and its Docker socket")
    if not all((ARCHIVES / f"{image}.pins").exists() for project in projects for image in project.images):
        sys.exit("the images are missing; run tests/projects/setup.sh")
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    os.environ["SWARM_BACKUP_PASSPHRASE"] = "a passphrase for the tests"
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def passes(binary: Path, project: Project, test: Callable[[Deployment], str]) -> bool:
    """Prints the summary that `test` returns, or its failure."""
    work = Path(tempfile.mkdtemp(prefix=f"projects-{project.name}-", dir="/var/tmp")).resolve()
    work.chmod(0o755)
    try:
        with ExitStack() as cleanup:
            summary = test(Deployment(Cluster(binary, work, cleanup), project))
    except Exception:
        print(f"FAIL {project.name}; logs are in {work}\n{traceback.format_exc()}", flush=True)
        return False
    shutil.rmtree(work)
    print(f"ok   {project.name}: {summary}", flush=True)
    return True
