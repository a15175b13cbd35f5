"""Which data survives, and which services share it."""

from catalogue import project
from project import Project, Seen


def life_of(p: Project, *paths: str) -> Seen:
    """Writes into directories of `db`, and yields which of them keep that through each event."""

    def kept() -> dict[str, bool]:
        return {path: p["db"].can(f"test -e /{path}/row") for path in paths}

    p.up()
    for path in paths:
        yield path, p["db"].stat(f"$(find /{path})")
        p["db"].sh(f"touch /{path}/row")
    p.crash("db")
    yield "crash", kept()
    p.change("db")
    p.up()
    yield "redeploy", kept()
    p.down()
    p.up()
    yield "removal", kept()


@project
def named(p: Project) -> Seen:
    p.top["volumes"] = {"data": {}}
    p.service("db", volumes=["data:/seed", "./absent:/absent"], restart="always")
    yield from life_of(p, "seed", "absent")


@project
def anonymous(p: Project) -> Seen:
    p.service("db", "stateful", volumes=["/cache"], restart="always")
    yield from life_of(p, "seed", "cache")


@project
def unmounted(p: Project) -> Seen:
    p.service("db", tmpfs=["/scratch:mode=770,uid=1000"], restart="always")
    yield from life_of(p, "tmp", "scratch")


@project
def shared(p: Project) -> Seen:
    p.shell("mkdir src; touch src/main")
    p.top["volumes"] = {"data": {}}
    sources = {"volume": "data", "files": "./src", "absent": "./absent", "host": f"{p.engine.directory}/shared"}
    p.service("writer", volumes=[f"{source}:/mnt/{name}" for name, source in sources.items()])
    for name, source in sources.items():
        p.service(name, volumes=[f"{source}:/in:ro"])
    p.up()
    p["writer"].sh("for path in /mnt/*; do echo $path > $path/row; done")
    for name in sources:
        yield name, [p[name].sh("cat /in/row"), p[name].can("touch /in/row")]
    # The hosts share a file system, so the contents of a host path prove nothing.
    yield "hosts", len({item["Labels"].get("com.docker.swarm.node.id") for item in p.listing()})


@project
def replicas(p: Project) -> Seen:
    p.top["volumes"] = {"data": {}}
    p.service("web", scale=3, volumes=["data:/data", "/own"])
    p.up("web", "web", "web")
    for replica in p.replicas("web", 3):
        replica.sh("touch /data/$HOSTNAME /own/$HOSTNAME")
    yield "the named one is shared", p["web"].sh("ls /data | wc -l") == "3"
    yield "files in the anonymous one", p["web"].sh("ls /own | wc -l")


@project
def inherited(p: Project) -> Seen:
    p.top["volumes"] = {"data": {}}
    p.service("db", "stateful", volumes=["data:/named", "/anonymous"])
    p.service("backup", volumes_from=["db:ro"])
    p.up()
    p["db"].sh("touch /named/row /anonymous/row /seed/row")
    yield "shared", {path: p["backup"].can(f"test -e /{path}/row") for path in ("named", "anonymous", "seed")}
    yield "writable", p["backup"].can("touch /named/row")


@project
def nested(p: Project) -> Seen:
    p.shell("mkdir src; touch src/main; echo production > settings")
    p.top["volumes"] = {"bare": {}}
    bare = {"type": "volume", "source": "bare", "target": "/seed", "volume": {"nocopy": True}}
    p.service("web", volumes=["./src:/www", "/www/cgi-bin", "./settings:/www/settings:ro", bare])
    p.up()
    yield "files", p["web"].stat("$(find /www /seed)")
    yield "settings", p["web"].sh("cat /www/settings")
