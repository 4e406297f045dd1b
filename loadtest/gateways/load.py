"""One measurement: wrk for a closed loop, or `tollbook load` for a fixed rate."""

import json
import math
import os
import signal
import socket
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from client import Client, Probe, open_session
from cluster import Cluster
from machine import HERE, BenchmarkError, Machine, Process, unprofiled
from peers import Gateway
from workloads import ARGUMENTS, DENIED_AMOUNT, ID_PLACEHOLDER, READING_TOOL, SUCCESS_MARK, Workload, compact

# Before the measured window, connections open and queues fill.
RAMP_SECONDS = 0.15
CONNECT_SECONDS = 0.0007
CONNECT_WITH_TLS_SECONDS = 0.008
# For `tollbook load` to connect, and for its last responses.
GRACE_SECONDS = 30
SETTLE_SECONDS = 2

Figures = dict[str, float]


@dataclass(frozen=True)
class Run:
    figures: Figures
    successes: int
    # Why the figures do not count, if any call failed.
    failure: str | None


def serial_threads(gateway: Gateway) -> dict[str, tuple[Process, str]]:
    """The threads that handle one entry at a time, on the leader and on the follower without load."""
    leader, follower = gateway.processes[::2]
    return {
        "leader_serial_us": (leader, "raft"),
        "leader_storage_us": (leader, "raft-store"),
        "follower_serial_us": (follower, "raft"),
    }


def closed_loop(machine: Machine, gateway: Gateway, workload: Workload, seconds: float) -> Run:
    endpoint = gateway.endpoint
    body = endpoint.call_body(workload.call_bytes)
    with ExitStack() as stack:
        folder = machine.folder(stack)
        requests = []
        for number, headers in enumerate(endpoint.call_headers()):
            lines = [f"POST {endpoint.path} HTTP/1.1", f"Content-Length: {len(body)}"]
            lines += [f"{name}: {value}" for name, value in headers.items()]
            requests.append(folder / f"request-{number}")
            requests[-1].write_bytes("\r\n".join([*lines, "", body]).encode())
        for _ in range(workload.idle_connections):
            stack.enter_context(socket.create_connection(("127.0.0.1", endpoint.port)))
        connect = CONNECT_WITH_TLS_SECONDS if workload.tls else CONNECT_SECONDS
        ramp = RAMP_SECONDS + connect * workload.connections
        start = time.monotonic() + ramp
        command = ["wrk", "-t1", f"-c{workload.connections}", f"-d{math.ceil(ramp + seconds) + 1}"]
        command += ["--timeout", "30", "--script", str(HERE / "wrk.lua"), endpoint.url, "--"]
        window = (start, start + seconds)
        stagger = connect if workload.staggered else 0
        command += map(str, [*window, workload.connections, stagger, SUCCESS_MARK, ID_PLACEHOLDER])
        command += map(str, requests)
        wrk = Process(stack, command, machine.load_cores(workload.nodes), folder / "wrk.log")
        watched = [wrk, gateway.upstream.process, *gateway.processes]
        serial = serial_threads(gateway) if workload.at_follower else {}
        samples = []
        for moment in window:
            machine.sleep_until(moment)
            samples.append([process.thread_seconds(name) for process, name in serial.values()])
            samples[-1] += [process.cpu_seconds() for process in watched]
        wrk.stop(signal.SIGINT)
        _, found, result = wrk.log.read_text(errors="replace").partition("\nresult ")
        if not found:
            raise wrk.failure("printed no result")
    *counts, p50, wrk_p50, example = result.split(" ", 6)
    successes, measured, failures, socket_errors = map(int, counts)
    failure = f"{failures} wrong responses, {socket_errors} socket errors. {example}".strip()
    if not successes:
        return Run({}, successes, f"no call succeeded in {seconds} s. {example}".strip())
    if not measured:
        # A stall, such as of the disk, lasted the whole round. It counts against the gateway's rate.
        return Run({"rate": 0}, successes, failure if failures or socket_errors else None)
    used = [(after - before) * 1e6 / measured for before, after in zip(*samples, strict=True)]
    wrk_us, upstream_us, *cpu_us = used[len(serial) :]
    figures = {"rate": measured / seconds, "wrk_cpu_us": wrk_us, "upstream_cpu_us": upstream_us}
    figures |= {"wrk_p50_us": float(wrk_p50), **dict(zip(serial, used, strict=False))}
    if cpu_us:
        figures["cpu_us"] = sum(cpu_us)
    if len(cpu_us) > 1:
        figures["leader_cpu_us"] = cpu_us[0]
    if workload.connections == 1:
        figures["p50_us"] = float(p50)
    return Run(figures, successes, failure if failures or socket_errors else None)


def load_report(
    machine: Machine,
    gateway: Gateway,
    workload: Workload,
    generator: Sequence[str | Path],
    seconds: float,
    each_second: Callable[[], object] = lambda: None,
    denied: bool = False,
) -> Any:
    """Runs `tollbook load` at a fixed rate. `generator` is the program, followed by further flags."""
    endpoint = gateway.endpoint
    with ExitStack() as stack:
        folder = machine.folder(stack)
        token, report = folder / "token", folder / "report.json"
        token.touch(0o600)
        token.write_text(endpoint.token)
        command = [str(generator[0]), "load", "run", endpoint.url, "--token-file", str(token)]
        arguments = ARGUMENTS | ({"amount": DENIED_AMOUNT} if denied else {})
        # `--size` pads the longest string, which must not be one that the policy compares.
        arguments |= {"note": "The customer wrote to us."}
        command += ["--tool", endpoint.tool, "--arguments", compact(arguments)]
        command += ["--size", str(workload.call_bytes), "--revision", endpoint.revision]
        command += ["--rate", str(workload.rate), "--for", f"{round(seconds * 1000)}ms"]
        command += ["--report", str(report), *map(str, generator[1:])]
        process = Process(stack, command, machine.load_cores(), folder / "load.log", unprofiled())
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            machine.sleep_until(min(end, time.monotonic() + 1))
            each_second()
        process.wait(GRACE_SECONDS)
        if not report.exists():
            raise process.failure("wrote no report")
        return json.loads(report.read_text())


def fixed_rate(machine: Machine, gateway: Gateway, workload: Workload, seconds: float, generator: Path) -> Run:
    """Latency counts from when each call was due."""
    document = load_report(machine, gateway, workload, [generator], seconds)
    measured = document["endpoints"][0]
    total = measured["total"]
    if total["right"] < total["calls"] or not total["right"]:
        failed = total["calls"] - total["right"]
        return Run({}, total["right"], f"{failed} calls failed: {compact(measured['faults'])}")
    figures = {
        "rate": total["per_second"],
        "p50_us": total["p50_ms"] * 1000,
        "p99_us": total["p99_ms"] * 1000,
        "generator_late_p99_us": document["generator"]["behind_p99_ms"] * 1000,
    }
    return Run(figures, total["right"], None)


def session_starts(machine: Machine, gateway: Gateway, seconds: float) -> Run:
    """Clients open a session and list its tools, again and again. Only the gateway's CPU time counts."""
    end = time.monotonic() + seconds

    def repeat(token: str) -> int:
        client, count = Client(machine, replace(gateway.endpoint, token=token)), 0
        while not count or time.monotonic() < end:
            session = {open_session(client): token}
            headers = replace(gateway.endpoint, sessions=session).call_headers()[0]
            response = client.send(headers, compact({"jsonrpc": "2.0", "id": 1, "method": "tools/list"}))
            if READING_TOOL not in response.body:
                raise BenchmarkError(f"a new session lacks its tools: {response}")
            count += 1
        client.connection.close()
        return count

    before = gateway.processes[0].cpu_seconds()
    with ThreadPoolExecutor(len(gateway.endpoint.sessions)) as threads:
        sessions = sum(threads.map(repeat, gateway.endpoint.sessions.values()))
    return Run({"session_cpu_us": (gateway.processes[0].cpu_seconds() - before) * 1e6 / sessions}, 0, None)


def settle(gateway: Gateway) -> None:
    """Waits until the gateway is nearly idle, because the next gateway uses the same core and disk."""
    # The kernel would write this gateway's unsynced files later, and stall another gateway's syncs.
    os.sync()
    deadline, step = time.monotonic() + SETTLE_SECONDS, 0.03
    while time.monotonic() < deadline:
        before = sum(process.cpu_seconds() for process in gateway.processes)
        time.sleep(step)
        if sum(process.cpu_seconds() for process in gateway.processes) - before < step / 10:
            return


def measure(machine: Machine, gateway: Gateway, workload: Workload, seconds: float, generator: Path) -> Figures:
    """Fails if any call fails. Tollbook also gets calls that its policy must deny."""
    if workload.load == "none":
        return {"memory_mb": gateway.processes[0].memory_mb()} if gateway.processes else {}
    with ExitStack() as stack:
        if isinstance(gateway, Cluster):
            body = gateway.endpoint.call_body(denied=True)
            denied = Probe(stack, Client(machine, gateway.endpoint), body)
        if workload.load == "closed":
            run = closed_loop(machine, gateway, workload, seconds)
        elif workload.load == "sessions":
            run = session_starts(machine, gateway, seconds)
        else:
            run = fixed_rate(machine, gateway, workload, seconds, generator)
    if run.failure:
        raise BenchmarkError(run.failure)
    if isinstance(gateway, Cluster):
        for response in denied.responses:
            if not response.is_denial:
                raise BenchmarkError(f"a call that breaks the policy was not denied: {response}")
        gateway.successes += run.successes
        gateway.denials += len(denied.responses)
    settle(gateway)
    return run.figures
