"""What a collector receives from the log drivers, for the same lines."""

import contextlib
import json
import queue
import re
import socket
import threading
import time
import zlib
from collections.abc import Callable, Iterator
from itertools import islice
from typing import BinaryIO

from harness.engine import TIMEOUT, Engine, Json
from harness.probe import add

# An empty line, one of 2.5 parts that does not compress well, and one without a newline.
SCRIPT = (
    r"""echo plain; echo error >&2; echo; printf '"caf\303\251" <a>\t\\\r\n';"""
    r"seq 10000 18000 | tr '\n' ,; echo; printf end"
)
MESSAGES = 8
ATTRIBUTES = (
    "-l team=blue -l x.y=z -l other=no -e _A=1 -e APP_B=2 -e C=no --log-opt labels=team --log-opt labels-regex=^x"
    r" --log-opt env=_A --log-opt 'env-regex=^APP_\w' --log-opt 'tag={{.DaemonName}}/{{.ImageName}}/{{upper .Name}}'"
)
Reader = Callable[[socket.socket], Iterator[Json]]


def unpack(stream: BinaryIO) -> Json:
    """The part of MessagePack that Fluentd's clients use."""

    def number(size: int) -> int:
        return int.from_bytes(stream.read(size))

    if not (first := stream.read(1)):
        raise EOFError
    match first[0]:
        case code if 0x80 <= code < 0x90:
            return {unpack(stream): unpack(stream) for _ in range(code & 15)}
        case code if 0x90 <= code < 0xA0:
            return [unpack(stream) for _ in range(code & 15)]
        case code if 0xA0 <= code < 0xC0:
            return stream.read(code & 31).decode()
        case 0xD9 | 0xDA as code:
            return stream.read(number(code - 0xD8)).decode()
        case 0xCE | 0xD2:
            return number(4)
        case 0xD7:
            return {"type": number(1), "seconds": recent(number(4)), "nanoseconds": number(4) < 10**9}
    raise ValueError(f"unexpected MessagePack type {first.hex()}")


def recent(seconds: float) -> bool:
    return abs(time.time() - seconds) < TIMEOUT


def fluentd(connection: socket.socket) -> Iterator[Json]:
    with connection.makefile("rb") as stream, contextlib.suppress(EOFError):
        while True:
            tag, moment, record, options = unpack(stream)
            if chunk := options.pop("chunk", "").encode():
                connection.sendall(b"\x81\xa3ack\xd9" + bytes([len(chunk)]) + chunk)
            moment = recent(moment) if isinstance(moment, int) else moment
            yield {"tag": tag, "time": moment, "record": record, "options": options, "acknowledged": bool(chunk)}


def gelf(data: bytes) -> Json:
    compression = {b"\x1f": "gzip", b"\x78": "zlib"}.get(data[:1], "none")
    message = json.loads(data if compression == "none" else zlib.decompress(data, zlib.MAX_WBITS | 32))
    return {**message, "timestamp": recent(message["timestamp"]), "compression": compression}


def frames(connection: socket.socket, end: bytes) -> Iterator[bytes]:
    rest = b""
    while data := connection.recv(1 << 16):
        *whole, rest = (rest + data).split(end)
        yield from whole


def gelf_tcp(connection: socket.socket) -> Iterator[Json]:
    return map(gelf, frames(connection, b"\0"))


def gelf_udp(server: socket.socket) -> Iterator[Json]:
    chunks: dict[bytes, dict[int, bytes]] = {}
    while data := server.recv(1 << 16):
        if not data.startswith(b"\x1e\x0f"):
            yield gelf(data)
            continue
        parts = chunks.setdefault(data[2:10], {})
        parts[data[10]] = data[12:]
        if len(parts) == data[11]:
            yield {**gelf(b"".join(parts[index] for index in range(data[11]))), "chunk size": len(parts[0])}


def syslog(connection: socket.socket) -> Iterator[Json]:
    for line in frames(connection, b"\n"):
        text = re.sub(r"\[\d+\]:| \d+ (?=docker/)", " PID ", line.decode(), count=1)
        yield re.sub(r"(?<=>)\w{3} [ \d]\d [\d:]{8}|(?<=>1 )\S+", lambda found: re.sub(r"\d", "0", found[0]), text)


@contextlib.contextmanager
def recorder(read: Reader) -> Iterator[tuple[int, Iterator[Json]]]:
    """Gives a port on the loopback interface, and the messages that arrive there."""
    messages: queue.Queue[Json] = queue.Queue()
    is_udp = read is gelf_udp

    def record(connection: socket.socket) -> None:
        with connection, contextlib.suppress(OSError):
            for message in read(connection):
                messages.put(message)

    def accept() -> None:
        with contextlib.suppress(OSError):
            server.listen()
            listening.set()
            while True:
                threading.Thread(target=record, args=(server.accept()[0],), daemon=True).start()

    listening = threading.Event()
    with socket.socket(type=socket.SOCK_DGRAM if is_udp else socket.SOCK_STREAM) as server:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
        server.bind(("127.0.0.1", 0))
        threading.Thread(target=(lambda: record(server)) if is_udp else accept, daemon=True).start()
        if not is_udp:
            listening.wait(TIMEOUT)
        yield server.getsockname()[1], iter(lambda: messages.get(timeout=TIMEOUT), None)


def shorten(value: Json) -> Json:
    if isinstance(value, dict):
        return {key: shorten(item) for key, item in value.items()}
    return f"{value[:150]}...{value[-20:]}" if isinstance(value, str) and len(value) > 1000 else value


def received(read: Reader, options: str, engine: Engine) -> object:
    """The messages of each stream in order. Only fluentd gets the empty line."""
    with recorder(read) as (port, messages):
        line = f"run --rm --name NAME --network none {ATTRIBUTES} --log-driver {options.replace('PORT', str(port))}"
        engine.docker(f"{line} IMAGE sh -c", SCRIPT)
        found = list(islice(messages, MESSAGES - (read is not fluentd)))
    return sorted(map(shorten, found), key=lambda message: re.search(r"'error'| error$", str(message)) is None)


FLUENTD = "fluentd --log-opt fluentd-address=127.0.0.1:PORT"
GELF_UDP = "gelf --log-opt gelf-address=udp://127.0.0.1:PORT"
SYSLOG = "syslog --log-opt syslog-address=tcp://127.0.0.1:PORT"
for name, reader, words in [
    ("fluentd", fluentd, FLUENTD),
    ("fluentd_ack", fluentd, f"{FLUENTD} --log-opt fluentd-request-ack=1 --log-opt fluentd-sub-second-precision=1"),
    ("gelf_tcp", gelf_tcp, "gelf --log-opt gelf-address=tcp://127.0.0.1:PORT"),
    ("gelf_gzip", gelf_udp, GELF_UDP),
    ("gelf_zlib", gelf_udp, f"{GELF_UDP} --log-opt gelf-compression-type=zlib --log-opt gelf-compression-level=9"),
    ("gelf_none", gelf_udp, f"{GELF_UDP} --log-opt gelf-compression-type=none"),
    ("syslog", syslog, SYSLOG),
    ("syslog_3164", syslog, f"{SYSLOG} --log-opt syslog-format=rfc3164 --log-opt syslog-facility=local3"),
    ("syslog_5424", syslog, f"{SYSLOG} --log-opt syslog-format=rfc5424"),
    ("syslog_micro", syslog, f"{SYSLOG} --log-opt syslog-format=rfc5424micro"),
]:
    add(f"log_drivers.{name}", received, reader, words)
