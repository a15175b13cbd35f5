"""Reads the commands, outputs and compose files of the manual's pages."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"
# What differs from run to run: times, and most words with a digit. Small counts such as 2 and 1/2 do not, nor does the
# first host. The other hosts are interchangeable.
TIME = r"(less than a|about an?|\d+) (second|minute|hour|day|week|month)s?|\d+ (s|min)\b"
CONSTANT = r"(\d(/\d)?|host1)[,:]?(?!\S)"
VARIES = re.compile(rf"\(?({TIME})|(?<!\S)(?!{CONSTANT})\S*\d\S*", re.IGNORECASE)


@dataclass
class Command:
    line: str
    shown: list[str]

    def missing_from(self, output: str) -> list[str]:
        """The lines that the page shows and the output lacks. `...` stands for lines that the page leaves out."""
        printed = {shape(line) for line in output.splitlines()} | {"", "..."}
        return [line for line in self.shown if shape(line) not in printed]


@dataclass
class Compose:
    text: str


def shape(line: str) -> str:
    return " ".join(VARIES.sub("*", line).split())


def blocks(text: str, heading: str) -> list[tuple[str, str]]:
    """The language and content of each code block between this heading and the next."""
    sections = re.split(r"^##+ (.*)\n", text, flags=re.MULTILINE)
    return re.findall(r"^```(\w+)\n(.*?)^```", sections[sections.index(heading) + 1], re.MULTILINE | re.DOTALL)


def read(page: str) -> str:
    return (DOCS / f"{page}.md").read_text()


def first_block(page: str, heading: str) -> str:
    return blocks(read(page), heading)[0][1]


def steps(text: str, heading: str) -> Iterator[Command | Compose]:
    """What a reader types under this heading. `sh` blocks are examples, and are not part of that."""
    for language, block in blocks(text, heading):
        if language == "yaml":
            yield Compose(block)
        elif language == "console":
            for part in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
                line, *shown = part.splitlines()
                yield Command(line, shown)
