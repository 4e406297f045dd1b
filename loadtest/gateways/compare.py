"""Runs each workload on all gateways, in interleaved rounds."""

import time
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from cluster import Cluster
from load import measure
from machine import BenchmarkError, Machine, Unsupported, progress
from monitoring import Monitoring
from peers import PEERS, Gateway
from published import add_published
from recommended import start_recommended
from results import FIGURE_NAMES, OWN_ENDPOINT, UNMONITORED, WITHOUT_CAPTURE, Cell, Results, Row
from scenarios import SCENARIOS
from tollbook_kit import Failure
from workloads import SATURATING, WORKLOADS, Workload

WARM_UP_SECONDS = 0.5
IDLE_SECONDS = 2


@dataclass(frozen=True)
class Comparison:
    machine: Machine
    builds: Mapping[str, Path]
    generator: Path
    results: Results

    def run(self, name: str) -> None:
        """Measures one workload on fresh processes, and then deletes their data."""
        workload = self.resolve(WORKLOADS[name])
        row = self.results.rows[name] = Row(workload.title, list(workload.figures))
        with ExitStack() as stack:
            monitors: list[Monitoring] = []
            if workload.compares_monitoring:
                monitors = [Monitoring(stack, self.machine) for _ in self.builds]
                gateways = self.start_monitored(stack, workload, row, monitors)
            elif workload.compares_endpoints:
                gateways = self.start_merged(stack, workload, row)
            else:
                gateways = self.start(stack, workload, row)
            if workload.load == "none":
                time.sleep(IDLE_SECONDS)
            else:
                self.round(gateways, workload, row, number=0)
            for number in range(1, self.results.rounds + 1):
                self.round(gateways, workload, row, number)
                if workload.connections == 1:
                    self.results.sync_us.append(self.machine.sync_us())
            for monitor in monitors:
                monitor.check()
            for gateway in gateways.values():
                if isinstance(gateway, Cluster):
                    gateway.stop_and_verify()

    def run_scenario(self, name: str) -> None:
        scenario = SCENARIOS[name]
        row = self.results.rows[name] = Row(scenario.title, list(scenario.figures))
        for build, executable in self.builds.items():
            row.cells[build] = Cell()
            try:
                row.cells[build].rounds.append(scenario.run(self.machine, executable))
            except Unsupported as error:
                exclude(row, build, error)

    def resolve(self, workload: Workload) -> Workload:
        """Fills in what depends on this machine or on earlier workloads."""
        if workload.nodes > 1:
            shared = len(set(self.machine.gateway_cores(workload.nodes))) == 1
            cores = "sharing one core" if shared else "with a core each"
            return replace(workload, title=f"{workload.title} {cores}")
        if workload.load != "half":
            return workload
        for gateway in ("envoy", *self.results.gateways):
            rates = [self.results.median(name, gateway, "rate") for name in SATURATING]
            if any(rates):
                rate = round(max(filter(None, rates)) / 2)
                title = f"half of {gateway}'s highest rate ({rate:,} a second)"
                return replace(workload, title=title, rate=rate)
        raise BenchmarkError("`half-rate` has no rate, because no gateway completed `c64`")

    def start(self, stack: ExitStack, workload: Workload, row: Row) -> dict[str, Gateway]:
        gateways: dict[str, Gateway] = {}
        for name in self.results.gateways:
            if name in self.builds:
                row.cells[name] = Cell()
                gateways[name] = start_build(stack, self.machine, workload, self.builds[name])
            elif workload.compares_capture:
                continue
            elif workload.nodes == 1 and (name != "direct" or workload.direct):
                row.cells[name] = Cell()
                try:
                    gateways[name] = PEERS[name](stack, self.machine, workload)
                except Failure as error:
                    exclude(row, name, error)
        if workload.compares_capture and self.builds:
            cluster = Cluster(stack, self.machine, workload, next(iter(self.builds.values())))
            cluster.command("audit", "capture", "none")
            cluster.captures = False
            row.cells[WITHOUT_CAPTURE], gateways[WITHOUT_CAPTURE] = Cell(), cluster
        return gateways

    def start_monitored(
        self, stack: ExitStack, workload: Workload, row: Row, monitors: list[Monitoring]
    ) -> dict[str, Gateway]:
        gateways: dict[str, Gateway] = {}
        for (name, build), monitor in zip(self.builds.items(), monitors, strict=True):
            cluster = Cluster(stack, self.machine, workload, build, monitor.environment)
            monitor.attach(cluster)
            gateways[name] = cluster
        for build in list(self.builds.values())[:1]:
            gateways[UNMONITORED] = Cluster(stack, self.machine, workload, build)
        row.cells.update({name: Cell() for name in gateways})
        return gateways

    def start_merged(self, stack: ExitStack, workload: Workload, row: Row) -> dict[str, Gateway]:
        gateways: dict[str, Gateway] = {}
        first = [(OWN_ENDPOINT, build) for build in self.builds.values()][:1]
        for name, build in [*self.builds.items(), *first]:
            cluster = Cluster(stack, self.machine, workload, build)
            add_published(stack, self.machine, cluster, merged=name != OWN_ENDPOINT)
            row.cells[name], gateways[name] = Cell(), cluster
        return gateways

    def round(self, gateways: dict[str, Gateway], workload: Workload, row: Row, number: int) -> None:
        """Round 0 is the warm-up. Each round starts with another gateway."""
        names = [name for name in gateways if not row.cells[name].missing]
        first = number % max(len(names), 1)
        # A slow build on a busy machine may complete no call in a shorter warm-up.
        seconds = self.results.seconds if number else max(self.results.seconds, WARM_UP_SECONDS)
        shown = {}
        for name in names[first:] + names[:first]:
            try:
                figures = measure(self.machine, gateways[name], workload, seconds, self.generator)
            except Failure as error:
                if isinstance(gateways[name], Cluster):
                    raise BenchmarkError(f"{name}, {row.title}: {error}") from None
                exclude(row, name, error)
                continue
            if number:
                row.cells[name].rounds.append(figures)
            value = figures.get(row.figures[0])
            shown[name] = f"{name} stalled" if value is None else f"{name} {value:,.0f}"
        step = f"round {number} of {self.results.rounds}" if number else "warm-up"
        values = "; ".join(shown[name] for name in names if name in shown)
        progress(f"  {step}, {FIGURE_NAMES[row.figures[0]]}: {values}")


def start_build(stack: ExitStack, machine: Machine, workload: Workload, executable: Path) -> Cluster:
    return (start_recommended if workload.recommended else Cluster)(stack, machine, workload, executable)


def exclude(row: Row, peer: str, error: Failure) -> None:
    """A peer that cannot serve a workload gets a reason in place of figures."""
    cell = row.cells[peer]
    if isinstance(error, Unsupported):
        cell.missing = str(error)
    else:
        cell.missing, cell.error = "failed", str(error)
    progress(f"  {peer} is left out: {error}")
