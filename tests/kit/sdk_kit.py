"""Users of the official Python and TypeScript clients, behind one interface.

`connect` begins a new session and lists the tools. It and `call` return what a JSON-RPC response
has, `result` or `error`, also if the client has raised an exception.
"""

import asyncio
import itertools
import json
from asyncio.subprocess import PIPE, Process
from collections.abc import Awaitable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

import httpx2
from mcp import Client, MCPError
from mcp.client.streamable_http import streamable_http_client
from mcp_types import ElicitResult

Json = dict[str, Any]
TIMEOUT_SECONDS = 120
LINE_BYTES_MAX = 1 << 24


async def confirm(*_: object) -> ElicitResult:
    return ElicitResult(action="accept", content={"confirmed": True})


async def as_response(request: Awaitable[Any]) -> Json:
    try:
        return {"result": (await request).model_dump(mode="json", by_alias=True, exclude_none=True)}
    except MCPError as error:
        return {"error": {"code": error.code, "message": error.message, "data": error.data}}
    except Exception as error:
        return {"error": {"message": repr(error)}}


class PythonUser:
    """Confirms whatever a server asks.

    Its client lives in a task of its own, because the SDK must be left by the task that entered it.
    """

    def __init__(self, url: str, token: str) -> None:
        self.url = url
        self.headers = {"Authorization": f"Bearer {token}"}
        self.leaves = asyncio.Event()
        self.connection: asyncio.Task[None] | None = None

    async def stay(self, connected: asyncio.Future[Any]) -> None:
        async with (
            httpx2.AsyncClient(headers=self.headers, timeout=TIMEOUT_SECONDS) as http,
            Client(streamable_http_client(self.url, http_client=http), elicitation_callback=confirm) as client,
        ):
            connected.set_result(client)
            await self.leaves.wait()

    async def leave(self) -> None:
        if self.connection:
            self.leaves.set()
            # A broken connection has already failed its caller's request.
            await asyncio.gather(self.connection, return_exceptions=True)
            self.leaves.clear()

    async def begin_session(self) -> Any:
        await self.leave()
        connected = asyncio.get_running_loop().create_future()
        self.connection = asyncio.create_task(self.stay(connected))
        await asyncio.wait([connected, self.connection], return_when=asyncio.FIRST_COMPLETED)
        if self.connection.done():
            # It ends early only with an exception, which this raises.
            self.connection.result()
        self.client = connected.result()
        if self.client.server_capabilities.prompts:
            await self.client.list_prompts()
        return await self.client.list_tools()

    async def connect(self) -> Json:
        return await as_response(self.begin_session())

    async def call(self, name: str, arguments: Json, meta: Json | None = None) -> Json:
        return await as_response(self.client.call_tool(name, arguments, meta=meta))


class TypeScriptUsers:
    """One Node process has all of their clients."""

    def __init__(self, process: Process) -> None:
        self.process = process
        self.request_ids = itertools.count()
        self.waiting: dict[int, asyncio.Future[Json]] = {}
        self.reader = asyncio.create_task(self.read())

    @classmethod
    async def start(cls, packages: Path) -> Self:
        """`packages` has a copy of `sdk_users.mjs`, beside the `node_modules` with the client."""
        script = packages / "sdk_users.mjs"
        return cls(await asyncio.create_subprocess_exec("node", script, stdin=PIPE, stdout=PIPE, limit=LINE_BYTES_MAX))

    async def stop(self) -> None:
        self.process.terminate()
        await self.process.wait()

    async def read(self) -> None:
        assert self.process.stdout
        async for line in self.process.stdout:
            response = json.loads(line)
            waiting = self.waiting.pop(response.pop("id"))
            if not waiting.cancelled():
                waiting.set_result(response)

    async def ask(self, request: Json) -> Json:
        assert self.process.stdin
        request_id = next(self.request_ids)
        self.waiting[request_id] = asyncio.get_running_loop().create_future()
        self.process.stdin.write(json.dumps({"id": request_id, **request}).encode() + b"\n")
        return await asyncio.wait_for(self.waiting[request_id], TIMEOUT_SECONDS)


@dataclass
class TypeScriptUser:
    group: TypeScriptUsers
    url: str
    token: str

    async def connect(self) -> Json:
        return await self.group.ask({"url": self.url, "token": self.token})

    async def call(self, name: str, arguments: Json, meta: Json | None = None) -> Json:
        call = {"name": name, "arguments": arguments, "_meta": meta or {}}
        return await self.group.ask({"token": self.token, "call": call})
