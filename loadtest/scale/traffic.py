"""Steady calls at every node of a cluster, and a table of what each admin step does to them."""

import asyncio
import itertools
import time
from collections.abc import Awaitable, Sequence
from functools import partial

from gateway import Caller, Gateway
from organisation import retried
from tollbook_kit import Failure

# Followers apply a change, and a node frees its copies, after the response.
AFTERMATH_SECONDS = 0.3
TARGET_DELAY_MS = 100
ROW = "{:58}{:>9}{:>7}{:>9}{:>11}{:>8}{:>10}  {}"


class Traffic:
    """Every call belongs to exactly one step. The first step is the control."""

    def __init__(self, gateways: Sequence[Gateway]) -> None:
        self.gateways = gateways
        self.calls: list[asyncio.Task[float]] = []
        self.failed_calls: list[Failure] = []
        self.longest_lag = 0.0
        self.waits: list[tuple[int, str]] = []
        self.problems: list[str] = []

    async def start(self, callers: Sequence[Caller], rate: float) -> None:
        self.term = await self.highest_term()
        self.sender = asyncio.create_task(self.send(callers, rate))
        print("`wait` is the slowest call, from when it was due. `lag` is how late this script itself was at most.")
        print(ROW.format("step", "took ms", "calls", "wait ms", "- control", "lag ms", "peak MiB", ""))

    async def send(self, callers: Sequence[Caller], rate: float) -> None:
        due = time.monotonic()
        for caller, gateway in itertools.cycle(itertools.product(callers, self.gateways)):
            due += 1 / rate
            await asyncio.sleep(due - time.monotonic())
            self.longest_lag = max(self.longest_lag, time.monotonic() - due)
            self.calls.append(asyncio.create_task(self.timed_call(gateway, caller, due)))

    async def timed_call(self, gateway: Gateway, caller: Caller, due: float) -> float:
        try:
            await gateway.call(caller)
        except Failure as failure:
            self.failed_calls.append(failure)
        return time.monotonic() - due

    async def highest_term(self) -> int:
        statuses = [retried(partial(gateway.api, "GET status")) for gateway in self.gateways]
        return max(int(status["term"]) for status in await asyncio.gather(*statuses))

    async def step(self, title: str, work: Awaitable[str | None], is_last: bool = False) -> None:
        """Prints a row, which ends with the remark that `work` returns."""
        began = time.monotonic()
        problems = []
        remark = None
        try:
            remark = await work
        except Failure as failure:
            problems.append(str(failure))
        took = round(1000 * (time.monotonic() - began))
        await asyncio.sleep(AFTERMATH_SECONDS)
        if is_last:
            self.sender.cancel()
        calls, self.calls = self.calls, []
        lag, self.longest_lag = round(1000 * self.longest_lag), 0
        wait = round(1000 * max(await asyncio.gather(*calls), default=0))
        self.waits.append((wait, title))
        peak = max(gateway.memory_mib(peak=True) for gateway in self.gateways)
        if (term := await self.highest_term()) != self.term:
            problems.append(f"an election raised the term from {self.term} to {term}")
            self.term = term
        if self.failed_calls:
            problems.append(f"{len(self.failed_calls)} calls failed, such as {self.failed_calls[0]}")
            self.failed_calls.clear()
        self.problems += [f"{title}: {problem}" for problem in problems]
        delay = f"{wait - self.waits[0][0]:+}"
        print(ROW.format(title, took, len(calls), wait, delay, lag, peak, "FAILED" if problems else remark or ""))

    def conclude(self) -> None:
        """Waits depend on the machine, so they are reported and fail nothing."""
        control = self.waits[0][0]
        slow = sorted((row for row in self.waits if row[0] >= control + TARGET_DELAY_MS), reverse=True)
        print(f"\n{len(slow)} of {len(self.waits)} steps were {TARGET_DELAY_MS} ms over the control's {control} ms")
        for wait, title in slow[:10]:
            print(f"{wait:8,} ms  {title}")
        print("peak MiB of each node:", *(gateway.memory_mib(peak=True) for gateway in self.gateways))
        if self.problems:
            raise Failure("\n  ".join(["these steps failed:", *self.problems]))
        print("no election, and no failed call")
