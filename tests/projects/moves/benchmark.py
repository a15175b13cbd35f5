"""Compares the copy of a 1 GB volume with a tar pipe between the same disks, in five interleaved rounds."""

import json
import re
import shutil
import sys
import time
from statistics import median

from harness.process import run
from moves.site import Site
from moves.small import SERVICE

ROUNDS = 5
# Runs a command, and prints its peak memory in KiB.
PEAK = """import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)"""


def measure(site: Site) -> None:
    site.start_docker()
    site.import_busybox()
    # On the node that the client is connected to, as the pipe has one hop too.
    deploy = {"placement": {"constraints": ["node.hostname==projects-1"]}}
    services = {"db": SERVICE | {"volumes": ["data:/state"], "deploy": deploy}}
    site.write("compose.yaml", json.dumps({"services": services, "volumes": {"data": {}}}))
    site.docker.compose(site.checkout, "up", "--detach")
    source, target = (
        site.docker("volume", "inspect", "--format={{.Mountpoint}}", "shop_data").strip(),
        site.work / "copy",
    )
    run("sh", "-ec", 'cd "$0"; head -c 1000000000 /dev/urandom | split -b 1000000', source)
    rounds = []
    for _ in range(ROUNDS):
        target.mkdir()
        run("sync")
        began = time.monotonic()
        run("bash", "-eo", "pipefail", "-c", 'tar -C "$0" -c . | tar -C "$1" -x; sync -f "$1"', source, target)
        pipe = time.monotonic() - began
        shutil.rmtree(target)
        run("sync")
        done = run(sys.executable, "-c", PEAK, *site.command("deploy", "--from", site.docker.address))
        ours = float(re.findall(r"Copied shop_data: .* in (\S+) s", done.stderr)[0])
        rounds.append((ours, pipe, int(done.stdout.split()[-1]) * 1024 / 1e6))
        print("move {:.2f} s, tar pipe {:.2f} s, client {:.0f} MB".format(*rounds[-1]), flush=True)
        site.swarm("deploy", "--undo", "--yes")
        site.remove_volumes()
    print(f"median ratio {median(ours / pipe for ours, pipe, _ in rounds):.2f}")
