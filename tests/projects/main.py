"""Deploys Compose projects of real software, each in a new cluster, and checks that they keep their data.

usage: scripts/isolate.sh python3 -B tests/projects/main.py SWARM_BINARY [NAME...]
Run it as root, after tests/projects/setup.sh.
"""

import os
import shutil
import signal
import socket
import sys
import tempfile
import time
import traceback
from contextlib import ExitStack, suppress
from pathlib import Path

from clients import PROJECTS
from harness.cluster import Cluster
from harness.deployment import Deployment
from harness.images import ARCHIVES
from harness.process import Failure
from harness.project import Project

STEPS = {
    "deploy": Deployment.install,
    "unchanged deploy": Deployment.deploy_unchanged,
    "crash": Deployment.crash,
    "redeploy": Deployment.redeploy,
    "volume move": Deployment.move_volumes,
    "lost host": Deployment.lose_host,
    "lost cluster": Deployment.lose_all_hosts,
}


def test(deployment: Deployment) -> str:
    times = []
    for name, step in STEPS.items():
        start = time.monotonic()
        try:
            step(deployment)
            if deployment.records:
                deployment.verify()
            deployment.write()
            deployment.verify()
        except Exception as error:
            error.add_note(f"Step: {name}")
            for command in ("ps", "logs"):
                with suppress(Failure):
                    deployment.cluster.swarm("stack", command, deployment.project.name)
            raise
        times.append(f"{name} {time.monotonic() - start:.0f} s")
    return ", ".join(times)


def passes(binary: Path, project: Project) -> bool:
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


def main() -> None:
    names = sys.argv[2:] or list(PROJECTS)
    if len(sys.argv) < 2 or not set(names) <= PROJECTS.keys():
        sys.exit(f"{__doc__}Names: {' '.join(PROJECTS)}")
    if len(socket.if_nameindex()) > 1 or not Path("/run/hosts").exists():
        sys.exit("run this as root under scripts/isolate.sh, which hides the machine's network and its Docker socket")
    if not all((ARCHIVES / f"{image}.pins").exists() for name in names for image in PROJECTS[name].images):
        sys.exit("the images are missing; run tests/projects/setup.sh")
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    os.environ["SWARM_BACKUP_PASSPHRASE"] = "a passphrase for the tests"
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    results = [passes(Path(sys.argv[1]).resolve(), PROJECTS[name]) for name in names]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
