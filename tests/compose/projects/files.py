"""Mounts of the checkout, secrets and configs: contents, modes and owners."""

from catalogue import project
from project import Project, Seen


@project
def modes(p: Project) -> Seen:
    p.shell("mkdir -p src/sub; cd src; touch plain run key sub/.hidden; chmod 755 run; chmod 600 key; ln -s run link")
    p.service("web", volumes=["./src:/src:ro", "./src/run:/single:ro"])
    p.up()
    yield "files", p["web"].stat("/src /src/* /src/sub/.hidden /single")
    yield "link", p["web"].sh("readlink /src/link")
    yield "writable", p["web"].can("touch /src/new")


@project
def umask(p: Project) -> Seen:
    p.shell("umask 002; mkdir src; touch src/plain src/run; chmod +x src/run; chmod 775 . .git")
    p.service("web", volumes=["./src:/src:ro"])
    p.up()
    yield "modes", p["web"].sh("stat -c %a /src /src/plain /src/run | xargs")


@project
def dropped_privileges(p: Project) -> Seen:
    p.shell("mkdir -p html/uploads; echo old | tee html/uploads/old html/key html/index; chmod 600 html/key")
    p.shell("chown -R 1000:1000 html/uploads html/key")
    p.service("web", volumes=["./html:/html"])
    p.up()
    yield "reads and writes", p["web"].sh("su app -c 'cd /html; echo new > uploads/new && cat key uploads/*'")
    yield "files", p["web"].stat("/html /html/* /html/uploads/*")


@project
def other_user(p: Project) -> Seen:
    p.shell("mkdir src; echo code > src/main")
    p.service("web", user="1000:1000", volumes=["./src:/src", "./absent:/absent"])
    p.up()
    yield "content", p["web"].sh("cat /src/main")
    yield "owners", p["web"].sh("stat -c %u:%g /src /src/main /absent | xargs")


@project
def written_and_deleted(p: Project) -> Seen:
    p.shell("mkdir src; echo one | tee src/installer src/settings src/code src/obsolete both")
    p.service("web", volumes=["./src:/src", "./both:/both"], restart="always")
    p.up()
    p["web"].sh("cd /src; rm installer; echo mine | tee settings new /both")
    p.crash("web")
    yield "after a crash", p["web"].sh("grep . /src/*")
    p.shell("echo two | tee src/code both; rm src/obsolete")
    p.change("web")
    p.up()
    yield "after a redeploy", p["web"].sh("grep . /src/*")
    yield "changed on both sides", p["web"].sh("cat /both")
    yield "the checkout has the new file", (p.checkout / "src/new").exists()


@project
def edited(p: Project) -> Seen:
    """Web servers' ETags and Python's bytecode cache detect an edit by a file's size and time."""
    p.shell("mkdir ro rw; echo one | tee ro/page rw/page single; touch -d @1500000000 */page single")
    p.service("web", volumes=["./ro:/ro:ro", "./rw:/rw", "./single:/single/page:ro"])
    p.service("other")
    p.up()
    containers = {name: p[name] for name in p.services}
    before = {name: p["web"].sh(f"stat -c %Y /{name}/page") for name in ("ro", "rw", "single")}
    yield "time from the checkout", set(before.values()) == {"1500000000"}
    p.shell("echo two | tee */page single")
    yield "before the deploy", p["web"].sh("cat /ro/page")
    p.deploy(check=True)
    yield "after the deploy", p["web"].sh("cat /*/page")
    yield "replaced", {name: p[name] != old for name, old in containers.items()}
    yield "new time", {name: p["web"].sh(f"stat -c %Y /{name}/page") != old for name, old in before.items()}


@project
def ignored(p: Project) -> Seen:
    p.shell("mkdir src data; touch src/main src/local.ini src/tracked.ini data/rows; git add src/tracked.ini")
    p.shell(r"printf '*.ini\n/data\n' > .gitignore")
    p.service("web", volumes=["./src:/src:ro", "./data:/data"])
    p.up()
    yield "sources", p["web"].sh("ls /src | xargs")
    yield "data", p["web"].sh("find /data | xargs")


@project
def secrets_and_configs(p: Project) -> Seen:
    p.shell("echo one > key; chmod 600 key; echo true > script; chmod 755 script")
    p.top["secrets"] = {"key": {"file": "./key"}, "token": {"environment": "FROM_SHELL"}}
    p.top["configs"] = {"script": {"file": "./script"}, "inline": {"content": "from ${FROM_SHELL}"}}
    token = {"source": "token", "target": "renamed", "uid": "1000", "gid": "50", "mode": 0o440}
    p.service("web", secrets=["key", token], configs=["script", {"source": "inline", "target": "/etc/new/inline"}])
    p.up()
    paths = "/run/secrets/* /script /etc/new/inline"
    yield "contents", p["web"].sh(f"grep . {paths}")
    yield "files", p["web"].stat(paths)
    p.shell("echo two > key")
    p.deploy(check=True)
    yield "changed", p["web"].sh("cat /run/secrets/key")
