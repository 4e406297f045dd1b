"""HTTP/1.1 on loopback, directly on asyncio's transports, so that most of the CPU is left for the nodes."""

import asyncio
import json
import time
from collections.abc import Callable
from dataclasses import dataclass
from ssl import SSLContext
from typing import Any, Self, cast

from tollbook_kit import Failure

JSON_TYPE = "content-type: application/json\r\n"
FORM_TYPE = "content-type: application/x-www-form-urlencoded\r\n"
# A node closes an idle connection after 30 s, and no request may race with that.
REUSE_SECONDS = 10
RESPONSE_SECONDS = 600
# Copying a list of 100 MB would delay the calls that this process is timing.
STORED_BYTES_MAX = 8 << 20
# All connections share it. By default, asyncio allocates this much for each read.
READ_BUFFER = memoryview(bytearray(256 << 10))


@dataclass(slots=True)
class Message:
    """A request or response. `size` also counts the part of the body that was not stored."""

    head: str
    body: bytearray
    size: int = 0

    @property
    def status(self) -> int:
        return int(self.head[9:12])

    def header(self, name: str) -> str:
        """Relies on the node's names being in lower case."""
        return self.head.partition(f"\r\n{name}: ")[2].partition("\r")[0]

    def failure(self, what: str) -> Failure:
        detail = self.header("location") or " ".join(self.body[-500:].decode(errors="replace").split())
        return Failure(f"{what}: {self.status} {detail}")

    def require_success(self, what: str) -> Self:
        if self.status >= 300:
            raise self.failure(what)
        return self

    def json(self) -> Any:
        return json.loads(self.body)


class Connection(asyncio.BufferedProtocol):
    """Splits the incoming bytes into messages. With `is_stream`, it reports a message without waiting for the body."""

    def __init__(self) -> None:
        self.unread = b""
        self.message: Message | None = None
        self.missing = 0
        self.is_chunked = False
        self.is_stream = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def received(self, message: Message) -> None:
        raise NotImplementedError

    def get_buffer(self, sizehint: int) -> memoryview:
        return READ_BUFFER

    def buffer_updated(self, nbytes: int) -> None:
        data = self.unread + READ_BUFFER[:nbytes]
        at = 0
        while at < len(data) and (end := self.consume(data, at)):
            at = end
            if self.message and not self.missing and not self.is_chunked:
                self.received(self.message)
                self.message = None
        self.unread = data[at:]

    def consume(self, data: bytes, at: int) -> int | None:
        """Reads the headers, body bytes or a chunk's size. Returns their end, unless they are incomplete."""
        if not self.message:
            if (end := data.find(b"\r\n\r\n", at)) < 0:
                return None
            self.message = Message(data[at:end].decode(), bytearray())
            self.missing = int(self.message.header("content-length") or 0)
            self.is_chunked = "transfer-encoding: chunked" in self.message.head
            if self.is_stream and self.is_chunked:
                self.received(self.message)
            return end + 4
        if self.missing:
            count = min(self.missing, len(data) - at)
            if self.message.size < STORED_BYTES_MAX:
                self.message.body += data[at : at + count]
            self.message.size += count
            self.missing -= count
            return at + count
        # The previous chunk's line break is still in front of the size, where `int` ignores it.
        if (end := data.find(b"\r\n", at + 1)) < 0:
            return None
        self.missing = int(data[at:end], 16)
        if self.missing:
            return end + 2
        if len(data) < end + 4:
            return None
        self.is_chunked = False
        return end + 4


class Incoming(Connection):
    def __init__(self, respond: Callable[[Message], str]) -> None:
        super().__init__()
        self.respond = respond

    def received(self, message: Message) -> None:
        self.transport.write(self.respond(message).encode())


class Outgoing(Connection):
    def __init__(self) -> None:
        super().__init__()
        self.loop = asyncio.get_running_loop()
        self.waiter: asyncio.Future[Message] | None = None
        self.last_used = time.monotonic()
        self.check_timeout()

    def check_timeout(self) -> None:
        """One timer for each connection is much cheaper than one for each request."""
        self.timer = self.loop.call_later(RESPONSE_SECONDS / 10, self.check_timeout)
        if time.monotonic() - self.last_used > RESPONSE_SECONDS:
            self.fail(f"no response within {RESPONSE_SECONDS} s")

    def send(self, request: bytes) -> asyncio.Future[Message]:
        self.last_used = time.monotonic()
        self.waiter = self.loop.create_future()
        self.transport.write(request)
        return self.waiter

    def received(self, message: Message) -> None:
        if self.waiter and not self.waiter.done():
            self.waiter.set_result(message)

    def fail(self, reason: str) -> None:
        if self.waiter and not self.waiter.done():
            self.waiter.set_exception(Failure(reason))

    def connection_lost(self, error: Exception | None) -> None:
        self.timer.cancel()
        self.fail("the node closed the connection before the end of its response")


class Client:
    """A pool of connections to one port. Headers are complete lines, and bodies are ASCII."""

    def __init__(self, port: int, tls: SSLContext | None = None) -> None:
        self.port = port
        self.tls = tls
        self.host = f"127.0.0.1:{port}"
        self.idle: list[Outgoing] = []

    async def connection(self) -> Outgoing:
        while self.idle:
            found = self.idle.pop()
            if time.monotonic() - found.last_used < REUSE_SECONDS and not found.transport.is_closing():
                return found
            found.transport.close()
        loop = asyncio.get_running_loop()
        try:
            return (await loop.create_connection(Outgoing, "127.0.0.1", self.port, ssl=self.tls))[1]
        except OSError as error:
            raise Failure(f"cannot connect to {self.host}: {error}") from None

    def encode(self, route: str, headers: str, body: str = "") -> bytes:
        return f"{route} HTTP/1.1\r\nhost: {self.host}\r\n{headers}content-length: {len(body)}\r\n\r\n{body}".encode()

    async def request(self, route: str, headers: str = "", body: str = "") -> Message:
        """`route` is a method and a path."""
        connection = await self.connection()
        message = await connection.send(self.encode(route, headers, body))
        if "connection: close" not in message.head:
            self.idle.append(connection)
        return message

    async def open_stream(self, route: str, headers: str) -> Outgoing:
        connection = await self.connection()
        connection.is_stream = True
        (await connection.send(self.encode(route, headers))).require_success(route)
        return connection


def response(body: str = "", status: int = 200, headers: str = "") -> str:
    return f"HTTP/1.1 {status} \r\n{JSON_TYPE}{headers}content-length: {len(body)}\r\n\r\n{body}"


def bearer(token: str) -> str:
    return f"authorization: Bearer {token}\r\n{JSON_TYPE}"


def parameter(query: str, name: str) -> str:
    """A value in a URL or form, still encoded. It is empty if the parameter is missing."""
    return f"&{query}".replace("?", "&", 1).partition(f"&{name}=")[2].partition("&")[0]
