"""What tools see through the Docker API, and what their commands do."""

from pathlib import Path

from catalogue import project
from container import QUIET
from harness.engine import Engine, filters, pick
from project import LABEL, Project, Seen


@project
def labels(p: Project) -> Seen:
    p.service("db")
    p.service("web", "configured", labels={"own.rule": "Host(`a.test`) {{x}}", "own.empty": ""}, depends_on=["db"])
    p.up()
    labels = p["web"].inspect()["Config"]["Labels"]
    yield "own", {key: value for key, value in labels.items() if key.startswith("own.")}
    compose = {key.removeprefix(f"{LABEL}."): value for key, value in labels.items() if key.startswith(LABEL)}
    yield "values", pick(compose, "project service container-number oneoff")
    yield "keys", sorted(compose)
    yield "the list has them", p.listing("web")[0]["Labels"].items() >= labels.items()


@project
def container_names(p: Project) -> Seen:
    p.service("web")
    p.service("db", container_name="named-db")
    p.up()
    for service, name in {"web": f"{p.name}-web-1", "db": "named-db"}.items():
        yield f"exec in {service}", p.engine.docker(f"exec {name} sh -c 'echo $SERVICE'")
        yield f"filter for {service}", len(p.engine.get(f"/containers/json?{filters(name=name)}"))
        yield f"Names of {service}", " ".join(p.listing(service)[0]["Names"])
        yield f"Name of {service}", p[service].inspect()["Name"]


@project
def docker_socket(p: Project) -> Seen:
    p.service("web", scale=3, expose=["80", "53/udp"])
    p.service("proxy", volumes=["/var/run/docker.sock:/docker.sock:ro"])
    p.up("web", "web", "web", "proxy")
    p.replicas("web", 3)
    mounted = Engine(p.engine.directory, p.name)
    mounted.socket = Path(f"/proc/{p.engine.pid(p['proxy'].id)}/root/docker.sock")
    found = mounted.get("/containers/json?" + filters(label=f"{LABEL}.project={p.name}"))
    webs = [item for item in found if item["Labels"][f"{LABEL}.service"] == "web"]
    yield "numbers", sorted(item["Labels"][f"{LABEL}.container-number"] for item in webs)
    yield "ports", [sorted(f"{port['PrivatePort']}/{port['Type']}" for port in item["Ports"]) for item in webs]
    yield "exposed", sorted(mounted.get(f"/containers/{webs[0]['Id']}/json")["Config"]["ExposedPorts"])
    networks = [item["NetworkSettings"]["Networks"][f"{p.name}_default"] for item in webs]
    yield "responses", [p["proxy"].fetch(network["IPAddress"]) for network in networks]


@project
def objects(p: Project) -> Seen:
    p.top = {"volumes": {"data": {"labels": {"own": "volume"}}}, "networks": {"default": {"labels": {"own": "net"}}}}
    p.top["networks"]["open"] = {"attachable": True}
    p.service("db", volumes=["data:/data"], networks=["default", "open"])
    p.up()
    yield "mounts", [pick(mount, "Type Name Destination RW") for mount in p["db"].inspect()["Mounts"]]
    network = p.engine.get(f"/networks/{p.name}_default")
    yield "driver", network["Driver"]
    yield "network's labels", pick(network["Labels"], f"own {LABEL}.project {LABEL}.network")
    for name in p.top["networks"]:
        line = f"run --rm --network {p.name}_{name} {p.services['db']['image']} wget -qO- http://db/cgi-bin/service"
        yield f"docker run on {name}", p.engine.try_docker(line).stdout.strip() == "db"


@project
def docker_restart(p: Project) -> Seen:
    p.service("web", restart="unless-stopped")
    p.service("plain")
    p.service("never", restart="no")
    p.up()
    yield "with restart: no", p.engine.try_docker(f"restart {p['never'].id}").returncode
    for name in ("web", "plain"):
        hostname = p[name].sh("hostname")
        p.engine.docker(f"restart {p.name}-{name}-1")
        yield name, [entry for entry in p.journal.take(f"{name} start") if entry.startswith(name)]
        yield f"{name} keeps its hostname", p[name].sh("hostname") == hostname


@project
def docker_stop(p: Project) -> Seen:
    p.service("web", restart="unless-stopped")
    p.up()
    p.engine.docker(f"stop {p.name}-web-1")
    yield "signalled", p.journal.gets("web TERM", QUIET)
    yield "comes back", p.journal.gets("web start", QUIET)
    p.up()
    yield "after a deploy", p["web"].fetch("web")


@project
def one_off(p: Project) -> Seen:
    p.top["volumes"] = {"data": {}}
    p.service("db")
    p.service("web", "configured", volumes=["data:/seed"])
    p.up()
    p["web"].sh("echo written > /seed/new")
    script = "id; pwd; echo $SERVICE $ENTERED; cat /seed/new; wget -qO- http://db/cgi-bin/service; exit 7"
    done = p.command(*p.backend.run(p.name, "web"), "sh", "-c", script, check=False)
    yield "output", done.stdout.splitlines()
    yield "status", done.returncode
