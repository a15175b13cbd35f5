"""A lenient HTTP/1 parser, which describes whatever a proxy sends instead of rejecting it."""

import re
from dataclasses import dataclass, field

Fields = list[tuple[str, str]]


@dataclass
class Message:
    start: str
    fields: Fields = field(default_factory=list)
    body: str = ""
    trailers: Fields = field(default_factory=list)
    complete: bool = False

    def value(self, name: str) -> str:
        return ",".join(value for each, value in self.fields if each.lower() == name)

    @property
    def status(self) -> int:
        """Zero unless this is a response."""
        match = re.match(r"HTTP/\S+ (\d{3})", self.start)
        return int(match[1]) if match else 0

    @property
    def interim(self) -> bool:
        return 100 <= self.status < 200 and self.status != 101


def parse_fields(lines: list[str]) -> Fields:
    return [(name, value.strip(" \t")) for name, _, value in (line.partition(":") for line in lines)]


def read_chunks(message: Message, data: str) -> str:
    size_line = re.compile(r"([0-9a-fA-F]+)[^\r\n]*\r\n")
    position = 0
    while match := size_line.match(data, position):
        size = int(match[1], 16)
        if size == 0:
            trailers, end, rest = data[match.end() - 2 :].partition("\r\n\r\n")
            message.trailers = parse_fields(trailers.split("\r\n")[1:])
            message.complete = bool(end)
            return rest
        message.body += data[match.end() : match.end() + size]
        position = match.end() + size + 2
    message.body += data[position:]
    return ""


def read_body(message: Message, data: str, method: str, closed: bool) -> str:
    """Returns what follows the message."""
    size = message.value("content-length")
    if message.interim or message.status in (204, 304) or (message.status and method == "HEAD"):
        size = "0"
    elif "chunked" in message.value("transfer-encoding").lower():
        return read_chunks(message, data)
    elif message.status == 101 or (message.status and not size.isdecimal()):
        message.body, message.complete = data, closed
        return ""
    count = int(size) if size.isdecimal() else 0
    message.body, message.complete = data[:count], len(data) >= count
    return data[count:]


def parse(data: str, methods: list[str], closed: bool) -> list[Message]:
    """`methods` are those of the requests, if `data` holds responses. Bytes without a head become a bare body."""
    messages: list[Message] = []
    pending = list(methods)
    while data:
        head, end, rest = data.partition("\r\n\r\n")
        if not end:
            return [*messages, Message("", body=data)]
        start, *lines = head.split("\r\n")
        message = Message(start, parse_fields(lines))
        data = read_body(message, rest, pending.pop(0) if pending and not message.interim else "", closed)
        messages.append(message)
    return messages
