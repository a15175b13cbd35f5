"""Compares the loader's Compose dialect with `docker compose config`, on a corpus and on generated input.

Works on a copy of the corpus, to which it adds stand-ins for missing env files, secrets and configs. Compose runs
without a network. Exits with 1 if both accept a case and give it different meanings.
"""

import argparse
import hashlib
import json
import os
import random
import re
import shutil
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from compose_meaning import Comparison, Json

STAND_INS_MAX = 20
TIMEOUT_SECONDS = 60
SHELL = {"SET": "set value", "EMPTY": ""}
DOLLARS = ["$", "$$", "$SET", "${SET}", "$UNSET", "$1", "${SET:-", "${UNSET:-", "${EMPTY-", "${EMPTY:-", "${SET:+"]
DOLLARS += ["${UNSET+", "${SET:?", "}", "}", "}", "{", "{{", "}}", "{{.Name}}", "a", " ", "-", ":", "é", "\n"]
WORDS = ["a", "b c", " ", " ", "\t", "\n", "'", '"', "'x y'", '"x y"', "''", "\\", "\\t", "\\n", "\\ ", '\\"', "#", "2"]
WORDS += ["$$(x y)", "`x y`", "`", ";", "&&", "|", ">", "$$", "é", "="]
NAMES = ["A", "B", "C", "SET", "export A", " B", "a.b", "OWN"]
VALUES = ["x", " ", "#", " #", "\t#", "$A", "${B}", "${C:-d}", "$SET", "$OWN", "$", "$$", "\\", "\\n", "\\$", "\\c"]
VALUES += ["\\0101", "\\01", "\\\\", "\\'", '\\"', "=", ":", "é", "{{x}}", "1"]
# Values of a service's keys, of which generated base and override files each take some.
MERGED: dict[str, list[Json]] = {
    "command": ["a b", ["c"], [], None],
    "environment": [["A=1", "SET"], {"A": None, "B": 2.5}, {"EMPTY": "", "SET": ""}, ["B"]],
    "env_file": ["a.env", ["b.env", "a.env"], [{"path": "c.env", "required": False}]],
    "labels": [["a=1", "b"], {"a": True}],
    "ports": [["80:80", 81], ["80:80/udp", "127.0.0.1:82:82"], [{"target": 80, "published": "80"}], ["90-91:90-91"]],
    "volumes": [["./a:/a", "data:/b:ro"], ["/b", "/srv:/a"], [{"type": "tmpfs", "target": "/a"}]],
    "tmpfs": ["/t", ["/u:size=1m"], ["/u:size=2m"]],
    "configs": [["one"], [{"source": "two", "target": "/one"}], [{"source": "one", "target": "/x", "mode": 256}]],
    "networks": [["back"], {"back": {"aliases": ["a"]}}, {"back": {"aliases": ["b", "a"]}, "default": None}],
    "depends_on": [
        ["db"],
        {"db": {"condition": "service_healthy", "required": False}},
        {"db": {"condition": "service_started"}},
    ],
    "healthcheck": [{"test": "a", "retries": 2}, {"disable": True}, {"test": ["CMD", "b"], "interval": "1m"}],
    "logging": [{"driver": "local", "options": {"max-size": "1m"}}, {"options": {"max-file": 2}}, {"driver": "none"}],
    "dns": ["10.0.0.1", ["10.0.0.2", "10.0.0.1"]],
    "extra_hosts": [["a:10.0.0.1"], {"a": "10.0.0.2"}],
    "ulimits": [{"nofile": 10}, {"nofile": {"soft": 1, "hard": 2}, "nproc": 3}],
    "devices": [["/dev/a:/dev/b"], ["/dev/c:/dev/b:r"]],
    "build": [".", {"dockerfile": "b", "args": ["SET", "A=1"]}, {"context": "b", "args": {"A": None}}],
    "restart": ["no", "on-failure:3", "unless-stopped"],
    "deploy": [{"replicas": 2}, {"restart_policy": {"condition": "any"}}, {"resources": {"limits": {"cpus": 0.5}}}],
}
DECLARED = {
    "networks": {"back": None},
    "volumes": {"data": None},
    "configs": {"one": {"content": "1"}, "two": {"content": "2"}},
}


@dataclass
class Case:
    name: str
    files: list[Path]
    env: dict[str, str] = field(default_factory=dict)


def corpus_cases(original: Path, root: Path) -> Iterator[Case]:
    """Each file alone, again with the variables in FILE.env, and the files of each merge/*.list together."""
    for path in sorted(root / path.relative_to(original) for path in original.rglob("*.y*ml")):
        if ".expected." in path.name:
            continue
        name, variables = str(path.relative_to(root)), path.with_name(path.name + ".env")
        yield Case(name, [path])
        if variables.exists():
            lines = variables.read_text().splitlines()
            yield Case(name + ".env", [path], dict(line.split("=", 1) for line in lines if "=" in line))
    for path in sorted(root.glob("merge/*.list")):
        yield Case(f"merge/{path.name}", [root / line for line in path.read_text().split()])


def generated_cases(root: Path, count: int, seed: int) -> Iterator[Case]:
    rng = random.Random(seed)

    def text(parts: list[str], length_max: int) -> str:
        return "".join(rng.choices(parts, k=rng.randint(0, length_max)))

    def env_line() -> str:
        quote, name = rng.choice(["", "", "'", '"']), rng.choice(NAMES)
        value = text(VALUES + ["\n"] * bool(quote), 4)
        assignment = name + rng.choice(["=", "=", " = ", ": ", "= "]) + quote + value + quote
        return rng.choice([assignment] * 6 + [assignment + " # note", name, "# A=1", ""]) + rng.choice(["\n", "\r\n"])

    for number in range(count):
        lines = "".join(env_line() for _ in range(rng.randint(1, 5)))
        variables = {f"V{name}": f"${{{name}-unset}}" for name in "ABC"}
        kinds: dict[str, tuple[Json, dict[str, str]]] = {
            "dollar": ({"environment": {"A": text(DOLLARS, 7)}}, {}),
            "command": ({"command": text(WORDS, 7)}, {}),
            "env_file": ({"env_file": "a.env", "environment": {"OWN": "own"}}, {"a.env": lines}),
            "dotenv": ({"environment": variables}, {".env": lines}),
        }
        for kind, (service, files) in kinds.items():
            directory = root / f"{kind}-{seed}-{number}"
            directory.mkdir(parents=True, exist_ok=True)
            files["compose.yaml"] = json.dumps({"services": {"web": {"image": "web"} | service}}, ensure_ascii=False)
            for name, content in files.items():
                (directory / name).write_bytes(content.encode())
            yield Case(directory.name, [directory / "compose.yaml"], SHELL)


def merged_cases(root: Path, count: int, seed: int) -> Iterator[Case]:
    """A service with an override, alternately in a second file and through extends."""
    rng = random.Random(seed)
    root.mkdir(exist_ok=True)
    (root / "a.env").write_text("A=a\nC=$B\n")
    (root / "b.env").write_text("A=b\nB=b\nD=$A$C\n")
    for number in range(count):
        keys = rng.sample(sorted(MERGED), 5)
        base, over = ({key: rng.choice(MERGED[key]) for key in keys} for _ in range(2))
        services = {"db": {"image": "db"}, "web": {"image": "web"} | base}
        documents: list[Json] = [DECLARED | {"services": services}, {"services": {"web": over}}]
        if number % 2:
            services["web"]["profiles"] = ["off"]
            services["copy"] = {"extends": {"service": "web"}, "profiles": ["on"]} | over
            documents.pop()
        paths = [root / f"{seed}-{number}-{index}.yaml" for index in range(len(documents))]
        for path, document in zip(paths, documents, strict=True):
            path.write_text(json.dumps(document))
        yield Case(f"merged-{seed}-{number}", paths, SHELL | {"COMPOSE_PROFILES": "on"})


@dataclass
class Runner:
    compose: Path
    loader: Path
    work: Path

    def run(self, command: list[str], option: str, case: Case) -> tuple[str, str]:
        """Returns the output, which is empty after a failure, and the messages."""
        directory = case.files[0].parent
        env = {"PATH": os.defpath, "HOME": str(self.work / "home"), "PWD": str(directory)} | case.env
        command = command + [word for path in case.files for word in (option, str(path))]
        command += ["config", "--format", "json"] if option == "-f" else []
        done = subprocess.run(command, cwd=directory, env=env, capture_output=True, timeout=TIMEOUT_SECONDS)
        return (done.stdout.decode() if done.returncode == 0 else ""), done.stderr.decode(errors="replace")

    def stand_in(self, name: str) -> bool:
        path = Path(name).resolve()
        if path.exists() or not path.is_relative_to(self.work):
            return False
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("STAND_IN=1\n")
        return True

    def project(self, case: Case) -> Json:
        """What Compose makes of the case, or None."""
        cache = self.work / "cache" / hashlib.sha256(repr(case).encode()).hexdigest()
        for _ in range(0 if cache.exists() else STAND_INS_MAX):
            output, messages = self.run(["unshare", "--map-root-user", "--net", str(self.compose)], "-f", case)
            if messages.startswith("unshare:"):
                sys.exit(messages)
            cache.parent.mkdir(exist_ok=True)
            cache.write_text(output)
            missing = re.search(r"(?:env|label) file (\S+) not found", messages)
            if output or not missing or not self.stand_in(missing[1]):
                break
        # Compose prints a dollar sign as $$.
        return json.loads(cache.read_text().replace("$$", "$") or "null")

    def verdict(self, case: Case) -> tuple[str, str, str]:
        """Returns the class, the kind within it, and details."""
        project = self.project(case)
        if project is None:
            return "rejected by Compose", "", ""
        if not project.get("services"):
            return "no services", "", ""
        for declared in [*project.get("secrets", {}).values(), *project.get("configs", {}).values()]:
            if "file" in declared:
                self.stand_in(declared["file"])
        output, messages = self.run([str(self.loader), "--compose", "--json"], "-c", case)
        if not output:
            located = re.match(r".*?:\d+:\d+: (?:(\S+): )?(.*)", messages)
            if not located:
                return "differs", "failed without a file and line", messages
            if all(re.search("cannot read .*No such file|variable .* is not set$", it) for it in messages.splitlines()):
                return "missing input", "", messages
            key = re.sub(r"^(\w+)\.[^.]+|\[\d+\]", r"\1", located[1] or "")
            return "rejected", f"{key}: " + re.sub(r""""[^"]*"|'[^']*'|\d+""", "_", located[2])[:70], messages
        comparison = Comparison(project, json.loads(output))
        warned = f"{messages} selinux"  # :z needs no warning, because containers have no SELinux label.
        silent = [f"{key} is dropped silently" for key in comparison.unused if key.split(".")[-1] not in warned]
        if comparison.differences or silent:
            return "differs", "", "\n".join(comparison.differences + silent)
        if comparison.unused:
            return "ignored with a warning", ", ".join(sorted(set(comparison.unused))), ""
        return "same", "", ""


def report(title: str, runner: Runner, cases: Iterator[Case], is_verbose: bool) -> int:
    """Prints the results, and returns how many cases differ."""
    counts: Counter[str] = Counter()
    kinds = defaultdict(list)
    for case in cases:
        verdict, kind, details = runner.verdict(case)
        counts[verdict] += 1
        if kind:
            kinds[verdict, kind].append(case.name)
        if verdict == "differs" or (is_verbose and details):
            print(f"{verdict}: {case.name}\n{details.strip()}\n")
    for (verdict, kind), names in sorted(kinds.items()):
        print(f"{len(names):4} {verdict}: {kind} ({names[0]})")
    compared = counts.total() - counts["rejected by Compose"] - counts["no services"]
    print(f"{title}: {', '.join(f'{count} {verdict}' for verdict, count in counts.most_common())}")
    print(f"{title}: {counts['same']} of {compared} are the same ({counts['same'] / max(compared, 1):.1%})\n")
    return counts["differs"]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("corpus", type=Path)
    parser.add_argument("--compose", type=Path, default=Path("target/tools/docker-compose"))
    parser.add_argument("--loader", type=Path, default=Path("target/debug/examples/stack-config"))
    parser.add_argument("--work", type=Path, help="keep the copy and Compose's results here, and reuse them")
    parser.add_argument("--generated", type=int, default=200, help="cases of each generated kind")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("-v", "--verbose", action="store_true", help="print the loader's errors")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        work = Path(args.work or temporary).resolve()
        runner = Runner(args.compose.resolve(), args.loader.resolve(), work)
        shutil.copytree(args.corpus, work / "corpus", dirs_exist_ok=True, copy_function=shutil.copyfile)
        differing = report("corpus", runner, corpus_cases(args.corpus, work / "corpus"), args.verbose)
        generated = generated_cases(work / "generated", args.generated, args.seed)
        differing += report("generated", runner, generated, args.verbose)
        differing += report("merged", runner, merged_cases(work / "merged", args.generated, args.seed), args.verbose)
    return int(differing > 0)


if __name__ == "__main__":
    sys.exit(main())
