"""The CPU time and latency of one client's calls on each less common path, through two builds in turns."""

import asyncio
import json
import ssl
import time
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import Path
from statistics import median

from gateway import REQUEST_IDS, Caller, Gateway, rpc, start_gateways
from mcp_kit import Json
from organisation import Organisation, Shape, progress
from services import MCP_VERSION, RESULT_TEXT, Services
from tollbook_kit import Failure, run
from wire import Client, bearer

ROUND_SECONDS = 0.4
POLL_SECONDS = 0.02
ARGUMENT_SIZES = {"200 B": 200, "64 KB": 65_536}
HELLO = {"protocolVersion": MCP_VERSION, "clientInfo": {"name": "paths", "version": "1"}, "capabilities": {}}
INITIALIZED = json.dumps({"jsonrpc": "2.0", "method": "notifications/initialized"})
STDIO_SERVER = """
import json, sys
for message in map(json.loads, sys.stdin):
    result = {
        "initialize": {"protocolVersion": "2025-11-25", "capabilities": {"tools": {}},
                       "serverInfo": {"name": "trivial", "version": "1"}},
        "tools/list": {"tools": [{"name": "look_up", "inputSchema": {"type": "object"}}]},
        "tools/call": {"content": [{"type": "text", "text": "done"}]},
    }.get(message.get("method"))
    outcome = {"result": result} if result else {"error": {"code": -32601, "message": "Method not found"}}
    if "id" in message:
        print(json.dumps({"jsonrpc": "2.0", "id": message["id"]} | outcome), flush=True)
"""
RULES = {
    "look_up": {},
    "shell": {"deny_if": [{"conditions": [{"path": "args.command", "op": "contains", "value": "sudo"}]}]},
    "transfer": {"deny_if": [{"ask": "1h", "wait": "1m"}]},
}
Call = Callable[[], Awaitable[None]]


@cache
def prose(size: int) -> str:
    numbers = range(size // 40)
    lines = (f'Shipment {number * 7919} left the "north" depot on day {number % 365}.\n' for number in numbers)
    return "".join(lines)[:size]


class SizedResults(Services):
    def call(self, name: str, arguments: Json) -> Json:
        return {"content": [{"type": "text", "text": RESULT_TEXT + prose(arguments.get("size", 0))}]}


@dataclass
class Row:
    title: str
    gateway: Gateway
    call: Call

    async def time_one_round(self) -> tuple[float, float]:
        """The node's CPU time for a call, and the median latency."""
        latencies = []
        cpu_before = self.gateway.cpu_seconds()
        until = time.monotonic() + ROUND_SECONDS
        while (began := time.monotonic()) < until:
            await self.call()
            latencies.append(time.monotonic() - began)
        return (self.gateway.cpu_seconds() - cpu_before) / len(latencies), median(latencies)


def add_server(gateway: Gateway, name: str, *flags: str) -> Caller:
    node = gateway.node
    node.run("server", "add", name, *flags)
    node.apply_policy("paths", {"version": "1", "default": "deny", "tools": RULES})
    return Caller(node.create_grant(name, name, "paths")["token"], is_sso=False, server=name)


async def open_session(gateway: Gateway, caller: Caller) -> str:
    """Returns the headers of the session's requests."""
    route = f"POST /mcp/{caller.server}/"
    hello = await gateway.data.request(route, caller.headers(), rpc("initialize", HELLO))
    headers = f"{caller.headers()}mcp-session-id: {hello.require_success('initialize').header('mcp-session-id')}\r\n"
    (await gateway.data.request(route, headers, INITIALIZED)).require_success("initialized")
    return headers


async def call_stdio(gateway: Gateway, headers: str, text: str) -> None:
    body = rpc("tools/call", {"name": "look_up", "arguments": {"text": text}})
    message = await gateway.data.request("POST /mcp/stdio/", headers, body)
    if RESULT_TEXT.encode() not in message.body:
        raise message.failure("a call to the stdio server")


async def call_hooks(gateway: Gateway, token: str, text: str) -> None:
    call = {"session_id": "bench", "cwd": "/project", "tool_name": "Bash", "tool_use_id": f"call{next(REQUEST_IDS)}"}
    for event in ("PreToolUse", "PostToolUse"):
        body = json.dumps(call | {"tool_input": {"command": text}, "hook_event_name": event})
        message = await gateway.data.request("POST /hooks/codex", bearer(token), body)
        if message.body != b"{}":
            raise message.failure(f"the hook {event}")


async def call_and_approve(gateway: Gateway, caller: Caller, approver: str, text: str) -> None:
    arguments = {"text": text, "number": next(REQUEST_IDS)}
    held = asyncio.create_task(gateway.call(replace(caller, tool="transfer"), arguments))
    while not held.done():
        await asyncio.sleep(POLL_SECONDS)
        if pending := await gateway.api("GET approvals?pending=true"):
            await gateway.api(f"POST approvals/{pending[0]['id']}/give", {}, approver)
            break
    await held


def start_with_tls(stack: ExitStack, binary: Path, work: Path) -> Gateway:
    work.mkdir()
    key, certificate = work / "key.pem", work / "certificate.pem"
    options = ["-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=bench", "-addext", "subjectAltName=IP:127.0.0.1"]
    run("openssl", "req", *options, "-keyout", key, "-out", certificate)
    [gateway] = start_gateways(stack, binary, work, 1, f'[tls]\ncertificate = "{certificate}"\nkey = "{key}"')
    gateway.data = Client(gateway.node.data_port, ssl.create_default_context(cafile=certificate))
    return gateway


async def set_up(stack: ExitStack, binary: Path, work: Path) -> list[Row]:
    work.mkdir()
    # One client's denials come faster than the default limit, beyond which they are delayed.
    settings = '[stdio]\nmode = "confined"\n[limits]\nrefusals_per_second = 1000000'
    [gateway] = start_gateways(stack, binary, work, 1, settings)
    with_tls = start_with_tls(stack, binary, work / "tls")
    organisation = Organisation(gateway, Shape(teams=2))
    organisation.services = SizedResults(organisation.shape.claims_of)
    await organisation.set_up(stack)
    await organisation.add_sso_user(0)
    url = f"{organisation.services.url}/open/paths"
    caller = add_server(gateway, "http", "--url", url)
    tls_caller = add_server(with_tls, "http", "--url", url)
    hook_token = add_server(gateway, "hooks", "--hooks").token
    stdio_caller = add_server(gateway, "stdio", "--stdio", "--", "python3", "-c", STDIO_SERVER)
    session = await open_session(gateway, stdio_caller)
    approver = gateway.node.run("role", "add", "approver@example.com", "--role=approver").strip()
    held_call = partial(call_and_approve, gateway, caller, approver)
    unlisted = replace(caller, tool="report_0")
    rows = []
    for label, size in ARGUMENT_SIZES.items():
        text = prose(size)
        arguments = {"text": text}
        rows += [
            Row(f"A stdio server, {label}", gateway, partial(call_stdio, gateway, session, text)),
            Row(f"Both hooks, {label}", gateway, partial(call_hooks, gateway, hook_token, text)),
            Row(f"An SSO token, {label}", gateway, partial(gateway.call, organisation.callers[0], arguments)),
            Row(f"TLS, {label}", with_tls, partial(with_tls.call, tls_caller, arguments)),
            Row(f"A denial, {label}", gateway, partial(gateway.call, unlisted, arguments, "[POLICY DENIED]")),
            Row(f"A held call and its approval, {label}", gateway, partial(held_call, text)),
        ]
    return [*rows, Row("A result of 1 MB", gateway, partial(gateway.call, caller, {"size": 1_000_000}))]


async def measure(stack: ExitStack, binary: Path, former: Path, work: Path, rounds: int) -> None:
    if rounds < 1:
        raise Failure("`--rounds` must be at least 1")
    builds = [await set_up(stack, binary, work / "now"), await set_up(stack, former, work / "former")]
    progress(f"measuring {len(builds[0])} paths")
    print(f"{'':40}{'CPU µs':>10}{'former':>10}{'ratio':>8}{'p50 µs':>10}{'former':>10}{'ratio':>8}")
    for rows in zip(*builds, strict=True):
        # The first round fills the caches.
        turns = [[await row.time_one_round() for row in rows] for _ in range(rounds + 1)][1:]
        print(f"{rows[0].title:40}", end="")
        for figure in range(2):
            now, before = (median(turn[build][figure] for turn in turns) for build in range(2))
            print(f"{now * 1e6:10,.0f}{before * 1e6:10,.0f}{now / before:8.2f}", end="")
        print()
