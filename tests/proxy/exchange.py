"""Plays the client and the backend of a case around one proxy, and records what both receive."""

import asyncio
import socket
import ssl
import struct
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import cast

import http1
import http2
from case import CLOSE, CONTINUE, EARLY, HALF_CLOSE, NAMES, RESET, Await, Case, Step, ok, request, steps
from http1 import Message

# How long something may take before it counts as never happening.
TIMEOUT = 1.5
NEXT = "/next-request"
NEXT_STREAM = 101


@dataclass
class Record:
    requests: list[Message] = field(default_factory=list)
    responses: list[Message] = field(default_factory=list)
    # What the backend received after it had switched protocols.
    tunnel: str = ""
    missed: list[str] = field(default_factory=list)
    connection: str = ""


class Connection(asyncio.Protocol):
    transport: asyncio.Transport

    def __init__(self, changed: Callable[[], None], opened: Callable[["Connection"], None] | None = None) -> None:
        self.changed, self.opened = changed, opened
        self.data = ""
        self.closed = False
        # Where the bytes of another protocol start in `data`.
        self.switched: int | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        if self.opened:
            self.opened(self)

    def data_received(self, data: bytes) -> None:
        self.data += data.decode("latin-1")
        self.changed()

    def eof_received(self) -> bool:
        self.connection_lost(None)
        return self.transport.can_write_eof()

    def connection_lost(self, error: Exception | None) -> None:
        self.closed = True
        self.changed()

    def send(self, text: str) -> None:
        if not self.transport.is_closing():
            self.transport.write(text.encode("latin-1"))

    def half_close(self) -> None:
        with suppress(OSError):
            self.transport.write_eof()

    def abort(self) -> None:
        if not self.transport.is_closing():
            self.transport.abort()

    def requests(self) -> list[Message]:
        return http1.parse(self.data[: self.switched], [], self.closed)


class Exchange:
    """One run of one case."""

    def __init__(self, case: Case) -> None:
        self.case = case
        self.waiters: list[asyncio.Event] = []
        self.client = Connection(self.changed)
        self.backends: dict[Connection, asyncio.Task[None]] = {}
        self.replies = [case.reply, case.second_reply]
        self.record = Record()

    def changed(self) -> None:
        for waiter in self.waiters:
            waiter.set()
        self.waiters.clear()

    async def until(self, condition: Callable[[], bool], seconds: float | None = TIMEOUT) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not condition():
                    self.waiters.append(event := asyncio.Event())
                    await event.wait()
        return condition()

    async def expect(self, text: str) -> None:
        def arrived() -> bool:
            interim = self.case.protocol == "h2" and any(text in each.start for each in self.responses())
            return interim or any(text in connection.data for connection in (self.client, *self.backends))

        await self.until(lambda: arrived() or self.client.closed)
        if not arrived():
            self.record.missed.append(text)

    async def play(self, connection: Connection, script: list[Step]) -> None:
        for step in script:
            if isinstance(step, str):
                if step.startswith("HTTP/1.1 101"):
                    connection.switched = connection.data.index("\r\n\r\n") + 4
                connection.send(step)
            elif isinstance(step, float):
                await asyncio.sleep(step)
            elif isinstance(step, Await):
                await self.expect(step.text)
            elif step is CONTINUE:
                if connection.requests()[-1].value("expect"):
                    connection.send("HTTP/1.1 100 Continue\r\n\r\n")
                await self.until(lambda: connection.closed or connection.requests()[-1].complete, None)
            elif step is HALF_CLOSE:
                connection.half_close()
            elif step is CLOSE:
                connection.transport.close()
            elif step is RESET and not connection.transport.is_closing():
                linger = struct.pack("ii", 1, 0)
                connection.transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
                connection.abort()

    def accept(self, connection: Connection) -> None:
        self.backends[connection] = asyncio.create_task(self.serve(connection))

    async def serve(self, connection: Connection) -> None:
        index = 0

        def current() -> Message:
            return next(iter(connection.requests()[index:]), Message(""))

        while await self.until(lambda: bool(current().start), None):
            reply = self.replies.pop(0) if self.replies and NEXT not in current().start else None
            default = ok().removesuffix("done" if current().start.startswith("HEAD ") else "")
            script = steps(default if reply is None else reply)
            if script[0] is not EARLY:
                await self.until(lambda: current().complete, None)
            await self.play(connection, script)
            index += 1

    def responses(self) -> list[Message]:
        if self.case.protocol == "h2":
            return http2.parse(self.client.data)[0]
        return http1.parse(self.client.data, self.case.methods(), self.client.closed)

    def answered(self) -> bool:
        if self.case.protocol == "h2":
            return http2.streams(self.case) <= http2.parse(self.client.data)[1]
        return sum(each.complete and not each.interim for each in self.responses()) >= len(self.case.methods())

    async def connect(self, address: str, ports: dict[str, int]) -> None:
        connect = asyncio.get_running_loop().create_connection
        if self.case.protocol == "http":
            await connect(lambda: self.client, address, ports["http"])
            return
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        tls.set_alpn_protocols(["h2" if self.case.protocol == "h2" else "http/1.1"])
        await connect(lambda: self.client, address, ports["https"], ssl=tls, server_hostname=NAMES["https"])
        if self.case.protocol == "h2":
            self.client.send(http2.PREFACE)
            await self.until(lambda: bool(self.client.data))
            self.client.send(http2.SETTINGS_ACK)

    async def try_reuse(self) -> str:
        """Asks with a request, because a close that has not arrived yet looks like an open connection."""
        count = len(self.record.responses)
        if self.case.protocol == "h2":
            self.client.send(http2.request(f"GET {NEXT}", stream=NEXT_STREAM))
        else:
            self.client.send(request(f"GET {NEXT}", host=NAMES[self.case.protocol]))
        await self.until(lambda: self.client.closed or any(each.complete for each in self.responses()[count:]))
        if later := self.responses()[count:]:
            return "reusable" if (later[0].status, later[0].body) == (200, "done") else f"then {later[0].start!r}"
        return "closed" if self.client.closed else "silent"

    async def run(self, address: str, ports: dict[str, int]) -> Record:
        record = self.record
        await self.connect(address, ports)
        await self.play(self.client, steps(self.case.send))
        pauses = sum(step for step in steps(self.case.reply or []) if isinstance(step, float))
        await self.until(lambda: self.client.closed or self.answered(), 2 * TIMEOUT + pauses)
        record.responses = self.responses()
        if not self.client.closed and not self.answered():
            record.connection = "waiting"
        elif self.case.reuse:
            record.connection = "closed" if self.client.closed else await self.try_reuse()
        self.client.abort()
        if not self.case.reuse or record.connection != "reusable":
            # What the proxy has forwarded may still be on its way.
            await asyncio.sleep(0.05)

        for connection, task in list(self.backends.items()):
            task.cancel()
            record.requests += [each for each in connection.requests() if NEXT not in each.start]
            record.tunnel += connection.data[connection.switched :] if connection.switched else ""
            connection.half_close()
        # The next case must not get a connection from this one.
        await self.until(lambda: all(connection.closed for connection in self.backends), 0.05)
        for connection in self.backends:
            connection.abort()
        return record


class Rig:
    """A proxy and the listener that is its backend. Runs one case at a time."""

    exchange: Exchange

    def __init__(self, address: str, ports: dict[str, int], listener: socket.socket) -> None:
        self.address, self.ports, self.listener = address, ports, listener

    async def start(self) -> None:
        await asyncio.get_running_loop().create_server(
            lambda: Connection(self.exchange.changed, self.exchange.accept), sock=self.listener
        )

    async def run(self, case: Case) -> Record:
        self.exchange = Exchange(case)
        return await self.exchange.run(self.address, self.ports)
