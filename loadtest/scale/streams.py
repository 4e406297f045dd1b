"""The CPU time that idle streams of provisioned SSO users cost one node, in calls with a grant token."""

import asyncio
import json
from contextlib import ExitStack
from functools import partial

from gateway import Caller, Gateway, rpc
from organisation import CALLS_AT_ONCE, Organisation, Shape, call_cpu_seconds, for_each, progress, retried
from services import MCP_VERSION
from tollbook_kit import Failure
from wire import Outgoing

CALLERS_MAX = 200
SETTLE_SECONDS = 5
HELLO = {"protocolVersion": MCP_VERSION, "clientInfo": {"name": "idle", "version": "1"}, "capabilities": {}}
INITIALIZED = json.dumps({"jsonrpc": "2.0", "method": "notifications/initialized"})


async def connect_client(gateway: Gateway, caller: Caller) -> Outgoing:
    """Starts as an editor does: opens a session for all servers, lists the tools, and listens."""
    hello = await gateway.sso.request("POST /mcp/", caller.headers(), rpc("initialize", HELLO))
    headers = f"{caller.headers()}mcp-session-id: {hello.require_success('initialize').header('mcp-session-id')}\r\n"
    (await gateway.sso.request("POST /mcp/", headers, INITIALIZED)).require_success("initialized")
    tools = await gateway.sso.request("POST /mcp/", headers, rpc("tools/list", {}))
    if caller.tool.encode() not in tools.body:
        raise tools.failure("tools/list")
    return await gateway.sso.open_stream("GET /mcp/", headers)


async def measure(stack: ExitStack, gateway: Gateway, users: int, teams: int, seconds: float) -> None:
    organisation = Organisation(gateway, Shape(teams))
    await organisation.set_up(stack)
    sample = range(min(users, CALLERS_MAX))
    await organisation.add_token_users([users + user for user in sample])
    await for_each("SSO users", range(users), organisation.add_sso_user)
    progress("measuring calls, and the node without streams")
    token_call = await call_cpu_seconds(gateway, [organisation.callers[users + user] for user in sample])
    sso_call = await call_cpu_seconds(gateway, [organisation.callers[user] for user in sample])
    await asyncio.sleep(SETTLE_SECONDS)
    control = await gateway.cores_used(seconds / 2)
    memory = gateway.memory_mib()
    streams = []

    async def connect(user: int) -> None:
        streams.append(await retried(partial(connect_client, gateway, organisation.callers[user])))

    await for_each("streams", range(users), connect, CALLS_AT_ONCE)
    progress(f"measuring {users:,} idle streams for {seconds:g} s")
    await asyncio.sleep(SETTLE_SECONDS)
    idle = await gateway.cores_used(seconds)
    if ended := sum(not stream.is_streaming() for stream in streams):
        raise Failure(f"{ended:,} of {users:,} streams ended during the measurement")
    rows = {
        "a call with a grant token": token_call,
        "a call of an SSO user": sso_call,
        "one second without streams": control,
        f"one second with {users:,} idle streams": idle,
        "the streams' share of that second": idle - control,
    }
    print(f"{'':40}{'CPU ms':>10}{'in calls':>10}")
    for title, cost in rows.items():
        print(f"{title:40}{1000 * cost:10,.2f}{cost / token_call:10,.1f}")
    print(f"memory: {memory:,} MiB without streams, {gateway.memory_mib():,} MiB with them")
