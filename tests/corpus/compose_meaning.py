"""Compares the specs that the loader builds with the project that `docker compose config` prints.

Each key is removed from Compose's project as it is compared, so a key that nothing compares is reported too.
"""

import posixpath
import re
from pathlib import Path
from typing import Any

Json = Any

SECONDS = {"h": 3600.0, "m": 60.0, "s": 1.0, "ms": 1e-3, "µs": 1e-6, "ns": 1e-9}
RESTART = {"no": "none", "always": "any", "unless-stopped": "any"}
CONDITIONS = {"service_started": "Started", "service_healthy": "Healthy", "service_completed_successfully": "Completed"}
# Keys without an effect on `docker compose up -d`, or whose effect Compose has put into other keys.
INERT = {"attach", "develop", "expose", "profiles", "label_file", "env_file"}
# Compose's keys of a service, and the fields of the container spec that have the same value.
PLAIN = {
    "command": "args",
    "domainname": "domainname",
    "group_add": "groups",
    "init": "init",
    "oom_score_adj": "oom_score_adj",
    "privileged": "privileged",
    "read_only": "read_only",
    "stdin_open": "open_stdin",
    "stop_signal": "stop_signal",
    "sysctls": "sysctls",
    "tty": "tty",
    "user": "user",
    "working_dir": "dir",
}


def expanded(text: str) -> str:
    return text.replace('{{"{{"}}', "{{")


def seconds(value: Json) -> float:
    if isinstance(value, dict):
        return round(float(value["secs"] + value["nanos"] / 1e9), 6)
    return round(sum(float(n) * SECONDS[unit] for n, unit in re.findall(r"([\d.]+)([^\d.]+)", value or "")), 6)


def word(name: str) -> str:
    """A variant of a Rust enum as compose files write it."""
    return re.sub(r"(?<=.)([A-Z])", r"-\1", name).lower()


def own_labels(labels: dict[str, str]) -> dict[str, str]:
    return {key: expanded(value) for key, value in labels.items() if not key.startswith("com.docker.stack.")}


def variables(entries: list[str]) -> dict[str, str | None]:
    parts = (entry.partition("=") for entry in entries)
    return {name: expanded(value) if equals else None for name, equals, value in parts}


def image_name(image: str) -> str:
    image = re.sub(r"^(index\.)?docker\.io/", "", image)
    return re.sub(r"^library/(?=[^/]*$)", "", image).removesuffix(":latest")


class Comparison:
    def __init__(self, project: Json, stack: Json) -> None:
        self.project, self.stack = project, stack
        self.specs = {service["spec"]["name"]: service for service in stack["services"]}
        self.where = ""
        self.differences: list[str] = []
        # Keys of Compose's project that have no counterpart in the specs.
        self.unused: list[str] = []
        self.same("name", project["name"], stack["name"])
        self.same("services", {self.name(key) for key in project["services"]}, set(self.specs))
        for key in project["services"]:
            if self.name(key) in self.specs:
                self.where = f"services.{key}."
                self.service(key)

    def name(self, key: str) -> str:
        return f"{self.project['name']}_{key.replace('.', '-').rstrip('-_')}"

    def same(self, key: str, theirs: Json, ours: Json) -> None:
        if (theirs or None) != (ours or None):
            self.differences.append(f"{self.where}{key}: Compose has {theirs!r}, the loader {ours!r}")

    def rest(self, path: str, left: Json) -> None:
        self.unused += [path + key for key, value in left.items() if value and key not in INERT and key[:2] != "x-"]

    def service(self, key: str) -> None:
        theirs, ours = dict(self.project["services"][key]), self.specs[self.name(key)]
        deploy, spec = dict(theirs.pop("deploy", {})), ours["spec"]
        container = spec["task"]["container"]
        image = theirs.pop("image", f"{self.project['name']}-{key}".lower())
        self.same("image", image_name(image), image_name(container["image"]))
        self.process(theirs, container)
        self.host(theirs, container)
        self.mounts(key, theirs, spec)
        self.networks(key, theirs, ours)
        self.resources(theirs, deploy, spec["task"]["resources"])
        self.lifecycle(key, theirs, deploy, spec)
        self.deploy(theirs, deploy, spec)
        self.files(theirs, ours)
        self.build(dict(theirs.pop("build", {})), ours["build"])
        self.rest("", theirs)
        self.rest("deploy.", deploy)

    def process(self, theirs: Json, ours: Json) -> None:
        for key, field in PLAIN.items():
            self.same(key, theirs.pop(key, None), ours[field])
        entrypoint = theirs.pop("entrypoint", None)
        self.same("entrypoint", [""] if entrypoint == [] else entrypoint, ours["command"])
        self.same("environment", theirs.pop("environment", None), variables(ours["env"]))
        self.same("hostname", theirs.pop("hostname", None), expanded(ours["hostname"]))
        labels = theirs.pop("annotations", {}) | theirs.pop("labels", {})
        self.same("labels", own_labels(labels), own_labels(ours["labels"]))
        self.same("stop_grace_period", seconds(theirs.pop("stop_grace_period", "")), seconds(ours["stop_grace_period"]))
        check, own = theirs.pop("healthcheck", {}), ours["health_check"] or {}
        self.same("healthcheck.test", ["NONE"] if check.get("disable") else check.get("test"), own.get("test"))
        self.same("healthcheck.retries", check.get("retries"), own.get("retries"))
        for key in ("interval", "timeout", "start_period", "start_interval"):
            self.same(f"healthcheck.{key}", seconds(check.get(key)), seconds(own.get(key)))
        for key in ("post_start", "pre_stop"):
            hooks = [(h["command"], h.get("user", ""), h.get("environment", {})) for h in theirs.pop(key, [])]
            self.same(key, hooks, [(h["command"], h["user"], variables(h["env"])) for h in ours[key]])
        policy = theirs.pop("pull_policy", "missing")
        self.same("pull_policy", "missing" if policy == "build" else policy, word(ours["pull_policy"]))

    def host(self, theirs: Json, ours: Json) -> None:
        for key in ("cap_add", "cap_drop"):
            names = {name.upper().removeprefix("CAP_") for name in theirs.pop(key, [])}
            self.same(key, names, {name.removeprefix("CAP_") for name in ours[key]})
        for key, field in (("dns", "nameservers"), ("dns_search", "search"), ("dns_opt", "options")):
            self.same(key, theirs.pop(key, None), ours["dns"][field])
        hosts = {"=".join(reversed(line.split())) for line in ours["hosts"]}
        self.same("extra_hosts", set(theirs.pop("extra_hosts", [])), hosts)
        self.same("shm_size", int(theirs.pop("shm_size", 0)), ours["shm_size_bytes"])
        self.same("runtime", theirs.pop("runtime", None), ours.get("runtime"))
        limits = theirs.pop("ulimits", {}).items()
        limits = {name: (n, n) if isinstance(n, int) else (n.get("soft", 0), n.get("hard", 0)) for name, n in limits}
        self.same("ulimits", limits, {it["name"]: (it["soft"], it["hard"]) for it in ours["ulimits"]})
        host = ours["host"]
        for key in ("pid", "ipc", "uts", "cgroup"):
            self.same(key, theirs.pop(key, "private"), word(host[key] or "Private"))
        if theirs.get("userns_mode") in ("host", "auto"):
            self.same("userns_mode", theirs.pop("userns_mode"), word(host.get("userns", "Host")))
        self.same("device_cgroup_rules", theirs.pop("device_cgroup_rules", None), host["device_rules"])
        devices = {(it["source"], it.get("target"), it.get("permissions", "rwm")) for it in theirs.pop("devices", [])}
        paths = (it for it in host["devices"] if it["path"].startswith("/"))
        self.same("devices", devices, {(d["path"], d["target"] or d["path"], d["permissions"] or "rwm") for d in paths})
        options = {it.replace(":", "=", 1).removesuffix("=true") for it in theirs.pop("security_opt", [])}
        own = {
            "no-new-privileges": ours["no_new_privileges"],
            "seccomp=unconfined": ours["seccomp"] == "Unconfined",
            "systempaths=unconfined": host["unmasked"],
            f"apparmor={ours.get('apparmor_profile')}": ours.get("apparmor_profile"),
        }
        options -= {"label=disable", "no-new-privileges=false"}
        self.same("security_opt", options, {name for name, is_set in own.items() if is_set})

    def mount(self, key: str, item: Json) -> tuple[Json, ...]:
        options = dict(item.get(item["type"], {}))
        self.rest("volumes.", {name: options.get(name) for name in ("selinux", "recursive", "labels")})
        if item["type"] == "bind":
            source = posixpath.normpath(item["source"])
            return ("bind", source, options.get("propagation", ""), options.get("create_host_path", True))
        if item["type"] == "tmpfs":
            return ("tmpfs", int(options.get("size", 0)), options.get("mode", 0))
        volume = self.project.get("volumes", {}).get(item.get("source"), {})
        lent = [it.split(":")[0] for other in self.project["services"].values() for it in other.get("volumes_from", [])]
        if not volume and key in lent:
            # A deliberate difference: an anonymous volume gets a name so that it can be shared.
            name = f"{self.project['name']}_{key}{re.sub('[^a-zA-Z0-9]', '-', item['target'])}"
            volume = {"name": name}
        own = (volume.get("driver", ""), volume.get("driver_opts", {}), volume.get("labels", {}))
        return ("volume", volume.get("name", ""), *own, options.get("nocopy", False), options.get("subpath", ""))

    def inherited_mounts(self, key: str) -> dict[str, tuple[Json, ...]]:
        service, mounts = self.project["services"][key], {}
        for name, _, mode in (other.partition(":") for other in service.get("volumes_from", [])):
            for target, (read_only, *source) in self.inherited_mounts(name).items():
                mounts[target] = (read_only or mode == "ro", *source)
        return mounts | {
            it["target"]: (it.get("read_only", False), *self.mount(key, it)) for it in service.get("volumes", [])
        }

    def mounts(self, key: str, theirs: Json, spec: Json) -> None:
        wanted, found = self.inherited_mounts(key), {}
        theirs.pop("volumes", None)
        theirs.pop("volumes_from", None)
        for target, _, text in (item.partition(":") for item in theirs.pop("tmpfs", [])):
            options = dict(option.partition("=")[::2] for option in text.lower().split(","))
            size = options.get("size", "0").removesuffix("b")
            size = int(size.rstrip("kmg")) << 10 * ("kmg".find(size[-1]) + 1)
            wanted[posixpath.normpath(target)] = ("ro" in options, "tmpfs", size, int(options.get("mode", "0"), 8))
        for mount in spec["task"]["container"]["mounts"]:
            [(kind, it)] = mount["source"].items()
            source: tuple[Json, ...]
            if kind == "Bind":
                source = ("bind", posixpath.normpath(expanded(it["path"])), it["propagation"], it["create"])
            elif kind == "Tmpfs":
                source = ("tmpfs", it["size_bytes"], it["mode"])
            else:
                own = (it["driver"], it["driver_options"], own_labels(it["labels"]))
                source = ("volume", expanded(it["name"]), *own, it["no_copy"], it["subpath"])
            found[posixpath.normpath(expanded(mount["target"]))] = (mount["read_only"], *source)
        self.same("volumes", wanted, found)

    def networks(self, key: str, theirs: Json, ours: Json) -> None:
        mode, name = theirs.pop("network_mode", ""), theirs.pop("container_name", key)
        lender = self.name(mode.removeprefix("service:")) if mode.startswith("service:") else ""
        self.same("network_mode", lender, ours["spec"]["task"]["network_of"])
        links = (link.partition(":") for other in self.project["services"].values() for link in other.get("links", []))
        linked = {alias for target, _, alias in links if target == key and alias}
        theirs.pop("links", None)
        wanted: Json = {mode: (set(), [None, None])} if mode in ("host", "none") else {}
        attached = theirs.pop("networks", {"default": None} if mode in ("bridge", "default") else {})
        for network, options in attached.items():
            default = {"name": f"{self.project['name']}_default"}
            declared, options = self.project.get("networks", {}).get(network, default), dict(options or {})
            aliases = {key, name, *options.pop("aliases", [])} - linked if declared["name"] != "host" else set()
            wanted[declared["name"]] = (aliases, [options.pop("ipv4_address", None), options.pop("ipv6_address", None)])
            own = ours["networks"].get(declared["name"], {}).get("options", {})
            values = [options.pop("mac_address", theirs.pop("mac_address", None)), options.pop("interface_name", None)]
            self.same("driver_opts", {*values, *options.pop("driver_opts", {}).values()} - {None}, set(own.values()))
            self.rest("networks.", options)
            self.network(declared)
        found = {name: (set(it["aliases"]) - linked, it["addresses"]) for name, it in ours["networks"].items()}
        self.same("networks", wanted, found)
        self.same("links", linked - {alias for it in ours["networks"].values() for alias in it["aliases"]}, None)
        ports = {
            (it.get("host_ip"), int(it.get("published", "0").split("-")[0]), it["target"], it["protocol"], it["mode"])
            for it in theirs.pop("ports", [])
        }
        own = [
            (it["host_ip"], it["published_port"], it["target_port"], word(it["protocol"]), word(it["mode"]))
            for it in ours["spec"]["endpoint"]["ports"]
        ]
        self.same("ports", sorted(ports, key=str), sorted(own, key=str))

    def network(self, theirs: Json) -> None:
        name = theirs["name"]
        if theirs.get("external"):
            self.same(f"{name}.external", True, name in self.stack["external_networks"])
            return
        ours: Json = next((network for network in self.stack["networks"] if network["name"] == name), None)
        if ours is None:
            self.same(name, theirs, None)
            return
        self.same(f"{name}.driver", theirs.get("driver") == "macvlan", ours["driver"] == "Macvlan")
        for key, field in (("internal",) * 2, ("attachable",) * 2, ("enable_ipv6", "ipv6")):
            self.same(f"{name}.{key}", theirs.get(key), ours[field])
        self.same(f"{name}.driver_opts", theirs.get("driver_opts"), ours["driver_options"])
        self.same(f"{name}.labels", theirs.get("labels"), own_labels(ours["labels"]))
        subnets = [
            (it["subnet"], it.get("gateway"), it.get("ip_range")) for it in theirs.get("ipam", {}).get("config", [])
        ]
        self.same(f"{name}.ipam", subnets, [(it["subnet"], it["gateway"], it["range"]) for it in ours["ipam"]])

    def resources(self, theirs: Json, deploy: Json, ours: Json) -> None:
        resources = deploy.pop("resources", {})
        limits, reserved = resources.get("limits", {}), dict(resources.get("reservations", {}))
        quota = theirs.pop("cpu_quota", 0) / theirs.pop("cpu_period", 100_000)
        cpus = [limits.get("cpus"), theirs.pop("cpus", 0), quota, theirs.pop("cpu_count", 0)]
        self.same("cpus", round(float(next(filter(None, cpus), 0)), 5), round(ours["limit_nano_cpus"] / 1e9, 5))
        memory = int(limits.get("memory", theirs.pop("mem_limit", 0)))
        self.same("memory", memory, ours["limit_memory_bytes"])
        self.same("pids", max(limits.get("pids", theirs.pop("pids_limit", 0)), 0), ours["limit_pids"])
        own = ours["reservations"]
        self.same("reserved cpus", round(float(reserved.pop("cpus", 0)), 5), round(own["nano_cpus"] / 1e9, 5))
        self.same("reserved memory", int(reserved.pop("memory", theirs.pop("mem_reservation", 0))), own["memory_bytes"])
        generic = [it["discrete_resource_spec"] for it in reserved.pop("generic_resources", [])]
        gpus = sum(it.get("count", 0) for it in reserved.pop("devices", []) + theirs.pop("gpus", []))
        self.same(
            "generic", {it["kind"]: it["value"] for it in generic} | ({"gpu": gpus} if gpus else {}), own["generic"]
        )
        swap = int(theirs.pop("memswap_limit", 0))
        self.same("memswap_limit", swap - memory if swap > 0 else memory and swap, ours["swap_bytes"])
        self.same("mem_swappiness", int(theirs.pop("mem_swappiness", 0)), ours["swappiness"])
        self.same("cpu_shares", theirs.pop("cpu_shares", 0), ours["cpu_shares"])
        self.same("cpuset", theirs.pop("cpuset", ""), ours["cpuset_cpus"])

    def lifecycle(self, key: str, theirs: Json, deploy: Json, spec: Json) -> None:
        waits = [
            other.get("depends_on", {}).get(key, {}).get("condition") for other in self.project["services"].values()
        ]
        condition, _, attempts = theirs.pop("restart", "").partition(":")
        policy, ours = deploy.pop("restart_policy", None), spec["task"]["restart"]
        if policy is not None:
            condition, attempts = policy.get("condition"), policy.get("max_attempts")
            self.same("restart delay", seconds(policy.get("delay", "1s")), seconds(ours["delay"]))
            self.same("restart window", seconds(policy.get("window")), seconds(ours["window"]))
        # A deliberate difference: Compose's default is not to restart.
        condition = condition or ("none" if "service_completed_successfully" in waits else "on-failure")
        self.same("restart", RESTART.get(condition, condition), word(ours["condition"]))
        self.same("restart attempts", int(attempts or 0), ours["max_attempts"])
        wanted = {
            self.name(other): (CONDITIONS[it["condition"]], not it.get("required"))
            for other, it in theirs.pop("depends_on", {}).items()
            if other in self.project["services"]
        }
        found = {it["service"]: (it["condition"], it["optional"]) for it in spec["depends_on"]}
        if lender := spec["task"]["network_of"]:
            found.setdefault(lender, ("Started", False))
        self.same("depends_on", wanted, found)

    def deploy(self, theirs: Json, deploy: Json, spec: Json) -> None:
        [(mode, counts)] = spec["mode"].items() if isinstance(spec["mode"], dict) else [(spec["mode"], {"": 1})]
        self.same("mode", deploy.pop("mode", "replicated"), word(mode))
        self.same("replicas", deploy.pop("replicas", theirs.pop("scale", 1)), max(counts.values()))
        self.same("deploy.labels", deploy.pop("labels", None), own_labels(spec["labels"]))
        self.same("endpoint_mode", deploy.pop("endpoint_mode", "vip"), word(spec["endpoint"]["mode"]))
        placement, ours = deploy.pop("placement", {}), spec["task"]["placement"]
        for key in ("constraints", "max_replicas_per_node"):
            self.same(key, placement.get(key), ours[key])
        self.same("preferences", [it["spread"] for it in placement.get("preferences", [])], ours["spread"])
        platform = "/".join(theirs.pop("platform", "").split("/")[:2])
        self.same(
            "platform", platform, "".join(f"{it['os']}/{it['architecture']}" for it in ours["platforms"]).strip("/")
        )
        for key in ("update", "rollback"):
            for name, value in deploy.pop(f"{key}_config", {}).items():
                own = spec[key][name]
                if isinstance(own, dict):
                    value, own = seconds(value), seconds(own)
                self.same(name, value, word(own) if isinstance(own, str) else round(own, 6))
        logging, driver = theirs.pop("logging", {}), spec["task"]["log_driver"] or {}
        self.same("logging.driver", logging.get("driver"), driver.get("name"))
        if logging.get("driver") != "none":
            self.same("logging.options", logging.get("options"), driver.get("options"))

    def files(self, theirs: Json, ours: Json) -> None:
        for section, directory in (("secrets", "/run/secrets"), ("configs", "/")):
            wanted = {}
            uses = {posixpath.join(directory, it.get("target", it["source"])): it for it in theirs.pop(section, [])}
            for target, it in uses.items():
                declared = self.project[section][it["source"]]
                wanted[target] = (
                    declared["name"],
                    it.get("uid", "0"),
                    it.get("gid", "0"),
                    int(it.get("mode", "444"), 8),
                )
                content = self.stack[section].get(declared["name"])
                if declared.get("external"):
                    self.same(f"{section} external", None, content)
                elif "file" in declared:
                    self.same(
                        f"{section} content", Path(declared["file"]).read_bytes().decode(errors="replace"), content
                    )
                elif "content" in declared:
                    self.same(f"{section} content", declared["content"], content)
            files = ((it["name"], it["file"]) for it in ours[section])
            found = {posixpath.join(directory, f["name"]): (name, f["uid"], f["gid"], f["mode"]) for name, f in files}
            self.same(section, wanted, found)

    def build(self, theirs: Json, ours: Json) -> None:
        self.same("build", bool(theirs), bool(ours))
        if not theirs or not ours:
            return
        context = theirs.pop("context")
        self.same("build.context", posixpath.normpath(context), posixpath.normpath(ours["context"]))
        inline = theirs.pop("dockerfile_inline", None)
        paths = [theirs.pop("dockerfile", ""), ours["dockerfile"] or "Dockerfile"]
        wanted, found = (posixpath.normpath(posixpath.join(context, path)) for path in paths)
        self.same("build.dockerfile", inline or wanted, ours["dockerfile"] if inline else found)
        for key in ("args", "labels"):
            self.same(f"build.{key}", theirs.pop(key, None), variables(ours[key]))
        for key in ("target", "network", "cache_from", "tags", "no_cache", "pull"):
            self.same(f"build.{key}", theirs.pop(key, None), ours[key])
        self.same(
            "build.secrets", [it.get("target", it["source"]) for it in theirs.pop("secrets", [])], ours["secrets"]
        )
        self.same("build problems", None, ours["problems"])
        self.rest("build.", theirs)
