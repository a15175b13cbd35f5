"""Judges the results of a project, and the list of intended differences. No I/O."""

from collections.abc import Iterator

from harness import compare
from harness.compare import Expected, Json

PAGE = "docs/compose-differences.md"


def judge(name: str, docker: dict[str, Json], swarm: dict[str, Json], listed: list[Expected]) -> Iterator[str]:
    """The failures of one project. Each of its observations must have a value on both sides."""
    for side, result in (("Docker", docker), ("swarm", swarm)):
        for key, value in result.get("value", {}).items():
            if compare.is_empty(value):
                yield f"{name} /{key}: observed nothing on {side}"
    for failure in compare.judge(name, docker, swarm, listed):
        yield failure.replace("listed in expected.py", "is in listed.py")


def check_list(listed: list[Expected], projects: set[str], page: str) -> Iterator[str]:
    for row in sorted({item.row for item in listed} - compare.rows_of(page)):
        yield f"{PAGE} has no row {row!r}"
    for name in sorted({name for item in listed for name in item.probes.split()} - projects):
        yield f"listed.py names {name}, which is not a project"
