"""Inspect and list responses for each kind of object."""

from harness.engine import Engine, filters, pick
from harness.images import REGISTRY
from harness.probe import exclusive, probe


@probe
def container(engine: Engine) -> object:
    engine.docker("create --name NAME --network none IMAGE")
    return pick(engine.get(f"/containers/{engine.name}/json"), "Name Path Args State Config HostConfig Mounts")


@probe
def container_list(engine: Engine) -> object:
    engine.create()
    return engine.get(f"/containers/json?all=1&{filters(name=engine.name)}")


@probe
def image(engine: Engine) -> object:
    return pick(engine.get(f"/images/{REGISTRY}/configured:1/json"), "RepoTags RepoDigests Created Config RootFS Os")


@probe
def volume(engine: Engine) -> object:
    engine.docker("volume create NAME")
    return engine.get(f"/volumes/{engine.name}")


@probe
def network(engine: Engine) -> object:
    engine.docker("network create -d bridge --subnet 192.168.12.0/24 --gateway 192.168.12.1 NAME")
    return engine.get(f"/networks/{engine.name}")


@probe
def secret(engine: Engine) -> object:
    engine.docker("secret create NAME -", stdin="x")
    return engine.get(f"/secrets/{engine.name}")


@probe
def config(engine: Engine) -> object:
    engine.docker("config create NAME -", stdin="x")
    return engine.get(f"/configs/{engine.name}")


@probe
def service(engine: Engine) -> object:
    return engine.get(engine.service("--replicas 0 IMAGE"))


@probe
def task(engine: Engine) -> object:
    engine.service("--restart-condition none IMAGE false")
    return pick(engine.tasks("failed")[0], "Slot Status Labels NodeID ServiceID")


@exclusive
def cluster(engine: Engine) -> object:
    return engine.get("/swarm")["Spec"]


@exclusive
def node(engine: Engine) -> object:
    return pick(engine.get("/nodes")[0], "Spec Status ManagerStatus")


@probe
def warnings(engine: Engine) -> object:
    host = {"NetworkMode": "host", "PortBindings": {"80/tcp": [{"HostPort": "8080"}]}}
    return engine.post("/containers/create", {"Image": f"{REGISTRY}/base:1", "HostConfig": host})["Warnings"]
