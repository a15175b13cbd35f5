"""Deploys Compose projects of real software, each in a new cluster, and checks that they keep their data.

usage: scripts/isolate.sh python3 -B tests/projects/main.py SWARM_BINARY [NAME...]
Run it as root, after tests/projects/setup.sh.
"""

import sys
import time
from contextlib import suppress
from pathlib import Path

from clients import PROJECTS
from harness.deployment import Deployment
from harness.process import Failure
from harness.runner import passes, prepare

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


def main() -> None:
    names = sys.argv[2:] or list(PROJECTS)
    if len(sys.argv) < 2 or not set(names) <= PROJECTS.keys():
        sys.exit(f"{__doc__}Names: {' '.join(PROJECTS)}")
    prepare(PROJECTS[name] for name in names)
    results = [passes(Path(sys.argv[1]).resolve(), PROJECTS[name], test) for name in names]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
