"""The main process: its environment, command, user and limits."""

from catalogue import project
from project import Project, Seen


@project
def environment(p: Project) -> Seen:
    p.shell(r"""echo DOT=dot > .env; printf 'QUOTED="a b"\nEXPANDED=${DOT}\nBOTH=file\n' > web.env""")
    values = {"BOTH": "key", "FROM": "${DOT}", "FROM_SHELL": None, "UNSET": None, "EMPTY": "", "TEXT": "$$a {{b}}\nc"}
    p.service("web", "configured", env=values | {"TEMPLATE": "{{.Task.Slot}}"}, env_file="web.env")
    p.up()
    yield "variables", p["web"].environment()


@project
def command(p: Project) -> Seen:
    p.service("command", "configured", command="""serve 'a b' "" c#d""")
    p.service("entrypoint", "configured", entrypoint=["serve", "own"], working_dir="/new/dir")
    p.service("cleared", "configured", entrypoint=[], command=["serve"], tty=True, stdin_open=True)
    p.up()
    for name in p.services:
        line, directory = p[name].sh("cat /proc/1/cmdline").split("\0"), p[name].sh("readlink /proc/1/cwd")
        yield name, [line, directory, p[name].environment(), p[name].sh("readlink /proc/1/fd/0")]


@project
def users(p: Project) -> Seen:
    p.service("root")
    p.service("named", user="app", group_add=["audio", "77"])
    p.service("numeric", user="1234:50")
    p.up()
    for name in p.services:
        yield name, p[name].sh("grep -E '^(Umask|Uid|Gid|Groups|CapEff)' /proc/1/status; echo $HOME").splitlines()


@project
def restricted(p: Project) -> Seen:
    limits = {"ulimits": {"nofile": {"soft": 500, "hard": 600}}, "shm_size": "8m", "mem_limit": "64m"}
    p.service("web", read_only=True, cap_drop=["ALL"], cap_add=["CHOWN"], security_opt=["no-new-privileges:true"])
    p.services["web"] |= limits | {"sysctls": {"net.core.somaxconn": 777}}
    p.up()
    web = p["web"]
    yield "privileges", web.sh("grep -E '^(Cap|NoNewPrivs|Seccomp:)' /proc/1/status").splitlines()
    yield "writable", web.can("touch /tmp/file")
    yield "files", web.sh("grep 'open files' /proc/1/limits").split()
    yield "shm", web.sh("stat -fc '%b %S' /dev/shm")
    yield "sysctl", web.sh("sysctl net.core.somaxconn")
    yield "memory", web.sh("cd /sys/fs/cgroup; cat memory.max 2>/dev/null || cat memory/memory.limit_in_bytes")
