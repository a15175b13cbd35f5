"""The order that `depends_on` gives to starts and redeploys."""

from datetime import datetime

from app import HEALTH
from catalogue import project
from container import QUIET
from project import Project, Seen

HEALTHY = {"condition": "service_healthy"}
COMPLETED = {"condition": "service_completed_successfully"}


@project
def started(p: Project) -> Seen:
    p.service("a", depends_on=["b"])
    p.service("b", links=["c"])
    p.service("c")
    p.up()
    yield "order", sorted(p.services, key=lambda name: datetime.fromisoformat(p[name].inspect()["State"]["StartedAt"]))


@project
def healthy(p: Project) -> Seen:
    p.service("db", env={"WARM_UP": 3}, healthcheck=HEALTH)
    p.service("web", depends_on={"db": HEALTHY})
    yield "start", p.up()
    p.change("db", "web")
    yield "redeploy", ", ".join(entry for entry in p.up() if not entry.endswith("exit"))


@project
def unhealthy(p: Project) -> Seen:
    p.service("db", healthcheck=HEALTH | {"test": "false", "retries": 2})
    p.service("web", depends_on={"db": HEALTHY})
    yield "the deploy succeeds", p.deploy()
    yield "the dependant starts", p.journal.gets("web start", QUIET / 2)
    yield "running", p.running()


@project
def migration(p: Project) -> Seen:
    p.service("migrate", command="sh -c 'note start; sleep 2; note done'")
    p.service("web", depends_on={"migrate": COMPLETED})
    yield "start", p.up()
    p.deploy(check=True)
    yield "an unchanged deploy runs it", "migrate done" in p.journal.take()
    p.change("migrate", "web")
    yield "redeploy", ", ".join(p.up())


@project
def failed_migration(p: Project) -> Seen:
    p.service("migrate", command="note start")
    p.service("web", depends_on={"migrate": COMPLETED})
    p.up()
    p.services["migrate"]["command"] = "sh -c 'note failed; exit 1'"
    p.change("web")
    yield "the deploy succeeds", p.deploy()
    yield "attempts", p.journal.take("migrate failed").count("migrate failed")
    yield "the old version runs", "web" in p.running()
    p.services["migrate"]["command"] = "note fixed"
    p.up("web")
    yield "version after the fix", p["web"].environment()["VERSION"]


@project
def restart_with_dependency(p: Project) -> Seen:
    p.service("db")
    p.service("web", depends_on={"db": {"condition": "service_started", "restart": True}})
    p.up()
    p.change("db")
    p.deploy(check=True)
    yield "restarted", {name: p.journal.gets(f"{name} start", QUIET) for name in p.services}
