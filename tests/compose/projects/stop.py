"""Signals, grace periods, hooks and order when a project is removed."""

from catalogue import project
from container import QUIET
from project import Project, Seen


@project
def signals(p: Project) -> Seen:
    p.service("default")
    p.service("file", stop_signal="SIGQUIT")
    p.service("image", "configured")
    p.service("both", "configured", stop_signal="SIGHUP")
    p.service("init", init=True)
    p.up()
    yield "journal", sorted(p.down())


@project
def grace_period(p: Project) -> Seen:
    p.service("short", env={"LINGER": 7}, stop_grace_period="2s")
    p.service("within-default", env={"LINGER": 5})
    p.service("over-default", env={"LINGER": 15})
    p.service("long", env={"LINGER": 15}, stop_grace_period="30s")
    p.up()
    yield "journal", sorted(p.down())


@project
def order(p: Project) -> Seen:
    flush = "sleep 2; note reached-$$(timeout 3 wget -qO- http://db/cgi-bin/service); exit"
    p.service("db")
    p.service("web", command=["sh", "-c", f"trap '{flush}' TERM; note start; sleep 1000 & wait"], depends_on=["db"])
    p.service("proxy", env={"LINGER": 2}, depends_on=["web"])
    p.up()
    yield "journal", p.down()


@project
def sidecar(p: Project) -> Seen:
    p.service("web", env={"LINGER": 1})
    p.service("sidecar", network_mode="service:web", env={"PORT": 81, "LINGER": 1})
    p.up()
    yield "journal", ", ".join(p.down())


@project
def hooks(p: Project) -> Seen:
    hook = {"command": "sh -c 'note $$HOOK-as-$$(whoami)'"}
    post_start = hook | {"environment": {"HOOK": "post_start"}, "user": "app"}
    p.service("web", post_start=[post_start], pre_stop=[hook | {"environment": {"HOOK": "pre_stop"}}], restart="always")
    yield "start", sorted(p.up())
    p["web"].crash()
    yield "post_start after a crash", p.journal.gets("web post_start-as-app", QUIET)
    p.journal.take("web start")
    yield "stop", p.down()
