"""Takes back a Django migration that drops a column, under numbered writes, kills, power cuts and on a full disk.

usage: scripts/isolate.sh python3 -B tests/projects/undo.py SWARM_BINARY [plain | disk | PARTY | PHASE | PARTY-PHASE]...
Run it as root, after tests/projects/setup.sh.
"""

import json
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException
from itertools import product
from threading import Event

from clients.django import Django
from harness.deployment import Deployment, eventually
from harness.power import PoweredCluster
from harness.process import Failure, check, check_equal, run
from harness.standby import Write, Writer, test_cluster

PARTIES = ("client", "leader", "node")
DEPLOY_PHASES = ("checkpoint", "migration")
UNDO_PHASES = ("downloading", "stopping", "installing", "starting")
MIB = 1 << 20

# Only a request sets a digest, so nothing can compute a lost one again.
URLS = """
import json
from django.db import connection
from django.http import JsonResponse
from django.urls import path
from notes.models import Note

VERSION = {version}

def notes(request):
    if request.method == "POST":
        text = json.loads(request.body)["text"]
        Note.objects.create(text=text, **(dict(digest=text.upper()) if VERSION == 1 else dict()))
        return JsonResponse(dict())
    return JsonResponse(dict((note.text, getattr(note, "digest", None)) for note in Note.objects.all()))

def versions(request):
    columns = connection.introspection.get_table_description(connection.cursor(), "notes_note")
    return JsonResponse(dict(code=VERSION, data=1 if "digest" in [column.name for column in columns] else 2))

urlpatterns = [path("notes", notes), path("versions", versions)]
"""
VERSION_2 = {
    "models.py": """from django.db import models
class Note(models.Model):
    text = models.TextField(primary_key=True)
""",
    "worker.py": "import time\ntime.sleep(99999)\n",
    "migrations/0002_drop.py": """
from django.db import migrations
class Migration(migrations.Migration):
    dependencies = [("notes", "0001_initial")]
    operations = [migrations.RemoveField("Note", "digest")]
""",
}


class Notes(Django):
    timeout = 3


class Site:
    """Three managers, and a worker that has the project."""

    def __init__(self, cluster: PoweredCluster) -> None:
        self.cluster, self.project = cluster, Notes()
        self.node = list(cluster.machines)[-1]
        self.address = cluster.host(self.node)["Address"]
        cluster.swarm("node", "demote", self.node)
        for manager in list(cluster.machines)[:-1]:
            cluster.swarm("node", "update", "--availability=drain", manager)
        self.deployment = Deployment(cluster, self.project)
        self.deployment.install()
        self.code = self.deployment.checkout / "app/notes"
        self.writer = Writer(self.project, 0.05)
        (self.code / "urls.py").write_text(URLS.format(version=1))
        self.deployment.deploy()
        (self.code / "urls.py").write_text(URLS.format(version=2))
        for name, text in VERSION_2.items():
            (self.code / name).write_text(text)
        run("git", "-C", self.deployment.checkout, "add", "app")
        self.deploy = ("deploy", "--accept=migration-undone", f"--file={self.deployment.files[0]}")
        self.undo = ("undo", "--yes", "django")

    def versions(self) -> tuple[int, int]:
        """Those of the code and of the data."""
        found = self.project.request_json(self.address, "GET", "/versions")
        return found["code"], found["data"]

    def wait_until_at(self, version: int) -> None:
        eventually(lambda: check_equal("the versions of the code and the data", self.versions(), (version, version)))

    def write_some(self) -> list[Write]:
        """All writes so far, of which one is new."""
        self.writer.wait_for_write(time.time())
        return list(self.writer.writes)

    def check_has(self, writes: list[Write], version: int) -> None:
        self.wait_until_at(version)
        notes = self.project.request_json(self.address, "GET", "/notes")
        wanted = {write.record: write.record.upper() if version == 1 else None for write in writes}
        wrong = {record for record, digest in wanted.items() if notes.get(record, "missing") != digest}
        check(not wrong, f"{len(wrong)} of {len(wanted)} acknowledged rows are missing or lack their value")

    @contextmanager
    def code_always_fits_data(self) -> Iterator[None]:
        stop, seen = Event(), set[tuple[int, int]]()

        def watch() -> None:
            while not stop.wait(0.02):
                with suppress(Failure, OSError, HTTPException):
                    seen.add(self.versions())

        with ThreadPoolExecutor() as pool:
            thread = pool.submit(watch)
            try:
                yield
            finally:
                stop.set()
                thread.result()
        check(seen and seen <= {(1, 1), (2, 2)}, f"these versions of code and data have served: {seen}")

    def leader(self) -> str:
        return next(node["Hostname"] for node in self.cluster.rows("node", "ls") if node["ManagerStatus"] == "Leader")

    def detector(self, phase: str) -> Callable[[], bool]:
        """What tells that the phase has begun. It must be quick, because most phases are short."""
        machine = self.cluster.machines[self.node]
        if phase in ("checkpoint", "downloading"):
            copies = partial(machine.data.glob, "volumes/.transfer/scratch/*/_data/base")
            earlier = set(copies())
            return lambda: bool(set(copies()) - earlier)
        if phase == "migration":
            containers = self.deployment.containers()
            return lambda: bool(self.deployment.containers() - containers)
        leader = self.cluster.machines[self.leader()]

        def has_step() -> bool:
            client = HTTPConnection("swarm")
            with leader.connect() as client.sock:
                client.request("GET", "/restores")
                restores = json.load(client.getresponse())
            return any(stack["Step"] == phase for restore in restores for stack in restore["Stacks"])

        return has_step

    def interrupt(self, command: tuple[str, ...], party: str, phase: str) -> None:
        """Runs the command through the leader. In the phase, kills it or cuts the power of a host for a moment."""
        cluster, leader = self.cluster, self.leader()
        has_begun = self.detector(phase)
        line = [str(cluster.binary), "-H", f"unix://{cluster.host(leader)['Socket']}", *command]
        with (cluster.work / "commands.log").open("a") as log, subprocess.Popen(line, stdout=log, stderr=log) as client:
            try:
                while not has_begun():
                    check(client.poll() is None, f"{command[0]} has ended before the phase {phase}")
                    time.sleep(0.001)
                if party != "client":
                    victim = leader if party == "leader" else self.node
                    cluster.power_off(victim)
                    cluster.power_on(victim)
                    cluster.wait_until_state(victim, "ready")
            finally:
                client.kill()

    def wait_for_restores(self) -> list[str]:
        """Their states, oldest first."""

        def states() -> list[str]:
            return [restore["State"] for restore in self.cluster.rows("backup", "restores")]

        eventually(lambda: check(set(states()) <= {"succeeded", "failed"}, f"a restore goes on: {states()}"), 300)
        return states()

    def history(self) -> list[dict[str, str]]:
        """Newest first."""
        return self.cluster.rows("stack", "history", "django")

    def wait_for_release(self) -> None:
        eventually(lambda: check(self.history()[0]["Outcome"] != "in progress", "a release goes on"), 300)


def undo_and_redo(site: Site, cut: tuple[str, str] | None) -> str:
    """Begins and ends at version 1."""
    cluster, result = site.cluster, "finished by itself"
    with site.writer.running(site.address):
        before = site.write_some()
        cluster.swarm(*site.deploy)
        site.wait_until_at(2)
        later = site.write_some()
        with site.code_always_fits_data():
            if cut:
                site.interrupt(site.undo, *cut)
            else:
                cluster.swarm(*site.undo)
            if site.wait_for_restores()[-1] == "failed":
                result = "had to be repeated"
                cluster.swarm(*site.undo)
            site.check_has(before, 1)
    with site.code_always_fits_data():
        cluster.swarm(*site.undo)
        site.check_has(later, 2)
        cluster.swarm(*site.undo)
        site.check_has(before, 1)
    site.writer.writes = before
    return f"the undo {result}; {len(before)} values came back, and {len(later) - len(before)} later rows with its undo"


def cut_deploy(site: Site, party: str, phase: str) -> str:
    """Whatever the deploy has changed, a checkpoint has all that was written before it."""
    with site.writer.running(site.address):
        before = site.write_some()
        revision = site.history()[0]["Revision"]
        site.interrupt(site.deploy, party, phase)
        # The manager may go on without its client.
        time.sleep(5)
        site.wait_for_release()
        is_deployed = site.history()[0]["Revision"] != revision
        if is_deployed:
            site.cluster.swarm(*site.undo)
        site.check_has(before, 1)
    site.writer.writes = before
    return f"{'deployed and undone' if is_deployed else 'nothing was deployed'}; {len(before)} values are there"


def fill_disk(site: Site) -> str:
    """The database's container writes more than is free, and less than the trash can give back."""
    cluster, disk = site.cluster, site.cluster.machines[site.node].data
    write = ("exec", "django-db-1", "dd", "if=/dev/zero", "bs=1M", "conv=fsync")
    cluster.swarm(*write, "of=/var/lib/postgresql/data/first", "count=250")
    for _ in range(3):
        cluster.swarm("stack", "checkpoint", "django")
    entries = len(cluster.rows("volume", "ls", "--trash"))
    ballast = disk / "ballast"
    run("fallocate", f"--length={shutil.disk_usage(disk).free - 500 * MIB}", ballast)
    with site.writer.running(site.address):
        cluster.swarm(*write, "of=/var/lib/postgresql/data/second", "count=900")
        site.check_has(site.write_some(), 1)
    left = len(cluster.rows("volume", "ls", "--trash"))
    status = (cluster.binary, "-H", f"unix://{cluster.socket}", "status")
    eventually(
        lambda: check(b"deleted checkpoints" in subprocess.run(status, capture_output=True).stdout, "no problem")
    )
    ballast.unlink()
    cluster.swarm("exec", "django-db-1", "sh", "-c", "cd /var/lib/postgresql/data && rm first second")
    return f"wrote 900 MiB with 500 MiB free; {entries - left} of {entries} entries gave way"


def main() -> None:
    cases: dict[str, Callable[[Site], str]] = {"plain": partial(undo_and_redo, cut=None)}
    for party, phase in product(PARTIES, DEPLOY_PHASES):
        cases[f"{party}-{phase}"] = partial(cut_deploy, party=party, phase=phase)
    for party, phase in product(PARTIES, UNDO_PHASES):
        cases[f"{party}-{phase}"] = partial(undo_and_redo, cut=(party, phase))
    cases["disk"] = fill_disk
    wanted = set(sys.argv[2:] or cases)
    if len(sys.argv) < 2 or not wanted <= {*cases, *PARTIES, *DEPLOY_PHASES, *UNDO_PHASES}:
        sys.exit(f"{__doc__}Parties: {' '.join(PARTIES)}\nPhases: {' '.join(DEPLOY_PHASES + UNDO_PHASES)}")
    with test_cluster(sys.argv[1], hosts=4) as cluster:
        site = Site(cluster)
        for name, case in cases.items():
            if wanted & {name, *name.split("-")}:
                began = time.monotonic()
                try:
                    summary = case(site)
                except Exception as error:
                    error.add_note(f"Case: {name}")
                    raise
                print(f"ok   {name}: {summary}, {time.monotonic() - began:.0f} s", flush=True)


if __name__ == "__main__":
    main()
