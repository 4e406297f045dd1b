"""A working day with a short idle time: no call may fail, and the processes must be gone at its end.

Only a user who returns after their process has ended may be told once that its state is lost.

Usage: day.py BINARY FOLDER USERS_SCRIPT [default|stateless]...
"""

import asyncio
import json
import sys
import time
from asyncio.subprocess import PIPE, Process
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx2
from mcp import Client
from mcp.client.streamable_http import streamable_http_client

from tollbook_kit import Failure, Node, wait_until

USERS = 60
ACTIVE_USERS = 5
# Several shifts fit into this time, so that idle processes add up towards the limit.
IDLE_SECONDS = 90
PROCESS_LIMIT = 64
Json = dict[str, Any]


@dataclass
class Server:
    command: str
    tool: str
    arguments: Json
    expected: str


THOUGHT = {"thought": "a", "thoughtNumber": 1, "totalThoughts": 1, "nextThoughtNeeded": False}
SERVERS = {
    "everything": Server("mcp-server-everything", "echo", {"message": "hello"}, "hello"),
    "files": Server("mcp-server-filesystem /usr/share", "list_allowed_directories", {}, "/usr/share"),
    "memory": Server("mcp-server-memory", "read_graph", {}, "entities"),
    "thinking": Server("mcp-server-sequential-thinking", "sequentialthinking", THOUGHT, "thoughtNumber"),
    "time": Server("mcp-server-time", "get_current_time", {"timezone": "Asia/Tokyo"}, "+09:00"),
}


class PythonUser:
    """Its client lives in a task of its own, because the SDK must be left by the task that entered it."""

    def __init__(self, url: str, token: str) -> None:
        self.url = url
        self.headers = {"Authorization": f"Bearer {token}"}
        self.leaves = asyncio.Event()
        self.connection: asyncio.Task[None] | None = None

    async def stay(self, connected: asyncio.Future[Any]) -> None:
        async with (
            httpx2.AsyncClient(headers=self.headers, timeout=300) as http,
            Client(streamable_http_client(self.url, http_client=http)) as client,
        ):
            connected.set_result(client)
            await self.leaves.wait()

    async def leave(self) -> None:
        if self.connection:
            self.leaves.set()
            await self.connection
            self.leaves.clear()

    async def connect(self) -> Any:
        await self.leave()
        connected = asyncio.get_running_loop().create_future()
        self.connection = asyncio.create_task(self.stay(connected))
        self.client = await asyncio.wait_for(connected, 60)
        await self.client.list_prompts()
        return (await self.client.list_tools()).model_dump(mode="json", by_alias=True)

    async def call(self, name: str, arguments: Json) -> Any:
        return (await self.client.call_tool(name, arguments)).model_dump(mode="json", by_alias=True)


class TypeScriptUsers:
    """One Node process has all of their clients."""

    def __init__(self, process: Process) -> None:
        self.process = process
        self.waiting: dict[str, asyncio.Future[Any]] = {}
        self.reader = asyncio.create_task(self.read())

    async def read(self) -> None:
        assert self.process.stdout
        async for line in self.process.stdout:
            done = json.loads(line)
            self.waiting.pop(done["token"]).set_result(done["result"])

    async def run(self, token: str, call: Json | None) -> Any:
        assert self.process.stdin
        self.waiting[token] = asyncio.get_running_loop().create_future()
        self.process.stdin.write(json.dumps({"token": token, "call": call}).encode() + b"\n")
        return await asyncio.wait_for(self.waiting[token], 120)


@dataclass
class TypeScriptUser:
    group: TypeScriptUsers
    token: str

    async def connect(self) -> Any:
        return await self.group.run(self.token, None)

    async def call(self, name: str, arguments: Json) -> Any:
        return await self.group.run(self.token, {"name": name, "arguments": arguments})


User = PythonUser | TypeScriptUser


def processes(node: Node) -> int:
    try:
        lists = [file.read_text() for file in Path(f"/proc/{node.child.pid}/task").glob("*/children")]
    except (FileNotFoundError, ProcessLookupError):
        # One of the node's threads has just ended.
        return processes(node)
    return sum(len(children.split()) for children in lists)


async def connect(user: User) -> None:
    if not (listed := await user.connect()).get("tools"):
        raise Failure(f"a user got no tools: {listed}")


async def work(user: User, reconnects: bool, may_have_lost_state: bool) -> None:
    for name, server in SERVERS.items():
        result = await user.call(f"{name}_{server.tool}", server.arguments)
        if may_have_lost_state and "[STATE LOST]" in json.dumps(result):
            print(f"a returning user is told that {name} has lost its state", flush=True)
            result = await user.call(f"{name}_{server.tool}", server.arguments)
        if result.get("isError") or server.expected not in json.dumps(result):
            raise Failure(f"a call to {name} failed: {result}")
    if reconnects:
        await connect(user)


async def day(node: Node, tokens: list[str], script: str, reconnects: bool) -> str:
    url = f"http://{node.data}/mcp/"
    process = await asyncio.create_subprocess_exec("node", script, url, stdin=PIPE, stdout=PIPE, limit=1 << 24)
    group = TypeScriptUsers(process)
    users = [PythonUser(url, token) if at % 2 else TypeScriptUser(group, token) for at, token in enumerate(tokens)]
    shifts = [users[at : at + ACTIVE_USERS] for at in range(0, USERS, ACTIVE_USERS)]
    for shift in shifts:
        await asyncio.gather(*map(connect, shift))
    # The first users return after their processes have ended.
    shifts.append(shifts[0])
    peak = 0
    for number, shift in enumerate(shifts, 1):
        may_have_lost_state = reconnects and number == len(shifts)
        await asyncio.gather(*(work(user, reconnects, may_have_lost_state) for user in shift))
        peak = max(peak, processes(node))
        print(f"shift {number} of {len(shifts)}: {processes(node)} processes", flush=True)
    ended = time.monotonic()
    await asyncio.to_thread(wait_until, lambda: processes(node) == 0, IDLE_SECONDS + 30)
    waited = time.monotonic() - ended
    await asyncio.gather(*(user.leave() for user in users if isinstance(user, PythonUser)))
    process.terminate()
    await process.wait()
    # A process that is being stopped no longer counts against the limit.
    if peak > PROCESS_LIMIT + ACTIVE_USERS * len(SERVERS):
        raise Failure(f"the node ran {peak} processes")
    calls = len(shifts) * ACTIVE_USERS * len(SERVERS)
    return f"{calls} calls succeeded, with at most {peak} processes, and none {waited:.0f} s after the last call"


def main(binary: str, folder: str, script: str, *modes: str) -> None:
    for mode in modes or ("default", "stateless"):
        flags = {"default": [], "stateless": ["--stateless"]}[mode]
        with ExitStack() as stack:
            node = Node(binary, Path(folder) / mode)
            node.configure(f'[stdio]\nmode = "confined"\nidle = "{IDLE_SECONDS}s"')
            node.serve(stack).apply_policy("all", {"version": "1", "default": "allow"})
            for name, server in SERVERS.items():
                node.run("server", "add", name, "--stdio", *flags, "--", *server.command.split())
            access = [f"--server={name}=all" for name in SERVERS]
            grants = [node.json("grant", "create", f"user-{at}", f"--user=user-{at}", *access) for at in range(USERS)]
            tokens = [grant["token"] for grant in grants]
            try:
                print(f"{mode}: {asyncio.run(day(node, tokens, script, reconnects=not flags))}")
            except Exception:
                print(node.output()[-4000:], file=sys.stderr)
                raise
            node.stop()
            node.verify()


if __name__ == "__main__":
    main(*sys.argv[1:])
