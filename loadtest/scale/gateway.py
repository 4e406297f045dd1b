"""A running node as its administrators and callers see it, and what its process consumes."""

import ctypes
import itertools
import json
import time
import tomllib
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from mcp_kit import Json
from services import MCP_VERSION, RESULT_TEXT
from tollbook_kit import Node, free_port, start_cluster
from wire import Client, Message, bearer

MCP_HEADERS = f"accept: application/json, text/event-stream\r\nmcp-protocol-version: {MCP_VERSION}\r\n"
START_SECONDS = 600
REQUEST_IDS = itertools.count()


@dataclass(slots=True)
class Caller:
    token: str
    is_sso: bool
    server: str
    tool: str = "look_up"

    def headers(self) -> str:
        return bearer(self.token) + MCP_HEADERS


def rpc(method: str, params: Json) -> str:
    return json.dumps({"jsonrpc": "2.0", "id": next(REQUEST_IDS), "method": method, "params": params})


class Gateway:
    def __init__(self, node: Node) -> None:
        node.timeout = START_SECONDS
        settings = tomllib.loads((node.dir / "tollbook.toml").read_text())
        self.node = node
        self.token = (node.dir / "admin.token").read_text().strip()
        self.data = Client(node.data_port)
        self.admin = Client(node.admin_port)
        self.sso = Client(int(settings["sso"]["listen"].rpartition(":")[2]))

    async def request(self, route: str, body: object = None, token: str = "", headers: str = "") -> Message:
        """An admin request such as `GET grants`, or `GET /metrics` outside the API's prefix."""
        absolute = route if " /" in route else route.replace(" ", " /api/v1/")
        headers += bearer(token or self.token)
        return await self.admin.request(absolute, headers, "" if body is None else json.dumps(body))

    async def api(self, route: str, body: object = None, token: str = "") -> Any:
        message = (await self.request(route, body, token)).require_success(route)
        return message.json() if message.body else None

    async def apply(self, configuration: Json) -> Any:
        return await self.api("POST configuration/apply", {"configuration": configuration})

    async def call(self, caller: Caller, arguments: Json | None = None, expected: str = RESULT_TEXT) -> None:
        body = rpc("tools/call", {"name": caller.tool, "arguments": arguments or {}})
        listener = self.sso if caller.is_sso else self.data
        message = await listener.request(f"POST /mcp/{caller.server}/", caller.headers(), body)
        if message.status != 200 or f'"{expected}'.encode() not in message.body:
            raise message.failure(f"a call to {caller.server} at {self.node.name}")

    def cpu_seconds(self) -> float:
        clock = ctypes.c_int()
        if self.node.has_exited() or ctypes.CDLL(None).clock_getcpuclockid(self.node.child.pid, ctypes.byref(clock)):
            raise self.node.failure("has exited")
        return time.clock_gettime(clock.value)

    def memory_mib(self, peak: bool = False) -> int:
        if self.node.has_exited():
            raise self.node.failure("has exited")
        words = Path(f"/proc/{self.node.child.pid}/status").read_text().split()
        return int(words[words.index("VmHWM:" if peak else "VmRSS:") + 1]) >> 10


def sso_settings() -> str:
    """Lifts the rate limit, because weeks of sign-ins arrive within minutes."""
    return f'[sso]\nlisten = "127.0.0.1:{free_port()}"\nrequests_per_second = 1000000\n'


def start_gateways(stack: ExitStack, binary: Path, work: Path, size: int, settings: str = "") -> list[Gateway]:
    nodes = start_cluster(stack, binary, work, size, settings=lambda _: sso_settings() + settings)
    return [Gateway(node) for node in nodes]
