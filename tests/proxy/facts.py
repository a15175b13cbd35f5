"""Turns what the client and the backend received into named facts, which are compared one by one.

The facts are each message's start line, fields, spelling of field names, body, trailers and completeness, the bytes of
a tunnel, what a script awaited in vain, and whether the client's connection can be used again. Left out is only what
is specific to a proxy:

- `Date`, `Server` and `Via`.
- `Forwarded`, `X-Real-IP` and `X-Forwarded-*`, except for whether a value that the client forged got through.
- The order of fields with different names, and the whitespace around a value.
- Chunk and frame boundaries, and with them chunk extensions. The error code of an HTTP/2 reset.
- The case of `Connection`'s value, and `Connection: keep-alive` in HTTP/1.1, where it is the default.
- Everything but the status of an error that the proxy generates.
- Which of its connections to the backend the proxy uses.
"""

import hashlib

from case import FORGED
from exchange import Record
from http1 import Fields, Message

Facts = dict[str, str]


def brief(text: str) -> str:
    if len(text) <= 80:
        return ascii(text)
    return f"{text[:30]!a}... ({len(text)} bytes, {hashlib.sha256(text.encode()).hexdigest()[:8]})"


def field_facts(kind: str, fields: Fields, start: str) -> Facts:
    values: dict[str, list[str]] = {}
    facts: Facts = {}
    for spelling, value in fields:
        name = spelling.lower()
        forwarded = name in ("forwarded", "x-real-ip") or name.startswith("x-forwarded-")
        if name in ("date", "server", "via") or (forwarded and FORGED not in value):
            continue
        if name == "connection":
            value = value.lower()
            if value == "keep-alive" and "HTTP/1.1" in start:
                continue
        values.setdefault(name, []).append("forged" if forwarded else brief(value))
        if spelling != "-".join(word.capitalize() for word in name.split("-")) and not start.startswith("HTTP/2"):
            facts[f"spelling of {kind} {name}"] = spelling
    return {f"{kind} {name}": ", ".join(each) for name, each in values.items()} | facts


def message_facts(message: Message) -> Facts:
    facts = {"line": brief(message.start)}
    if message.status:
        facts = {"status": str(message.status)}
        if message.status >= 400 and not message.value("x-origin"):
            return {"status": f"{message.status} from the proxy"}
        version, _, rest = message.start.partition(" ")
        facts |= {"version": version, "reason": brief(rest[4:])}
    facts |= {"body": brief(message.body), "complete": "yes" if message.complete else "no"}
    facts |= field_facts("field", message.fields, message.start)
    return facts | field_facts("trailer", message.trailers, message.start)


def facts_of(record: Record) -> Facts:
    groups = {
        "request": record.requests,
        "response": [each for each in record.responses if not each.interim],
        "interim response": [each for each in record.responses if each.interim],
    }
    facts = {f"{kind}s": str(len(messages)) for kind, messages in groups.items()}
    facts |= {"connection": record.connection, "tunnel": brief(record.tunnel), "not received": str(record.missed)}
    for kind, messages in groups.items():
        for number, message in enumerate(messages, 1):
            facts |= {f"{kind} {number} {name}": value for name, value in message_facts(message).items()}
    return facts


def differing(*results: Facts) -> list[str]:
    names = dict.fromkeys(name for facts in results for name in facts)
    return [name for name in names if len({facts.get(name) for facts in results}) > 1]


def departures(ours: Facts, peers: list[Facts]) -> list[str]:
    """The facts on which all peers agree and we do not."""
    disputed = differing(*peers)
    # Peers that send different statuses do not agree on that response merely because all of them lack a field.
    unlike = tuple(name.removesuffix("status") for name in disputed if name.endswith(" status"))
    return [
        name
        for name in differing(peers[0], ours)
        if name not in disputed and (name in peers[0] or not name.startswith(unlike))
    ]
