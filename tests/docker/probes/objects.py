"""Inspect and list responses for each kind of object."""

from harness.engine import Engine, container_of, filters, pick, wait
from harness.images import BUSYBOX, REGISTRY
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


@probe
def container_options(engine: Engine) -> object:
    """Inspect returns what was sent."""
    engine.docker(
        "create --name NAME -e A=1 -l k=v -u app -w /w -p 127.0.0.1:8200:80/udp --cap-add net_admin --dns 192.0.2.1"
        " -v NAME:/v:ro --mount type=tmpfs,dst=/t --restart on-failure:3 -m 64m --ulimit nofile=10:20 --stop-timeout 3"
        " --health-cmd true --health-interval 5s --log-opt max-size=1m --log-opt max-file=2 --add-host a:198.51.100.1"
        " --cgroupns private IMAGE"
    )
    shown = engine.get(f"/containers/{engine.name}/json")
    keys = "Binds Mounts PortBindings CapAdd Dns RestartPolicy Memory MemorySwap Ulimits LogConfig ExtraHosts"
    mounts = {mount["Destination"]: pick(mount, "Type Name Driver Mode RW Propagation") for mount in shown["Mounts"]}
    return {"Config": shown["Config"], "HostConfig": pick(shown["HostConfig"], keys), "Mounts": mounts}


@probe
def exited_container(engine: Engine) -> object:
    path = engine.finish("echo x > /new; rm /etc/group; exit 3")
    changes = sorted(engine.get(f"{path}/changes"), key=lambda change: change["Path"])
    return {"State": engine.get(f"{path}/json")["State"], "wait": engine.post(f"{path}/wait"), "changes": changes}


@probe
def health(engine: Engine) -> object:
    path = engine.start(Healthcheck={"Test": ["CMD-SHELL", "echo bad; exit 2"], "Interval": 10**9, "Retries": 1})
    wait("the check", lambda: engine.get(f"{path}/json")["State"]["Health"]["Status"] == "unhealthy")
    entry = engine.get(f"{path}/json")["State"]["Health"]["Log"][0]
    engine.post(f"{path}/kill")
    return entry


@probe
def exec_instance(engine: Engine) -> object:
    created = engine.post(f"{engine.start()}/exec", {"Cmd": ["id", "-u"], "User": "app", "AttachStdout": True})
    return engine.get(f"/exec/{created['Id']}/json")


@probe
def image_list(engine: Engine) -> object:
    (listed,) = engine.get(f"/images/json?{filters(label='from=image')}")
    return {**listed, "Size": listed["Size"] - BUSYBOX.stat().st_size}


@probe
def image_history(engine: Engine) -> object:
    return engine.get(f"/images/{REGISTRY}/layered:1/history")[:2]


@probe
def volume_list(engine: Engine) -> object:
    engine.docker("volume create --label for=NAME -o type=tmpfs -o device=tmpfs NAME")
    return pick(engine.get(f"/volumes?{filters(label=f'for={engine.name}')}"), "Volumes")


@probe
def overlay_network(engine: Engine) -> object:
    engine.docker("network create -d overlay --attachable --label k=v --subnet 192.168.13.0/24 NAME")
    query = f"/networks?{filters(name=engine.name)}"
    (listed,) = wait("the allocation", lambda: [found for found in engine.get(query) if found["Options"]])
    # The only option is the VXLAN ID.
    return {**listed, "Options": list(listed["Options"])}


@probe
def service_options(engine: Engine) -> object:
    path = engine.service(
        "--replicas 0 -e A=1 -l k=v --limit-memory 64m --reserve-cpu 0.1 --constraint node.role==manager"
        " --mount src=v,dst=/v --update-order start-first --rollback-parallelism 2 --restart-delay 2s"
        " --health-cmd true --endpoint-mode dnsrr --log-driver json-file --log-opt max-size=1m IMAGE"
    )
    return engine.get(path)["Spec"]


@probe
def service_list(engine: Engine) -> object:
    engine.service("IMAGE")
    engine.tasks("running")
    return engine.get(f"/services?status=true&{filters(name=engine.name)}")[0]["ServiceStatus"]


@probe
def job(engine: Engine) -> object:
    path = engine.service("--mode replicated-job --restart-condition on-failure --restart-max-attempts 2 IMAGE true")
    engine.tasks("complete")
    spec = engine.get(path)["Spec"]
    return {"Mode": spec["Mode"], "RestartPolicy": spec["TaskTemplate"]["RestartPolicy"]}


@probe
def task_container(engine: Engine) -> object:
    engine.service("--container-label k=v IMAGE")
    shown = engine.get(f"/containers/{container_of(engine.tasks('running')[0])}/json")
    return {"Name": shown["Name"], "Labels": shown["Config"]["Labels"], "State": shown["State"]}


@exclusive
def info(engine: Engine) -> object:
    shown = engine.get("/info")
    keys = "Name OSType Architecture NCPU MemTotal KernelVersion CgroupVersion CgroupDriver LoggingDriver MemoryLimit"
    return {
        **pick(shown, keys),
        "Swarm": pick(shown["Swarm"], "NodeAddr LocalNodeState ControlAvailable Nodes Managers"),
    }
