"""Measures Tollbook alone at its limits: slow tools, idle streams, overload and a crashed leader.

Each scenario starts its own nodes, and fails the run if a promise of the manual does not hold.
"""

import re
import socket
import statistics
import subprocess
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from client import Client, Probe, Response
from cluster import Cluster
from load import Figures, load_report, measure
from machine import BenchmarkError, Machine, Unsupported
from workloads import STATELESS_REVISION, WORKLOADS, Endpoint, Workload, compact

SLOW_CLIENTS = 2000
SLOW_MEDIAN_SECONDS_MAX = 1.3
IN_FLIGHT = 5000
# A node may reject a larger burst of one user's calls as a flood.
BURST_MAX = 4096
STREAMS = 15_000
# The defaults of a node with 8 GiB and 65,536 open files, as the systemd unit allows.
SERVER_LIMITS = {"TOLLBOOK_LIMITS_CALLS": "21504", "TOLLBOOK_LIMITS_CONNECTIONS": "32256"}
OVERLOAD_SECONDS = 12
# More than can wait in the node, and fewer than the lowest default of `limits.connections`.
OVERLOAD_CONNECTIONS = 8000
# A flood's rejections are held back, but not as long as a call that times out in admission.
ADMIT_SECONDS = 3
RECOVERY_SECONDS_MAX = 5
# On a shared machine, an untouched node's rate can change by a third from one sample to the next.
RECOVERED_SHARE = 0.8
RECOVERY_SAMPLE_SECONDS = 0.5
MEMORY_GROWTH_MAX = 1.2
STEPS_RATE = 500
STEPS_SECONDS = 4
STEPS_SETTINGS = {"TOLLBOOK_HTTP_SERVER_TIMING": "true", "TOLLBOOK_LIMITS_REFUSALS_PER_SECOND": str(2 * STEPS_RATE)}
STEP_FIGURES = ("decision_us", "intent_us", "server_us", "outcome_us", "denied_decision_us", "denied_intent_us")
KILLS = 5
RECHECKED_CALLS = 300_000


def require(holds: bool, problem: str) -> None:
    if not holds:
        raise BenchmarkError(problem)


def held_calls(machine: Machine, executable: Path, clients: int, delay_seconds: float) -> Figures:
    """Each client always has a call in flight. Any failed call ends the run."""
    workload = Workload("slow tool", connections=clients, delay_seconds=delay_seconds, staggered=clients > BURST_MAX)
    with ExitStack() as stack:
        cluster = Cluster(stack, machine, workload, executable)
        node = cluster.processes[0]
        idle = node.memory_mb()
        figures = measure(machine, cluster, workload, 2 * delay_seconds + 3, executable)
        figures["memory_kib"] = (node.peak_memory_mb() - idle) * 1e6 / 1024 / clients
        cluster.stop_and_verify()
    return figures


def slow_tool(machine: Machine, executable: Path) -> Figures:
    median = held_calls(machine, executable, SLOW_CLIENTS, delay_seconds=1)["wrk_p50_us"] / 1e6
    require(median <= SLOW_MEDIAN_SECONDS_MAX, f"the median call of the slow tool took {median:.2f} s")
    return {"p50_ms": median * 1000}


def in_flight(machine: Machine, executable: Path) -> Figures:
    return held_calls(machine, executable, IN_FLIGHT, delay_seconds=5)


def open_stream(endpoint: Endpoint) -> socket.socket:
    """Subscribes to changes of the tool list at `/mcp/`, which needs no connection to a server."""
    meta = {
        "io.modelcontextprotocol/protocolVersion": STATELESS_REVISION,
        "io.modelcontextprotocol/clientCapabilities": {},
    }
    params = {"notifications": {"toolsListChanged": True}, "_meta": meta}
    body = compact({"jsonrpc": "2.0", "id": 1, "method": "subscriptions/listen", "params": params})
    headers = endpoint.common_headers() | {"Content-Length": str(len(body))}
    headers |= {"MCP-Protocol-Version": STATELESS_REVISION, "Mcp-Method": "subscriptions/listen"}
    lines = ["POST /mcp/ HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", body]
    stream = socket.create_connection(("127.0.0.1", endpoint.port), timeout=10)
    stream.sendall("\r\n".join(lines).encode())
    head = stream.recv(4096)
    require(b"text/event-stream" in head, f"a stream did not open: {head[:400]!r}")
    return stream


def is_open(stream: socket.socket) -> bool:
    stream.setblocking(False)
    try:
        received = stream.recv(1 << 16)
    except BlockingIOError:
        return True
    # The last chunk of a response has the length 0.
    return bool(received) and not received.endswith(b"\r\n0\r\n\r\n")


def idle_streams(machine: Machine, executable: Path) -> Figures:
    workload = WORKLOADS["one-client"]
    with ExitStack() as stack:
        cluster = Cluster(stack, machine, workload, executable, lambda _: SERVER_LIMITS)
        node = cluster.processes[0]
        idle = node.memory_mb()
        with ExitStack() as opened:
            streams = [opened.enter_context(open_stream(cluster.endpoint)) for _ in range(STREAMS)]
            seconds, before = 5, node.cpu_seconds()
            time.sleep(seconds)
            busy = (node.cpu_seconds() - before) / seconds
            each = (node.memory_mb() - idle) * 1e6 / 1024 / STREAMS
            measure(machine, cluster, workload, 1, executable)
            require(all(map(is_open, streams)), "an idle stream has ended")
        cluster.stop_and_verify()
    return {"memory_kib": each, "idle_cpu_percent": 100 * busy}


def recovery_seconds(machine: Machine, overloaded: Cluster, untouched: Cluster, executable: Path) -> float:
    """The time until the beginning of the first sample in which the rate is back.

    A shared machine's speed changes within a minute, so the reference is another node, measured right afterwards.
    """
    ended, rates = time.monotonic(), []
    while (waited := time.monotonic() - ended) <= RECOVERY_SECONDS_MAX:
        rate, usual = (
            measure(machine, cluster, WORKLOADS["c64"], RECOVERY_SAMPLE_SECONDS, executable)["rate"]
            for cluster in (overloaded, untouched)
        )
        if rate >= RECOVERED_SHARE * usual:
            return waited
        rates.append(f"{rate:,.0f} against {usual:,.0f}")
    raise BenchmarkError(f"the rate had not recovered {RECOVERY_SECONDS_MAX} s after the overload: {', '.join(rates)}")


def check_probes(of_busy_user: list[Response], of_other_user: list[Response]) -> list[float]:
    """Returns the times that the rejections took."""
    rejected = [response for response in of_busy_user if not response.is_success]
    require(bool(rejected), "twice the highest rate did not overload the node; the load generator is too slow")
    for response in rejected:
        require(response.status == 503 and response.retry_after is not None, f"a wrong rejection: {response}")
    for response in of_other_user:
        require(response.is_success, f"the overload failed another user's call: {response}")
    times = [response.seconds for response in rejected]
    require(max(times) < ADMIT_SECONDS, f"the rejections were slow, in seconds: {times}")
    return times


def overload(machine: Machine, executable: Path) -> Figures:
    """One user offers twice the highest rate, while another makes five calls a second."""
    with ExitStack() as stack:
        cluster, untouched = (Cluster(stack, machine, WORKLOADS["c64"], executable) for _ in range(2))
        node = cluster.processes[0]
        measure(machine, untouched, WORKLOADS["c64"], 1, executable)
        rates = [measure(machine, cluster, WORKLOADS["c64"], 1, executable)["rate"] for _ in range(5)]
        highest = statistics.median(rates)
        workload = Workload("overload", load="fixed", rate=round(2 * highest))
        other = replace(cluster.endpoint, token=cluster.nodes[0].create_grant("other", "bench", "bench")["token"])
        memory: list[float] = []
        probes: list[Probe] = []
        with ExitStack() as probing:

            def each_second() -> None:
                memory.append(node.memory_mb())
                # A node's first connections are served on its consensus thread, which would favour the probes.
                if len(memory) == 2:
                    body = cluster.endpoint.call_body()
                    probes.extend(Probe(probing, Client(machine, to), body) for to in (cluster.endpoint, other))

            generator = (executable, "--connections", str(OVERLOAD_CONNECTIONS))
            report = load_report(machine, cluster, workload, generator, OVERLOAD_SECONDS, each_second=each_second)
        recovered = recovery_seconds(machine, cluster, untouched, executable)
        total = report["endpoints"][0]["total"]
        require(not total["lost"] + total["unsent"], f"calls got no response: {compact(total)}")
        first_half = max(memory[: len(memory) // 2 + 1])
        require(max(memory) <= MEMORY_GROWTH_MAX * first_half, f"the memory kept growing, in MB: {memory}")
        rejections = check_probes(probes[0].responses, probes[1].responses)
        cluster.successes += total["right"]
        cluster.stop_and_verify()
    return {
        "other_user_ms": 1000 * max(response.seconds for response in probes[1].responses),
        "kept_percent": 100 * total["per_second"] / highest,
        "rejection_ms": 1000 * statistics.median(rejections),
        "slowest_rejection_ms": 1000 * max(rejections),
        "memory_mb": max(memory),
        "recovery_ms": 1000 * recovered,
    }


def steps(machine: Machine, executable: Path) -> Figures:
    """The medians that `Server-Timing` reports at a moderate rate, for allowed and for denied calls."""
    workload = Workload("steps", load="fixed", rate=STEPS_RATE)
    figures = {}
    with ExitStack() as stack:
        cluster = Cluster(stack, machine, workload, executable, lambda _: STEPS_SETTINGS)
        allowed = load_report(machine, cluster, workload, [executable], STEPS_SECONDS)["endpoints"][0]
        cluster.successes += allowed["total"]["right"]
        for step in allowed["steps"]:
            figures[f"{step['step']}_us"] = 1000 * step["p50_ms"]
        flags = (executable, "--accept-errors")
        denied = load_report(machine, cluster, workload, flags, STEPS_SECONDS, denied=True)["endpoints"][0]
        for step in denied["steps"]:
            require(step["denied"], "a call that breaks the policy was not denied")
            figures[f"denied_{step['step']}_us"] = 1000 * step["p50_ms"]
        cluster.denials += denied["total"]["right"]
        cluster.stop_and_verify()
    require(set(figures) == set(STEP_FIGURES), f"`Server-Timing` has only {', '.join(figures) or 'nothing'}")
    return figures


def output_beside(machine: Machine, executable: Path, name: str, *arguments: str) -> str:
    """Runs a benchmark that was built with `executable`, on all cores."""
    path = executable.with_name(name)
    if not path.is_file():
        raise Unsupported(f"`{name}` is not built")
    cores = ",".join(map(str, machine.cores))
    done = subprocess.run(["taskset", "--cpu-list", cores, path, *arguments], capture_output=True, text=True)
    require(done.returncode == 0, f"`{name}` failed: {done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stdout


def failover(machine: Machine, executable: Path) -> Figures:
    output = output_beside(machine, executable, "loadtest", "speed", "kills", "--kills", str(KILLS))
    pauses = re.findall(r"([\d.]+) ms until calls succeed,", output)
    return {"pause_ms": statistics.median(map(float, pauses))}


def recheck(machine: Machine, executable: Path) -> Figures:
    output = output_beside(machine, executable, "recheck", str(RECHECKED_CALLS))
    one_core, all_cores = map(float, re.findall(r"(\d+) calls a second", output))
    return {"one_core_rate": one_core, "all_cores_rate": all_cores}


@dataclass(frozen=True)
class Scenario:
    title: str
    run: Callable[[Machine, Path], Figures]
    figures: tuple[str, ...]


SCENARIOS: Mapping[str, Scenario] = {
    "slow-tool": Scenario(f"{SLOW_CLIENTS:,} clients of a tool that takes 1 s", slow_tool, ("p50_ms",)),
    "in-flight": Scenario(f"{IN_FLIGHT:,} calls in flight", in_flight, ("memory_kib",)),
    "idle-streams": Scenario(f"{STREAMS:,} idle streams", idle_streams, ("memory_kib", "idle_cpu_percent")),
    "overload": Scenario(
        "twice the highest rate",
        overload,
        ("kept_percent", "rejection_ms", "slowest_rejection_ms", "other_user_ms", "memory_mb", "recovery_ms"),
    ),
    "steps": Scenario(f"{STEPS_RATE} calls a second", steps, STEP_FIGURES),
    "failover": Scenario("`kill -9` of the leader", failover, ("pause_ms",)),
    "recheck": Scenario("`audit recheck`", recheck, ("one_core_rate", "all_cores_rate")),
}
