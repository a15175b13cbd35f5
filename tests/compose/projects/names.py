"""Hostnames, and the names by which containers reach each other."""

from app import HEALTH
from catalogue import project
from harness.host import ADDRESS
from project import Project, Seen


@project
def hostname(p: Project) -> Seen:
    p.service("web", restart="always")
    p.up()
    first = p["web"].sh("hostname")
    yield "hostname", first
    yield "is the container's ID", p["web"].id.startswith(first)
    yield "file and variable agree", p["web"].sh("cat /etc/hostname; echo $HOSTNAME").split() == [first, first]
    yield "is its address", p["web"].sh("hostname -i").split() == p["web"].addresses()
    p.crash("web")
    yield "kept in a crash", p["web"].sh("hostname") == first
    p.change("web")
    p.up()
    yield "kept in a redeploy", p["web"].sh("hostname") == first


@project
def explicit_hostname(p: Project) -> Seen:
    p.service("mail", hostname="mx", domainname="corp.test", restart="always")
    p.service("client")
    p.up()
    yield "names", p["mail"].sh("hostname; hostname -f; cat /proc/sys/kernel/domainname").split()
    yield "from a sibling", p["client"].fetch("mx")
    p.crash("mail")
    yield "after a crash", p["client"].fetch("mx", "hostname")


@project
def own_name(p: Project) -> Seen:
    check = HEALTH | {"test": "wget -qO- http://web/cgi-bin/service"}
    p.service("web", env={"BIND": "web"}, healthcheck=check)
    p.service("client", depends_on={"web": {"condition": "service_healthy"}})
    p.up()
    yield "from itself", p["web"].fetch("web")
    yield "from a sibling", p["client"].fetch("web")
    yield "DNS has its own address", p["web"].resolve("web") == p["web"].addresses()


@project
def siblings(p: Project) -> Seen:
    p.service("web")
    p.service("db", container_name="the.database", env={"BIND": "the.database"})
    p.service("client")
    p.up()
    for name in ("web", "WEB", f"{p.name}-web-1", "db", "the.database"):
        yield name, p["client"].fetch(name)
    yield "by hostname", p["client"].fetch(p["web"].sh("hostname"))
    yield "by ID", p["client"].reaches(p["web"].id[:12])
    yield "with the network", p["client"].reaches(f"web.{p.name}_default")
    yield "container with the network", p["client"].reaches(f"{p.name}-web-1.{p.name}_default")


@project
def aliases_and_links(p: Project) -> Seen:
    p.service("db", networks={"default": {"aliases": ["sql", "db.corp.test"]}})
    p.service("web", links=["db:linked"])
    p.service("other")
    p.up()
    for name in ("sql", "db.corp.test", "linked"):
        yield name, p["web"].fetch(name)
    yield "an alias is its own address", f"({p['db'].addresses()[0]})" in p["db"].sh("ping -c1 -W3 sql")
    yield "another service has the link", p["other"].reaches("linked")


@project
def replicas(p: Project) -> Seen:
    p.service("web", scale=3, restart="always")
    p.service("client")
    p.up("web", "web", "web", "client")
    names = [replica.sh("hostname") for replica in p.replicas("web", 3)]
    yield "hostnames", len(set(names))
    yield "by number", [names.index(p["client"].fetch(f"{p.name}-web-{n}", "hostname")) for n in (1, 2, 3)]
    yield "records for a sibling", len(p["client"].resolve("web"))
    yield "records for a replica", len(p["web"].resolve("web"))
    p.crash("web")
    yield "after a crash", [names.index(replica.sh("hostname")) for replica in p.replicas("web", 3)]


@project
def unusual(p: Project) -> Seen:
    names = ["api.v1", "Mixed_Case", "a-consumer-whose-name-is-too-long-with-a-project-before-it"]
    for name in (*names, "client"):
        p.service(name)
    p.up()
    yield "responses", [p["client"].fetch(name) for name in names]
    yield "labels", p.running()


@project
def resolver(p: Project) -> Seen:
    p.service("web", extra_hosts=["legacy:192.0.2.77"], dns=ADDRESS, dns_search="corp.test", dns_opt=["ndots:2"])
    p.service("plain", extra_hosts=["host.docker.internal:host-gateway"])
    p.up()
    for name in p.services:
        yield f"resolv.conf of {name}", p[name].sh("grep '^[a-z]' /etc/resolv.conf").splitlines()
        yield f"outside name in {name}", p[name].resolve("www.example.test")
    yield "extra host", p["web"].sh("grep legacy /etc/hosts").split()
    yield "host gateway", p["plain"].can("ping -c1 -W3 host.docker.internal")
