"""A working day with a short idle time: no call may fail, and the processes must be gone at its end.

Only a user who returns after their process has ended may be told once that its state is lost.

Usage: day.py BINARY FOLDER NPM_PACKAGES [default|stateless]...
"""

import asyncio
import json
import sys
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from sdk_kit import Json, PythonUser, TypeScriptUser, TypeScriptUsers
from tollbook_kit import Failure, Node, wait_until

USERS = 60
ACTIVE_USERS = 5
# Several shifts fit into this time, so that idle processes add up towards the limit.
IDLE_SECONDS = 90
PROCESS_LIMIT = 64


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
User = PythonUser | TypeScriptUser


def processes(node: Node) -> int:
    try:
        lists = [file.read_text() for file in Path(f"/proc/{node.child.pid}/task").glob("*/children")]
    except (FileNotFoundError, ProcessLookupError):
        # One of the node's threads has just ended.
        return processes(node)
    return sum(len(children.split()) for children in lists)


async def connect(user: User) -> None:
    listed = await user.connect()
    if not listed.get("result", {}).get("tools"):
        raise Failure(f"a user got no tools: {listed}")


async def work(user: User, reconnects: bool, may_have_lost_state: bool) -> None:
    for name, server in SERVERS.items():
        result = await user.call(f"{name}_{server.tool}", server.arguments)
        if may_have_lost_state and "[STATE LOST]" in json.dumps(result):
            print(f"a returning user is told that {name} has lost its state", flush=True)
            result = await user.call(f"{name}_{server.tool}", server.arguments)
        if "error" in result or result["result"].get("isError") or server.expected not in json.dumps(result):
            raise Failure(f"a call to {name} failed: {result}")
    if reconnects:
        await connect(user)


async def day(node: Node, tokens: list[str], packages: Path, reconnects: bool) -> str:
    url = f"http://{node.data}/mcp/"
    group = await TypeScriptUsers.start(packages)
    users = [PythonUser(url, token) if at % 2 else TypeScriptUser(group, url, token) for at, token in enumerate(tokens)]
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
    await group.stop()
    # A process that is being stopped no longer counts against the limit.
    if peak > PROCESS_LIMIT + ACTIVE_USERS * len(SERVERS):
        raise Failure(f"the node ran {peak} processes")
    calls = len(shifts) * ACTIVE_USERS * len(SERVERS)
    return f"{calls} calls succeeded, with at most {peak} processes, and none {waited:.0f} s after the last call"


def main(binary: str, folder: str, packages: str, *modes: str) -> None:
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
                print(f"{mode}: {asyncio.run(day(node, tokens, Path(packages), reconnects=not flags))}")
            except Exception:
                print(node.output()[-4000:], file=sys.stderr)
                raise
            node.stop()
            node.verify()


if __name__ == "__main__":
    main(*sys.argv[1:])
