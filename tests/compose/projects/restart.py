"""What comes back after a crash or an exit."""

import time

from catalogue import project
from container import QUIET
from project import Project, Seen

POLICIES = ("always", "unless-stopped", "on-failure", "no")


def start_each_policy(p: Project, port: int) -> None:
    for policy in POLICIES:
        p.service(policy, restart=policy)
    p.service("unset")
    p.service("unset-with-port", ports=[f"{port}:80"])
    p.up()


def restarted(p: Project) -> dict[str, bool]:
    time.sleep(QUIET)
    entries = p.journal.take("always start")
    return {name: f"{name} start" in entries for name in p.services}


@project
def crash(p: Project) -> Seen:
    start_each_policy(p, 8111)
    for name in p.services:
        p[name].crash()
    yield "restarted", restarted(p)
    p.up("no")
    yield "after a deploy", p.running()


@project
def exit_zero(p: Project) -> Seen:
    start_each_policy(p, 8112)
    for name in p.services:
        p[name].exit_with_zero()
    yield "restarted", restarted(p)
    p.deploy(check=True)
    yield "after a deploy", {name: bool(p.listing(name)) for name in p.services}


@project
def attempts(p: Project) -> Seen:
    p.service("job", restart="on-failure:2", command="sh -c 'note start; exit 3'")
    yield "the deploy succeeds", p.deploy()
    yield "starts", p.journal.take("job start", "job start", "job start")
    yield "one more", p.journal.gets("job start", QUIET)


@project
def identity(p: Project) -> Seen:
    p.service("db", restart="always", command="sh -c 'echo started; exec serve'")
    p.service("web", depends_on=["db"])
    p.up()
    before, address = p["db"], p["web"].resolve("db")[0]
    yield "journal", p.crash("db")
    yield "same container", p["db"] == before
    yield "restart count", p["db"].inspect()["RestartCount"]
    yield "log", p.engine.docker(f"logs {p.name}-db-1")
    yield "by the address resolved earlier", p["web"].fetch(address)
    yield "the dependant stops", p.journal.gets("web TERM", QUIET / 2)
