"""Counts the instructions of a node under load, on all of its threads."""

import http.client
import json
import re
import socket
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

CONNECTIONS = 64
IDLE_SECONDS = 1.0
RESPONSE_SECONDS = 60
# Valgrind hides the processor's SHA instructions, and the code that replaces them is far slower.
SHA_256 = re.compile(r"sha2::sha256|sha256_block_data_order")
# Rust enters the allocator through these functions, which also call each other.
ALLOCATOR = re.compile(r"mi_(w?[mz]alloc|rez?alloc)(_small|_aligned)?(_sized)?('\d+)?$")
IN_ALLOCATOR = ("mi_", "_mi_")


def output(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"{' '.join(command)}: {done.stderr}{done.stdout}")
    return done.stdout


@dataclass(frozen=True)
class Node:
    """A node that runs under callgrind, which writes its counts into `home`."""

    pid: int
    home: Path
    # The command line of `tollbook` for this node.
    tollbook: list[str]

    def applied_entries(self) -> int:
        status = json.loads(output(*self.tollbook, "cluster", "status", "--output", "json"))
        return int(status["nodes"][0]["applied"])

    def take_counts(self) -> tuple[Counter[str], int]:
        """Each function's own instructions, and the number of allocations, since the last call."""
        output("callgrind_control", "--dump", str(self.pid))
        instructions: Counter[str] = Counter()
        allocations = 0
        for dump in self.home.glob("counts.*"):
            lines = iter(dump.read_text().splitlines())
            function = callee = ""
            for line in lines:
                key, _, value = line.partition("=")
                if key == "fn":
                    function = value
                elif key == "cfn":
                    callee = value
                elif key == "calls":
                    if ALLOCATOR.match(callee) and not function.startswith(IN_ALLOCATOR):
                        allocations += int(value.split()[0])
                    # The next line has the callee's instructions, which count for the callee.
                    next(lines)
                elif line.startswith(tuple("0123456789+-*")) and not SHA_256.search(function):
                    instructions[function] += int(line.split()[-1])
            dump.unlink()
        return instructions, allocations


@dataclass(frozen=True)
class Sample:
    """The averages for one call of a load."""

    by_function: dict[str, float]
    allocations: float
    entries: float

    @property
    def instructions(self) -> float:
        return sum(self.by_function.values())

    def without_entries(self, entry_instructions: float) -> int:
        return round(self.instructions - self.entries * entry_instructions)


def send_in_rounds(port: int, requests: Sequence[bytes], rounds: int) -> None:
    """Each request has a connection. A round sends all of them, and waits for their responses."""
    with ExitStack() as stack:
        address = ("127.0.0.1", port)
        connections = [stack.enter_context(socket.create_connection(address, RESPONSE_SECONDS)) for _ in requests]
        for _ in range(rounds):
            for connection, request in zip(connections, requests, strict=True):
                connection.sendall(request)
            for connection in connections:
                response = http.client.HTTPResponse(connection)
                response.begin()
                body = response.read()
                if response.status != 200 or b'"isError":true' in body or b'"error":{' in body:
                    sys.exit(f"a call was rejected: {response.status} {body.decode()[:500]}")


def sample(node: Node, port: int, requests: Sequence[bytes], rounds: int, settle_seconds: float = 1.5) -> Sample:
    """Counts a load, and the background work that follows it within `settle_seconds`.

    What the node does in the same time without load is subtracted.
    """
    entries = -node.applied_entries()
    node.take_counts()
    began = time.monotonic()
    send_in_rounds(port, requests, rounds)
    time.sleep(settle_seconds)
    ended = time.monotonic()
    busy, busy_allocations = node.take_counts()
    time.sleep(IDLE_SECONDS)
    idle_periods = (ended - began) / (time.monotonic() - ended)
    idle, idle_allocations = node.take_counts()
    entries += node.applied_entries()
    calls = len(requests) * rounds
    by_function = {name: (count - idle[name] * idle_periods) / calls for name, count in busy.items()}
    return Sample(by_function, (busy_allocations - idle_allocations * idle_periods) / calls, entries / calls)


def entry_instructions(alone: Sample, loaded: Sample) -> int:
    """A lone call has two entries, and the same call under load shares them with many others."""
    return round((alone.instructions - loaded.instructions) / (alone.entries - loaded.entries))
