"""The projects of real software, moved from another host with a fresh checkout."""

import json
import shutil
import tarfile
from pathlib import Path

from harness.deployment import SOURCES, Deployment, eventually
from harness.images import ARCHIVES, INSTRUCTIONS
from harness.process import check, check_equal, run
from harness.project import Project
from moves.site import OLD_HOST, Site

# The servers rewrite these when they start.
TRANSIENT = (
    "pg_stat",
    "pg_internal.init",
    "recovery.dets",
    "clean.dot",
    ".ets",
    ".wal",
    ".LOG",
    ".DCL",
    "plugins-expand",
)


def compare_files(site: Site, volume: str, original: Path) -> None:
    """The application runs again, so contents are compared where it has not written since."""
    site.swarm("volume", "export", "-o", str(site.work / "volume.tar"), volume)
    with tarfile.open(site.work / "volume.tar") as archive:
        members = {Path(member.name): member for member in archive}
        paths = [path for path in (original, *original.rglob("*")) if not any(part in str(path) for part in TRANSIENT)]
        check(len(paths) > 1, f"{original} is empty")
        for path in paths:
            old, new = path.lstat(), members[path.relative_to(original)]
            check_equal(
                f"owner and mode of {path}",
                (new.uid, new.gid, new.mode),
                (old.st_uid, old.st_gid, old.st_mode & 0o7777),
            )
            if new.isfile() and new.mtime == int(old.st_mtime) and (content := archive.extractfile(new)):
                check(content.read() == path.read_bytes(), f"{path} has another content")


def move(project: Project, site: Site) -> None:
    site.start_docker()
    deployment, server = Deployment(site.cluster, project), site.work / "server" / project.name
    site.checkout = deployment.checkout
    for checkout in (server, site.checkout):
        shutil.copytree(SOURCES / project.name, checkout)
    run("git", "-C", site.checkout, "init", "--quiet")
    run("git", "-C", site.checkout, "add", ".")
    project.prepare(server)
    for image in project.images:
        changes = [f"--change={instruction}" for instruction in INSTRUCTIONS[image]]
        site.docker("import", *changes, ARCHIVES / f"{image}.tar", f"projects/{image}:1")
    site.docker.compose(server, "up", "--detach")
    eventually(lambda: project.request(OLD_HOST, "GET", project.ready_path))
    project.initialize(OLD_HOST)
    records = ["before-1", "before-2"]
    for record in records:
        project.write(OLD_HOST, record)
    eventually(lambda: project.verify(OLD_HOST, records))

    site.move()
    check_equal("running under Docker", site.docker("ps", "--quiet"), "")
    for name in project.volumes:
        volume = f"{project.name}_{name}"
        original = server / name.removeprefix("dir-").removeprefix("files-")
        if not original.exists():
            original = Path(json.loads(site.docker("volume", "inspect", volume))[0]["Mountpoint"])
        compare_files(site, volume, original)
    deployment.records = list(records)
    deployment.verify()
    deployment.write()
    deployment.verify()
    deployment.deploy_unchanged()

    site.swarm("deploy", "--undo", status=1)
    site.swarm("deploy", "--undo", "--yes")
    eventually(lambda: project.verify(OLD_HOST, records))
