"""Which containers a second deploy replaces."""

from app import tag
from catalogue import project
from project import Project, Seen


@project
def unchanged(p: Project) -> Seen:
    p.shell("mkdir src; touch src/main")
    p.service("db", "stateful")
    p.service("web", volumes=["./src:/src"], depends_on=["db"])
    p.up()
    before = {name: p[name] for name in p.services}
    p.shell("touch src/main README")
    p.deploy(check=True)
    yield "replaced", {name: p[name] != container for name, container in before.items()}
    p.change("db")
    yield "one service changes", p.up("db")


@project
def scale(p: Project) -> Seen:
    p.service("web", scale=1)
    p.up()
    first = p["web"]
    p.services["web"]["scale"] = 3
    yield "up", p.up("web", "web")
    p.services["web"]["scale"] = 1
    p.deploy(check=True)
    yield "down", sorted(p.journal.take("web exit", "web exit"))
    yield "the first replica remains", p["web"] == first


@project
def orphans(p: Project) -> Seen:
    p.service("web")
    p.service("old")
    p.service("debug", profiles=["debug"])
    p.up("web", "old")
    del p.services["old"]
    p.deploy(check=True)
    yield "running", p.running()
    yield "the orphan responds", p["web"].fetch("old")
    p.deploy(check=True, prune=True)
    yield "pruned", p.journal.take("old exit")


@project
def moved_tag(p: Project) -> Seen:
    for name in ("missing", "always"):
        tag("app", name)
        p.service(name, name, pull_policy=name)
    p.up()
    for name in p.services:
        tag("configured", name)
    p.up("always")
    yield "users", {name: p[name].sh("whoami") for name in p.services}
