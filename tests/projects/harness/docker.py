"""A Docker daemon with a /run of its own, so that the cluster's hosts do not see its socket."""

import json
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

from harness.images import ARCHIVES
from harness.process import run, wait_for

TOOLS = ARCHIVES.parent
SCRIPT = 'mount -t tmpfs tmpfs /run; mount --make-rshared /; exec dockerd -H unix:///run/docker.sock "$@"'


class Docker:
    def __init__(self, work: Path, cleanup: ExitStack, *enter: str) -> None:
        """`enter` is a command that runs the daemon in another network namespace."""
        work.mkdir()
        features = {"containerd-snapshotter": os.environ.get("DOCKER_STORE") == "containerd"}
        (work / "daemon.json").write_text(json.dumps({"ip-forward-no-drop": True, "features": features}))
        self.address = f"unix://{work}/docker.sock"
        options = f"--data-root {work}/data --config-file {work}/daemon.json -H {self.address}".split()
        log = cleanup.enter_context((work / "dockerd.log").open("w"))
        daemon = subprocess.Popen(
            [*enter, "unshare", "--mount", "sh", "-ec", SCRIPT, "dockerd", *options],
            env=os.environ | {"PATH": f"{TOOLS}/docker-28/bin:{os.environ['PATH']}"},
            stdout=log,
            stderr=log,
        )
        cleanup.callback(daemon.wait)
        cleanup.callback(daemon.terminate)
        info = ["docker", "-H", self.address, "info"]
        wait_for("dockerd to respond", lambda: subprocess.run(info, capture_output=True).returncode == 0)

    def __call__(self, *arguments: str | Path) -> str:
        return run("docker", "-H", self.address, *arguments).stdout

    def compose(self, checkout: Path, *arguments: str) -> str:
        return run("docker-compose", "-H", self.address, "-f", checkout / "compose.yaml", *arguments).stdout
