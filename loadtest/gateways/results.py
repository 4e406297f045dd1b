"""The raw figures of a run, and their JSON file."""

import json
import statistics
from dataclasses import asdict, dataclass, field
from pathlib import Path

from machine import BenchmarkError

FIGURE_NAMES = {
    "rate": "calls a second",
    "cpu_us": "CPU a call, µs",
    "session_cpu_us": "CPU a session, µs",
    "leader_cpu_us": "leader's CPU a call, µs",
    "leader_serial_us": "consensus thread of the leader, µs a call",
    "leader_storage_us": "storage threads of the leader, µs a call",
    "follower_serial_us": "consensus thread of the other follower, µs a call",
    "p50_us": "p50, µs",
    "p99_us": "p99, µs",
    "decision_us": "decision, µs",
    "intent_us": "intent, µs",
    "server_us": "server, µs",
    "outcome_us": "outcome, µs",
    "denied_decision_us": "decision of a denied call, µs",
    "denied_intent_us": "intent of a denied call, µs",
    "memory_mb": "memory, MB",
    "memory_kib": "memory for each, KiB",
    "idle_cpu_percent": "CPU, % of a core",
    "p50_ms": "p50, ms",
    "kept_percent": "throughput kept, %",
    "rejection_ms": "median rejection, ms",
    "slowest_rejection_ms": "slowest rejection, ms",
    "other_user_ms": "slowest call of another user, ms",
    "recovery_ms": "until the rate is back, ms",
    "pause_ms": "pause, ms",
    "one_core_rate": "calls a second on one core",
    "all_cores_rate": "calls a second on all cores",
}
# The column of the first build with `audit capture none`.
WITHOUT_CAPTURE = "no capture"
# The column of the first build with default settings, where the others are monitored.
UNMONITORED = "unmonitored"
# The column of the first build at the server's own endpoint, where the others serve `/mcp/`.
OWN_ENDPOINT = "own endpoint"


@dataclass
class Cell:
    """One gateway under one workload."""

    rounds: list[dict[str, float]] = field(default_factory=list)
    # Why there are no figures: a few words for the table, and the full error.
    missing: str | None = None
    error: str | None = None


@dataclass
class Row:
    title: str
    figures: list[str]
    cells: dict[str, Cell] = field(default_factory=dict)

    def values(self, gateway: str, figure: str) -> list[float]:
        cell = self.cells.get(gateway)
        if not cell or cell.missing:
            return []
        return [figures[figure] for figures in cell.rounds if figure in figures]


@dataclass
class Results:
    started: str
    machine: str
    rounds: int
    seconds: float
    # The version of each Tollbook build, by its column's name.
    builds: dict[str, str]
    gateways: list[str]
    sync_us: list[float] = field(default_factory=list)
    rows: dict[str, Row] = field(default_factory=dict)

    def median(self, workload: str, gateway: str, figure: str) -> float | None:
        values = self.rows[workload].values(gateway, figure) if workload in self.rows else []
        return statistics.median(values) if values else None

    def save(self, file: Path) -> None:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(asdict(self), indent=1) + "\n")


def read_results(file: Path) -> Results:
    try:
        document = json.loads(file.read_text())
        for name, row in document["rows"].items():
            cells = {gateway: Cell(**cell) for gateway, cell in row.pop("cells").items()}
            document["rows"][name] = Row(**row, cells=cells)
        return Results(**document)
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise BenchmarkError(
            f"`{file}` has no benchmark results ({error!r}); pass a file that `--json` wrote"
        ) from None
