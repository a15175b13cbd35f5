"""A small project with each kind of mount, whose server lists all its files."""

import json
import shutil
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from harness.deployment import eventually
from harness.process import check, check_equal, run, wait_for
from moves.site import Site

SERVE = """trap exit TERM
mkdir -p /www/cgi-bin; cp /report /www/cgi-bin; chmod +x /www/cgi-bin/report
httpd -p 80 -h /www; sleep 1d & wait"""
REPORT = """#!/bin/sh
echo; hostname
for path in $(find /named /state /uploads /settings.txt /run/secrets/key 2>/dev/null | sort); do
    stat -c '%N %F %u:%g %a' $path; [ ! -f $path ] || echo $(stat -c %h $path) $(cat $path)
done
"""
FILL = """for at in /named /state /uploads; do
    cd $at; mkdir -m 750 dir; echo $at > dir/file; ln dir/file hard; ln -s nowhere soft; mkfifo pipe
    chown -R 33:44 .; chmod 710 .
done"""
SERVICE = {"image": "small:1", "command": ["sh", "-c", SERVE], "deploy": {"update_config": {"monitor": "1s"}}}
MOUNTS = ["named:/named", "./uploads:/uploads", "./report:/report:ro"]
# In the order of a move. The client logs each request before it sends it.
STEPS = (
    "/containers/create",
    "/stop",
    "Stopping db",
    "PUT /",
    "Copied shop_named",
    "+ service",
    "swarm.move-reader",
    "verify",
)


def write_project(site: Site, mounts: list[str]) -> None:
    web = SERVICE | {"restart": "always", "ports": ["8080:80"], "volumes": mounts, "depends_on": ["db"]}
    site.write("compose.yaml", json.dumps({"services": {"web": web, "db": SERVICE}, "volumes": {"named": {}}}))


def start(site: Site, on_a_node: bool) -> None:
    site.start_docker(on_a_node)
    site.import_busybox()
    site.write("report", REPORT)
    site.write("settings.txt", "shipped\n")
    write_project(site, [*MOUNTS, "./settings.txt:/settings.txt"])
    site.docker.compose(site.checkout, "up", "--detach")
    site.docker("exec", "shop-web-1", "sh", "-ec", f"{FILL}; echo edited >> /settings.txt")


def report(site: Site) -> str:
    with build_opener(ProxyHandler({})).open(
        f"http://{site.cluster.addresses[0]}:8080/cgi-bin/report", timeout=5
    ) as page:
        return str(page.read().decode())


def state(site: Site) -> list[str]:
    template = "--format={{.Name}} {{.State.Status}} {{.HostConfig.RestartPolicy.Name}}"
    containers = site.docker("inspect", template, *site.docker("ps", "--all", "--quiet").split())
    return sorted(containers.splitlines() + site.docker("volume", "ls", "--quiet").split())


def rejections(site: Site) -> None:
    """Each leaves Docker's side as it is."""
    start(site, on_a_node=False)
    before, original = state(site), (site.checkout / "compose.yaml").read_text()

    def rejected(phrase: str, *arguments: str) -> None:
        said = site.move(*arguments, status=1)
        check(phrase in said and "Nothing was stopped" in said, said)
        site.write("compose.yaml", original)

    check("web:/named" in site.move("--dry-run"), "the dry run does not list a volume")
    rejected("no container of project other, only of shop", "-p", "other")
    rejected("names no mount", "--no-copy", "web:/typo")
    write_project(site, MOUNTS)
    rejected("--no-copy 'web:/settings.txt'")
    site.write("compose.yaml", original.replace("small:1", "small:2"))
    rejected("runs small:1 under Docker")
    site.write(
        "compose.yaml", original.replace('"deploy": {', '"deploy": {"placement": {"constraints": ["node.id==x"]}, ')
    )
    rejected("would not start")
    site.docker("run", "--detach", "--name=other", "--volume=shop_named:/data", "small:1", "sleep", "1d")
    rejected("container other runs")
    site.docker("rm", "--force", "--volumes", "other")
    directories = list((site.work / "data").glob("*/*/volumes"))
    check_equal("directories of volumes", len(directories), 3)
    for directory in directories:
        run("mount", "-t", "tmpfs", "-o", "size=300m", "tmpfs", directory)
        site.cleanup.callback(run, "umount", "--lazy", directory)
    site.docker("exec", "shop-web-1", "dd", "if=/dev/zero", "of=/named/large", "bs=1M", "count=100")
    rejected("of free space on node")
    site.swarm("volume", "create", "shop_named")
    rejected("has these volumes already")
    check_equal("Docker's side", state(site), before)


def source_tree(site: Site) -> None:
    """The checkout and the old host have different files in a writable mount."""
    site.start_docker()
    site.import_busybox()
    site.write("report", REPORT)
    (site.checkout / "src").mkdir()
    for name in ("same", "edited", "installer"):
        site.write(f"src/{name}", "shipped")
    write_project(site, [*MOUNTS, "./src:/src"])
    server = shutil.copytree(site.checkout, site.work / "server" / site.checkout.name)
    run("git", "-C", site.checkout, "init")
    run("git", "-C", site.checkout, "add", ".")
    site.docker.compose(server, "create")
    check("web has never run" in site.move("--dry-run"), "no warning of a new anonymous volume")
    site.docker.compose(server, "start")
    site.docker("exec", "shop-web-1", "sh", "-ec", "rm /src/installer; printf changed > /src/edited")
    said = site.move()
    check("web:/src keeps Docker's version of edited;" in said and "web:/src gains installer;" in said, said)
    check("changedshipped" in site.swarm("compose", "exec", "web", "cat", "/src/edited", "/src/installer"), said)


def interruptions(site: Site) -> None:
    """On the host of a node, where the two sides need the same port."""
    start(site, on_a_node=True)
    before, files = state(site), report(site)
    check("/state/hard regular file 33:44" in files, files)

    def serves() -> None:
        eventually(lambda: check_equal("the files", report(site), files), timeout=20)

    def undo() -> None:
        site.swarm("deploy", "--undo", "--yes")
        check_equal("Docker's side", state(site), before)
        check_equal("services", site.cluster.rows("service", "ls"), [])
        serves()
        site.remove_volumes()

    for step in STEPS:
        site.move_until(step)
        undo()
        site.move_until(step)
        site.move()
        check_equal("running under Docker", site.docker("ps", "--quiet"), "")
        serves()
        undo()

    site.move_until("Copying shop_web.1-state")
    check("has not finished" in site.swarm("deploy", status=1), "a plain deploy starts on half of the data")
    site.docker.compose(site.checkout, "run", "--rm", "--no-deps", "web", "sh", "-c", "echo late > /named/late")
    check("copied again" in site.move(), "the move does not notice a write under Docker")
    eventually(lambda: check("1 late" in report(site), "a write during the interruption is lost"), timeout=20)
    site.swarm("deploy", "--undo", "--yes")
    check("has these volumes already" in site.move(status=1), "a second move overwrites what the cluster has written")


def deployed_elsewhere(site: Site) -> None:
    """The move is interrupted before it learns that a copy is complete, and somebody else deploys on that copy."""
    site.start_docker()
    site.import_busybox()
    db = SERVICE | {"volumes": MOUNTS[:1], "stop_grace_period": "1s"}
    site.write("compose.yaml", json.dumps({"services": {"db": db}, "volumes": {"named": {}}}))
    site.docker.compose(site.checkout, "up", "--detach")
    site.move_until("Copied shop_named")
    [path] = (site.work / ".swarm/projects").glob("**/moves/*.json")
    journal = json.loads(path.read_text())
    journal["phase"], journal["transfers"]["shop_named"]["stage"] = "Copying", "Sending"
    path.write_text(json.dumps(journal))
    # The containerd store does not show that the image was never pulled, so the move has not taken over its tag.
    site.docker("save", "--output", site.work / "saved.tar", "small:1")
    site.swarm("image", "load", "--cluster", "--input", str(site.work / "saved.tar"))
    site.swarm("stack", "deploy", "--detach=false", "-c", "compose.yaml", "shop")
    site.swarm("service", "exec", "shop_db", "sh", "-c", "echo newer > /named/row")
    site.swarm("stack", "rm", "--detach=false", "shop")

    check("add --yes" in site.swarm("deploy", "--undo", status=1), "the old side starts without a question")
    check("has these volumes already" in site.move(status=1), "the move replaces what the cluster has written")
    check("Keeping volume shop_named" in site.swarm("deploy", "--undo", "--yes"), "the volume is not kept")
    check("newer" in site.swarm("volume", "export", "shop_named"), "the cluster's write is lost")


def unreadable(site: Site) -> None:
    """Docker leaves files below a path of more than 4,096 bytes out of its archives."""
    start(site, on_a_node=False)
    before = state(site)
    volume = Path(site.docker("volume", "inspect", "--format={{.Mountpoint}}", "shop_named").strip())
    for place in (volume, site.checkout / "uploads"):
        run("mkdir", "-p", place.joinpath("deep", *["d" * 200] * 22))
        said = site.move(status=1)
        check("Docker cannot send all of" in said and "Nothing was stopped" in said, said)
        run("rm", "-r", place / "deep")
    check_equal("Docker's side", state(site), before)


def stack(site: Site) -> None:
    """From Docker Swarm. Its tasks use the host's network, because overlay networks need IPVS."""
    site.start_docker()
    site.import_busybox()
    site.write("report", REPORT)
    site.write("key", "a password")
    (site.checkout / "uploads").mkdir()
    site.docker("swarm", "init", "--advertise-addr=eth0")
    site.docker("secret", "create", "key", site.checkout / "key")
    site.docker("config", "create", "report", site.checkout / "report")
    common = SERVICE | {"networks": ["host"], "hostname": "web"}
    web = common | {"volumes": MOUNTS[:2], "secrets": ["key"], "configs": ["report"]}
    agent = common | {"deploy": {"mode": "global"}, "volumes": [{"type": "tmpfs", "target": "/state"}]}
    external = {
        kind: {name: {"external": True}}
        for kind, name in (("secrets", "key"), ("configs", "report"), ("networks", "host"))
    }
    site.write(
        "compose.yaml", json.dumps({"services": {"web": web, "agent": agent}, "volumes": {"named": {}}, **external})
    )
    site.docker("stack", "deploy", "--detach", "--resolve-image=never", "-c", site.checkout / "compose.yaml", "shop")

    def in_web(*command: str) -> str:
        wait_for("both tasks", lambda: len(site.docker("ps", "--quiet").split()) == 2)
        return site.docker("exec", site.docker("ps", "--quiet", "--filter=name=shop_web").strip(), *command)

    in_web("sh", "-ec", FILL)
    files = in_web("sh", "/report")
    check("a password" in files and "/state/hard" in files, files)
    site.move_until("Copied shop_named")
    site.move()
    check_equal("running under Docker", site.docker("ps", "--quiet"), "")
    check_equal("the files", site.cluster.swarm("service", "exec", "shop_web", "sh", "/report"), files)
    site.swarm("deploy", "--undo", "--yes")
    check_equal("a file under Docker", in_web("cat", "/named/hard"), "/named\n")


def two_hosts(site: Site) -> None:
    """From a Docker Swarm whose manager has a stale copy of the volume that a worker uses."""
    site.start_docker()
    site.import_busybox()
    worker = site.start_second_docker()
    site.docker("swarm", "init", "--advertise-addr=eth1")
    worker("swarm", "join", "--token", site.docker("swarm", "join-token", "-q", "worker").strip(), "198.51.100.1")
    site.docker("run", "--rm", "--network=none", "-vshop_named:/named", "small:1", "sh", "-c", "echo stale > /named/a")
    deploy = {"placement": {"constraints": ["node.role==worker"]}}
    db = SERVICE | {"networks": ["host"], "volumes": MOUNTS[:1]}
    rest = {"volumes": {"named": {}}, "networks": {"host": {"external": True}}}
    site.write("compose.yaml", json.dumps({"services": {"db": db | {"deploy": deploy}}, **rest}))
    site.docker("stack", "deploy", "--detach", "--resolve-image=never", "-c", site.checkout / "compose.yaml", "shop")

    def in_db(script: str) -> str:
        wait_for("the task", lambda: worker("ps", "--quiet") != "")
        return worker("exec", worker("ps", "--quiet").strip(), "sh", "-c", script)

    in_db("echo live > /named/a")
    site.write("compose.yaml", json.dumps({"services": {"db": db}, **rest}))
    check("--from" in site.move(status=1), "the error does not ask for the other host")
    site.move("--from", worker.address)
    check_equal("running under Docker", worker("ps", "--quiet"), "")
    check_equal("the file", site.cluster.swarm("service", "exec", "shop_db", "cat", "/named/a"), "live\n")
    site.swarm("deploy", "--undo", "--yes")
    check_equal("the file under Docker", in_db("cat /named/a"), "live\n")
