"""HTTP/2 frames for the client's scripts, and a parser for the responses.

Nothing is validated, so that cases can be malformed. There is no flow control: a request body must fit the initial
window of 65,535 bytes.
"""

from collections.abc import Iterator

import hpack  # type: ignore[import-not-found, import-untyped, unused-ignore]
from case import CLIENT_FIELDS, NAMES, Case, steps
from http1 import Message

DATA, HEADERS, RST_STREAM, SETTINGS, GOAWAY, WINDOW_UPDATE, CONTINUATION = 0, 1, 3, 4, 7, 8, 9
END_STREAM, ACK, END_HEADERS = 1, 1, 4
FRAME_SIZE = 16384


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> str:
    return (len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload).decode("latin-1")


WINDOW = (1 << 30).to_bytes(4)
PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, b"\0\4" + WINDOW)
PREFACE += frame(WINDOW_UPDATE, 0, 0, WINDOW)
SETTINGS_ACK = frame(SETTINGS, ACK, 0)


def headers(*fields: str, end: bool = True, stream: int = 1) -> str:
    pairs = [tuple(field.encode("latin-1").split(b": ", 1)) for field in fields]
    block = hpack.Encoder().encode(pairs, huffman=False)
    frames = ""
    for start in range(0, len(block), FRAME_SIZE):
        flags = (END_STREAM if end and not start else 0) | (END_HEADERS if start + FRAME_SIZE >= len(block) else 0)
        frames += frame(CONTINUATION if start else HEADERS, flags, stream, block[start : start + FRAME_SIZE])
    return frames


def request(line: str, *fields: str, end: bool = True, stream: int = 1, host: str | None = NAMES["https"]) -> str:
    method, path = line.split(" ", 1)
    pseudo = [f":method: {method}", ":scheme: https", f":path: {path}", *([f":authority: {host}"] if host else [])]
    return headers(*pseudo, *(field.lower() for field in CLIENT_FIELDS), *fields, end=end, stream=stream)


def data(text: str, end: bool = True) -> str:
    return frame(DATA, END_STREAM if end else 0, 1, text.encode("latin-1"))


def split(text: str) -> Iterator[tuple[int, int, int, bytes]]:
    """The kind, flags, stream and payload of each whole frame."""
    raw, position = text.encode("latin-1"), 0
    while (end := position + 9 + int.from_bytes(raw[position : position + 3])) <= len(raw):
        stream = int.from_bytes(raw[position + 5 : position + 9])
        yield raw[position + 3], raw[position + 4], stream, raw[position + 9 : end]
        position = end


def streams(case: Case) -> set[int]:
    return {stream for _, _, stream, _ in split("".join(step for step in steps(case.send) if isinstance(step, str)))}


def parse(text: str) -> tuple[list[Message], set[int]]:
    """Returns the responses in the order of their streams, and the streams that have ended."""
    decoder = hpack.Decoder(max_header_list_size=1 << 24)
    responses: dict[int, list[Message]] = {}
    ended: set[int] = set()
    block, last = b"", False
    for kind, flags, stream, payload in split(text):
        messages = responses.setdefault(stream, [])
        if kind in (DATA, HEADERS):
            last = bool(flags & END_STREAM)
        if kind == DATA:
            messages[-1].body += payload.decode("latin-1")
        elif kind in (HEADERS, CONTINUATION):
            block += payload
            if not flags & END_HEADERS:
                continue
            fields = [(name.decode("latin-1"), value.decode("latin-1")) for name, value in decoder.decode(block, True)]
            block = b""
            if fields and fields[0][0] == ":status":
                messages.append(Message(f"HTTP/2 {fields[0][1]}", fields[1:], complete=fields[0][1] < "200"))
            else:
                messages[-1].trailers = fields
        else:
            if kind == RST_STREAM:
                ended.add(stream)
            continue
        if last:
            messages[-1].complete = True
            ended.add(stream)
    return [message for stream in sorted(responses) for message in responses[stream]], ended
