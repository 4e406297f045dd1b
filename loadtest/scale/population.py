"""Fills one node with SSO users, and measures its memory, start time and disk at several sizes."""

import asyncio
import random
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from gateway import Gateway
from organisation import CALLS_AT_ONCE, Organisation, Shape, call_cpu_seconds, for_each, progress
from tollbook_kit import Failure

CALLERS_MAX = 200
BATCH_SECONDS = 0.005


def disk_mib(folder: Path) -> int:
    return sum(file.stat().st_blocks for file in folder.rglob("*")) * 512 >> 20


async def serve_calls(organisation: Organisation) -> float:
    """Calls every server of some users, with their accounts where needed. Returns the CPU time of a plain call."""
    callers = organisation.callers
    users = random.Random(0).sample(sorted(callers), min(len(callers), CALLERS_MAX))
    everywhere = [
        replace(callers[user], server=f"server-{server}")
        for user in users
        for server in organisation.shape.servers_of(user)
    ]
    await for_each("calls to every server", everywhere, organisation.gateway.call, CALLS_AT_ONCE)
    return await call_cpu_seconds(organisation.gateway, [callers[user] for user in users])


async def batch_messages() -> None:
    """Blocks the event loop on purpose: waking for each message costs about as much again as handling it."""
    while True:
        time.sleep(BATCH_SECONDS)
        await asyncio.sleep(0)


async def grow(organisation: Organisation, size: int, deadline: float) -> None:
    async def add(user: int) -> None:
        if time.monotonic() < deadline or user == first:
            await organisation.add_sso_user(user)
            await organisation.first_call(user, marks=1)

    first = len(organisation.callers)
    clocks = {"node CPU": organisation.gateway.cpu_seconds, "script CPU": time.process_time, "elapsed": time.monotonic}
    before = {name: clock() for name, clock in clocks.items()}
    batching = asyncio.create_task(batch_messages())
    await for_each(f"growing to {size:,} users", range(first, size), add)
    batching.cancel()
    added = len(organisation.callers) - first
    costs = [f"{name} {1000 * (clock() - before[name]) / added:.2f}" for name, clock in clocks.items()]
    progress(f"added {added:,} users; ms for each: {', '.join(costs)}")


async def restart_and_measure(organisation: Organisation) -> dict[str, float]:
    gateway = organisation.gateway
    node = gateway.node
    row: dict[str, float] = {"users": len(organisation.callers)}
    row["filled MiB"] = gateway.memory_mib()
    row["peak MiB"] = gateway.memory_mib(peak=True)
    await asyncio.to_thread(node.stop)
    row["database MiB"] = disk_mib(node.dir / "db")
    row["audit log MiB"] = disk_mib(node.dir / "log")
    began = time.monotonic()
    await asyncio.to_thread(node.serve)
    row["start s"] = time.monotonic() - began
    row["start CPU s"] = gateway.cpu_seconds()
    row["call CPU ms"] = 1000 * await serve_calls(organisation)
    row["restarted MiB"] = gateway.memory_mib()
    row["its peak MiB"] = gateway.memory_mib(peak=True)
    return row


async def measure(stack: ExitStack, gateway: Gateway, sizes: Sequence[int], teams: int, seconds: float) -> None:
    deadline = time.monotonic() + seconds
    organisation = Organisation(gateway, Shape(teams, servers_per_user=10, clients=3, has_accounts=True))
    await organisation.set_up(stack)
    for size in sizes:
        await grow(organisation, size, deadline)
        row = await restart_and_measure(organisation)
        if size == sizes[0]:
            print(*(f"{title:>14}" for title in row))
        print(*(f"{round(value, 2):14,}" for value in row.values()))
        if row["users"] < sizes[-1] and time.monotonic() > deadline:
            raise Failure(f"the time was up at {row['users']:,} of {sizes[-1]:,} users; raise `--seconds`")
