"""Measures how long `swarm stack snapshots` takes for 20 volumes, beside plain restic.

Run it with `make bench-snapshots`; docs/internals/benchmarks.md has the method.
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from backup import IMAGES, ROUNDS
from metrics import Node
from proxy import TOOLS, print_row, run, wait_until
from restore import seconds

VOLUMES = [f"v{number}" for number in range(20)]
ACCESS_KEY = "bench-key"
SECRET_KEY = "bench-secret"


def start_s3(address: str, work: Path, cleanup: ExitStack) -> str:
    """Returns the address of an empty bucket in SeaweedFS."""
    credentials = [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]
    identity = {"name": "bench", "credentials": credentials, "actions": ["Admin", "Read", "Write", "List"]}
    (work / "s3.json").write_text(json.dumps({"identities": [identity]}))
    options = [f"-dir={work}", "-s3", f"-s3.config={work}/s3.json", "-master.telemetry=false", f"-ip={address}"]
    sizes = ["-master.volumeSizeLimitMB=256", "-volume.max=100"]
    log = cleanup.enter_context((work / "weed.log").open("w"))
    server = subprocess.Popen([TOOLS / "weed", "server", *options, *sizes], cwd=work, stdout=log, stderr=log)
    cleanup.callback(server.wait)
    cleanup.callback(server.kill)
    bucket = f"http://{address}:8333/backups"
    signature = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{ACCESS_KEY}:{SECRET_KEY}"]
    create = ["curl", "--fail", "--noproxy", "*", *signature, "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    wait_until(
        "the bucket exists", lambda: subprocess.run([*create, "-XPUT", bucket], capture_output=True).returncode == 0
    )
    return f"s3:{bucket}"


def back_up(node: Node, work: Path, name: str, target: str) -> None:
    """Creates a target and a stack with this name, and one backup."""
    node.swarm("backup", "target", "create", "--restic-image=restic:test", "--schedule=@yearly", name, target)
    service = {"image": Node.IMAGE, "volumes": [f"{volume}:/{volume}" for volume in VOLUMES]}
    volumes = {volume: {"x-backup": {"target": name}} for volume in VOLUMES}
    (work / "stack.yml").write_text(json.dumps({"services": {"app": service}, "volumes": volumes}))
    node.swarm("stack", "deploy", "--resolve-image=never", "--detach=false", "-c", work / "stack.yml", name)
    node.swarm("service", "exec", f"{name}_app", "/busybox", "touch", *(f"/{volume}/row" for volume in VOLUMES))
    node.swarm("stack", "backup", name)
    wait_until("restic has ended", lambda: "swarm-backup" not in node.swarm("ps"))


def list_with_restic(name: str, target: str) -> None:
    for volume in VOLUMES:
        run(TOOLS / "restic", "--repo", f"{target}/volumes/{name}_{volume}", "snapshots", "--no-cache", "--no-lock")


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: snapshots.py SWARM_BINARY")
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    os.environ["SWARM_BACKUP_PASSPHRASE"] = os.environ["RESTIC_PASSWORD"] = "a passphrase for the benchmark"
    os.environ.update(AWS_ACCESS_KEY_ID=ACCESS_KEY, AWS_SECRET_ACCESS_KEY=SECRET_KEY)
    with tempfile.TemporaryDirectory(prefix="snapshots", dir="/var/tmp") as directory, ExitStack() as cleanup:
        work = Path(directory)
        node = Node("snapshots", Path(sys.argv[1]).resolve(), work, cleanup)
        node.import_image(work)
        run(IMAGES, "restic", work / "restic.tar")
        node.swarm("image", "load", "-i", work / "restic.tar")
        for name in ("directory", "weed"):
            (work / name).mkdir()
        gateway = json.loads(Path("/run/swarm-dev/snapshots/state.json").read_text())["gateway"]
        targets = {"directory": str(work / "directory"), "s3": start_s3(gateway, work / "weed", cleanup)}
        print_row(["Target", "`stack snapshots`", "Plain restic", "Ratio"])
        print_row(["---"] * 4)
        for name, target in targets.items():
            back_up(node, work, name, target)
            sides = (partial(node.swarm, "stack", "snapshots", name), partial(list_with_restic, name, target))
            rounds = [[seconds(side) for side in sides] for _ in range(ROUNDS)]
            ours, plain = (statistics.median(column) for column in zip(*rounds, strict=True))
            print_row([name, f"{ours:.2f} s", f"{plain:.1f} s", f"{plain / ours:.1f}"])


if __name__ == "__main__":
    main()
