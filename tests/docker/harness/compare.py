"""Compares the results of the two engines, and judges the differences. No I/O."""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

Json = Any
# Stands for a key that an object does not have, which is not the same as null.
ABSENT = "<absent>"

# What differs between two runs on the same engine. Addresses from the engines' pools lose their value but keep their
# prefix length; probes that care about an address choose a subnet in 192.168.0.0/16, which is left alone.
VARYING = [
    (re.compile(pattern), replacement)
    for pattern, replacement in [
        (r"\b(?!0001-|2020-)\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)", "<time>"),
        (r"(?<![0-9a-z])[0-9a-f]{64}\b", "<id64>"),
        (r"\b[0-9a-f]{32}[0-9a-z]{25}\b", "<id57>"),
        (r"(?<![0-9a-z])[0-9a-z]{25}\b", "<id25>"),
        (r"(?<![0-9a-z])(?!0{12})[0-9a-f]{12}\b", "<id12>"),
        (r"\b(10\.\d+|172\.(1[6-9]|2\d|3[01]))\.\d+\.\d+\b", "<ip>"),
        (r"\b(?!02:00:00:aa)([0-9a-f]{2}:){5}[0-9a-f]{2}\b", "<mac>"),
    ]
]
# Keys whose number varies unless it is zero.
VARYING_NUMBERS = {"Pid", "PID", "Index", "Created", "time", "timeNano", "Seconds"}


def normalise(value: Json, key: str = "") -> Json:
    if isinstance(value, dict):
        result: dict[str, Json] = {}
        for name, item in value.items():
            plain = normalise(name)
            while plain in result:
                plain += "'"
            result[plain] = normalise(item, name)
        return result
    if isinstance(value, list):
        return [normalise(item) for item in value]
    if isinstance(value, str):
        for pattern, replacement in VARYING:
            value = pattern.sub(replacement, value)
        return value
    if isinstance(value, float) and value.is_integer():
        return int(value)
    return "<number>" if key in VARYING_NUMBERS and type(value) is int and value else value


def show(value: Json) -> str:
    """Canonical JSON. Unlike Python's `==`, it tells false from 0."""
    return json.dumps(value, sort_keys=True)


def differences(docker: Json, swarm: Json, path: str = "") -> Iterator[tuple[str, Json, Json]]:
    """The smallest parts that differ, as (path, Docker's value, ours)."""
    if isinstance(docker, dict) and isinstance(swarm, dict):
        for key in sorted(docker.keys() | swarm.keys()):
            yield from differences(docker.get(key, ABSENT), swarm.get(key, ABSENT), f"{path}/{key}")
    elif isinstance(docker, list) and isinstance(swarm, list) and len(docker) == len(swarm):
        for index, (theirs, ours) in enumerate(zip(docker, swarm, strict=True)):
            yield from differences(theirs, ours, f"{path}/{index}")
    elif show(docker) != show(swarm):
        yield path, docker, swarm


@dataclass(frozen=True)
class Expected:
    """A difference on purpose: in each of `probes`, we have exactly `swarm` at `path`, and Docker does not."""

    # The first cell of a table row in docs/from-docker-swarm.md.
    row: str
    # Names, separated by spaces.
    probes: str
    path: str
    swarm: Json


def rows_of(page: str) -> set[str]:
    """The first cells of the rows of all tables, without their headers."""
    body = re.sub(r"^\|.*\n\|[-|]+\n", "", page, flags=re.MULTILINE)
    return {line.split("|")[1].strip() for line in body.splitlines() if line.startswith("|")}


def check_list(expected: list[Expected], probes: set[str], page: str) -> Iterator[str]:
    for row in sorted({item.row for item in expected} - rows_of(page)):
        yield f"docs/from-docker-swarm.md has no row {row!r}"
    for name in sorted({name for item in expected for name in item.probes.split()} - probes):
        yield f"expected.py names {name}, which is not a probe"


def is_empty(value: Json) -> bool:
    if isinstance(value, dict | list):
        return all(map(is_empty, value.values() if isinstance(value, dict) else value))
    return value is None or value == ""


def judge(name: str, docker: dict[str, Json], swarm: dict[str, Json], expected: list[Expected]) -> Iterator[str]:
    """The failures of one probe. A result is {"value": ...} or {"error": ...}."""
    if "error" in docker:
        yield f"{name}: failed on Docker: {docker['error']}"
    elif is_empty(docker["value"]):
        yield f"{name}: returned nothing on Docker"
    elif "error" in swarm:
        yield f"{name}: failed on swarm: {swarm['error']}"
    else:
        listed = {item.path: item.swarm for item in expected if name in item.probes.split()}
        for path, theirs, ours in differences(normalise(docker["value"]), normalise(swarm["value"])):
            found = f"{name} {path}\n    docker: {show(theirs)}\n    swarm:  {show(ours)}"
            if path not in listed:
                yield found
            elif show(pinned := listed.pop(path)) != show(ours):
                yield f"{found}\n    listed: {show(pinned)}"
        for path in listed:
            yield f"{name} {path}: listed in expected.py, but there is no such difference"
