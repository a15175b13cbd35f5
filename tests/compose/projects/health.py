"""What a health check does to a container and its traffic."""

from app import HEALTH
from catalogue import project
from container import QUIET
from project import Project, Seen


@project
def never_passes(p: Project) -> Seen:
    p.service("web", healthcheck=HEALTH | {"test": "curl localhost", "retries": 2}, restart="always")
    p.service("client")
    yield "the deploy succeeds", p.deploy()
    p["web"].wait_for_health("unhealthy")
    yield "stopped", p.journal.gets("web TERM", QUIET)
    yield "response", p["client"].fetch("web")


@project
def slow_start(p: Project) -> Seen:
    p.service("db", env={"WARM_UP": 10}, healthcheck=HEALTH | {"retries": 2}, restart="always")
    p.deploy()
    p["db"].wait_for_health("healthy")
    yield "journal", p.journal.take("db ready")


@project
def fails_later(p: Project) -> Seen:
    check = HEALTH | {"retries": 2, "start_period": "30s", "start_interval": "1s"}
    for policy in ("always", "no"):
        p.service(policy, healthcheck=check, restart=policy)
    p.service("client")
    p.up()
    for policy in ("always", "no"):
        p[policy].wait_for_health("healthy")
        p[policy].sh("rm /dev/shm/healthy")
    p["no"].wait_for_health("unhealthy")
    yield "stopped", {policy: p.journal.gets(f"{policy} TERM", QUIET) for policy in ("always", "no")}
    yield "gets traffic while unhealthy", p["client"].reaches("no")


@project
def long_interval(p: Project) -> Seen:
    p.service("web", healthcheck=HEALTH | {"interval": "5m"})
    p.service("client")
    p.up()
    yield "response", p["client"].fetch("web")
    yield "status", p["web"].inspect()["State"]["Health"]["Status"]
