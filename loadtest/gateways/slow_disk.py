"""Checks that loaded nodes respond in time while their syncs are slow or stall."""

import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from pathlib import Path
from threading import Timer

from client import Client, Probe, Response
from cluster import Cluster
from load import Run, closed_loop
from machine import HERE, BenchmarkError, Machine, output_of, progress
from report import print_table
from workloads import WORKLOADS, Endpoint, Workload

SYNC_SECONDS = 0.005
# Load runs for this long before and after a stall.
MARGIN_SECONDS = 1
RECOVERY_SECONDS = 15
# A response that needs no disk gets one second. Others also get the default of `timeouts.admit`,
# and of `timeouts.outcome` if the call is sent.
PROMPT_SECONDS = 1
ADMIT_SECONDS = 3
OUTCOME_SECONDS = 10


@dataclass(frozen=True)
class Check:
    name: str
    endpoint: Endpoint
    body: str | None
    limit_seconds: float
    is_expected: Callable[[Response], bool]
    # Whether an explicit rejection is also correct during a stall.
    needs_disk: bool


def checks(cluster: Cluster) -> list[Check]:
    data = cluster.endpoint
    health = Endpoint(cluster.nodes[0].admin_port, "/healthz")
    ready, stranger = replace(data, path="/readyz"), replace(data, token="unknown")
    call, denied = data.call_body(), data.call_body(denied=True)
    admit = PROMPT_SECONDS + ADMIT_SECONDS
    return [
        Check("/healthz", health, None, PROMPT_SECONDS, lambda r: r.status == 200, False),
        Check("/readyz", ready, None, PROMPT_SECONDS, lambda r: r.status == 200, True),
        Check("unknown token", stranger, call, PROMPT_SECONDS, lambda r: r.status == 401, False),
        Check("denied call", data, denied, admit, lambda r: r.is_denial, True),
        Check("allowed call", data, call, admit + OUTCOME_SECONDS, lambda r: r.is_success, True),
    ]


def is_rejection(response: Response) -> bool:
    """Unavailable, over the budget of rejections, or the outcome is unknown."""
    return response.status in (429, 503) or '"code":-31005' in response.body


@dataclass
class Scenario:
    machine: Machine
    executable: Path
    table: list[list[str]] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)

    @property
    def stall_file(self) -> Path:
        return self.machine.scratch / "stall"

    def environment(self, node: int) -> dict[str, str]:
        slow = {
            "LD_PRELOAD": str(self.machine.scratch / "slow_sync.so"),
            "SYNC_DELAY_US": str(round(SYNC_SECONDS * 1e6)),
        }
        return slow | ({"SYNC_STALL_FILE": str(self.stall_file)} if node == 0 else {})

    def observe(self, phase: str, cluster: Cluster, workload: Workload, seconds: float, stalls: bool) -> Run:
        """Probes the first node under load, and notes each response that is late or wrong."""
        progress(f"{phase}: {seconds:g} s of load")
        with ExitStack() as stack:
            probes = [
                (check, Probe(stack, Client(self.machine, check.endpoint), check.body)) for check in checks(cluster)
            ]
            run = closed_loop(self.machine, cluster, workload, seconds)
        cluster.successes += run.successes
        for check, probe in probes:
            cluster.successes += sum(response.is_success for response in probe.responses)
            cluster.denials += sum(response.is_denial for response in probe.responses)
            others = [response for response in probe.responses if not check.is_expected(response)]
            wrong = [r for r in others if not (stalls and check.needs_disk and is_rejection(r))]
            slowest = max(response.seconds for response in probe.responses)
            name = f"{phase}: {check.name}"
            counts = [str(len(probe.responses)), str(len(others) - len(wrong))]
            times = [f"{value * 1000:,.0f}" for value in (slowest, check.limit_seconds)]
            self.table.append([name, *counts, *times])
            if wrong:
                self.problems.append(f"{name}: {len(wrong)} wrong responses, such as {wrong[0]}")
            if slowest > check.limit_seconds:
                self.problems.append(f"{name}: a response took {slowest:.1f} s")
        return run

    def slow_syncs(self, cluster: Cluster, workload: Workload, seconds: float) -> None:
        phase = f"{workload.title}, syncs of {SYNC_SECONDS * 1000:g} ms"
        term = cluster.term()
        run = self.observe(phase, cluster, workload, seconds, stalls=False)
        elections = cluster.term() - term
        progress(f"  {run.figures.get('rate', 0):,.0f} calls a second, {elections} elections")
        if run.failure:
            self.problems.append(f"{phase}: {run.failure}")
        if elections:
            self.problems.append(f"{phase}: load alone caused {elections} elections")

    def stall(self, cluster: Cluster, workload: Workload, seconds: float) -> None:
        phase = f"{workload.title}, stall of {seconds:g} s"
        term = cluster.term()
        stalled = self.stall_file.with_suffix(".over")
        begin = Timer(MARGIN_SECONDS, self.stall_file.touch)
        end = Timer(MARGIN_SECONDS + seconds, self.stall_file.replace, [stalled])
        for timer in (begin, end):
            timer.daemon = True
            timer.start()
        self.observe(phase, cluster, workload, seconds + 2 * MARGIN_SECONDS, stalls=True)
        end.join()
        if not stalled.stat().st_size:
            raise BenchmarkError("no sync was delayed; pass a dynamically linked `--tollbook`")
        client = Client(self.machine, cluster.endpoint)
        deadline = time.monotonic() + RECOVERY_SECONDS
        while not (response := client.call()).is_success and time.monotonic() < deadline:
            time.sleep(0.2)
        client.connection.close()
        if not response.is_success:
            self.problems.append(f"{phase}: calls still fail after the stall: {response}")
        progress(f"  {cluster.term() - term} elections, which a stall may cause")


def run_slow_disk(machine: Machine, executable: Path, seconds: float, stall_seconds: float) -> None:
    library = machine.scratch / "slow_sync.so"
    output_of(["cc", "-O", "-shared", "-fPIC", "-o", library, HERE / "slow_sync.c"])
    scenario = Scenario(machine, executable)
    try:
        for workload in (WORKLOADS["three-nodes"], Workload("one node")):
            with ExitStack() as stack:
                cluster = Cluster(stack, machine, workload, executable, scenario.environment)
                if workload.nodes > 1:
                    scenario.slow_syncs(cluster, workload, seconds)
                scenario.stall(cluster, workload, stall_seconds)
                cluster.stop_and_verify()
    finally:
        header = ["probe of the first node", "responses", "rejected", "slowest, ms", "limit, ms"]
        print_table([header, *scenario.table])
    if scenario.problems:
        raise BenchmarkError("\n  ".join(["a slow disk broke these checks:", *scenario.problems]))
