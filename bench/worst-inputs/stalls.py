"""Sends the worst known inputs to three nodes, which must stay responsive for everybody else."""

import http.client
import itertools
import json
import sys
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/kit"))
from http_kit import Request, Response
from mcp_kit import Json, McpServer
from tollbook_kit import Failure, Node, start_cluster

HERE = Path(__file__).resolve().parent
CLIENTS = 8
SECONDS = 60
LOCK_SECONDS_MAX = 1
SMALL_BYTES, LARGE_BYTES = 16_000, 4_000_000
# The gateway runs the prefilters of such a result without changing threads.
PREFILTERED_BYTES = 64_000
POLICY, SCHEMA, SHAPES, NEAR_MATCHES = (
    json.loads((HERE / f"{name}.json").read_text()) for name in ("policy", "schema", "shapes", "near-matches")
)
META = {
    "io.modelcontextprotocol/protocolVersion": "2026-07-28",
    "io.modelcontextprotocol/clientCapabilities": {},
}


def texts(shape: dict[str, Any], size: int) -> list[str]:
    """Fills `size` bytes as `InputShape` in `bench/src/bin/worst_inputs.rs` does."""

    def encoded(text: str) -> int:
        return len(json.dumps(text, ensure_ascii=False).encode()) - 2

    count = shape["pieces"] * (size // SMALL_BYTES)
    head, tail = shape["start"] + shape["open"] * shape["depth"], shape["close"] * shape["depth"]
    tail = shape.get("last", "") + tail
    room = size // count - encoded(head + tail) - 3
    if shape.get("counts"):
        units = "".join(f"{number:b}" for number in range(room))[:room].translate(str.maketrans("01", "ab"))
    else:
        units = shape["unit"] * (room // max(encoded(shape["unit"]), 1))
    return [head + units + tail] * count


def encode(message: object) -> bytes:
    return json.dumps(message, ensure_ascii=False, separators=(",", ":")).encode()


def call_of(tool: str, arguments: object) -> bytes:
    params = {"name": tool, "arguments": arguments, "_meta": META}
    return encode({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params})


class Upstream(McpServer):
    """An MCP server whose tools `find_…` return the worst input of that filter."""

    results: dict[str, bytes]

    def definition(self, name: str) -> Json:
        return {"name": name, "inputSchema": SCHEMA}

    def respond(self, request: Request) -> Response:
        # Parsing a large call would stall the threads that measure.
        if tool := request.headers["Mcp-Name"]:
            return Response(self.results.get(tool, b'{"jsonrpc":"2.0","id":1,"result":{"content":[]}}'))
        return super().respond(request)


def send(node: Node, grant: Any, tool: str, body: bytes) -> tuple[int, bytes]:
    headers = {"Authorization": f"Bearer {grant['token']}", "Content-Type": "application/json"}
    headers |= {"Accept": "application/json, text/event-stream", "MCP-Protocol-Version": "2026-07-28"}
    headers |= {"Mcp-Method": "tools/call", "Mcp-Name": tool}
    connection = http.client.HTTPConnection(node.data, timeout=120)
    try:
        connection.request("POST", urlsplit(grant["endpoint"]).path, body, headers)
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


def flood(node: Node, grant: Any, calls: list[tuple[str, bytes]], done: threading.Event) -> Counter[int]:
    """Returns how often each HTTP status came back."""
    pending = itertools.takewhile(lambda _: not done.is_set(), itertools.cycle(calls))
    return Counter(send(node, grant, tool, body)[0] for tool, body in pending)


def worst_calls(size: int) -> list[tuple[str, bytes]]:
    """Also prepares the server's results."""
    inputs = {tool: {"v": texts(shape, size)} for tool, shape in SHAPES.items()}
    if size == PREFILTERED_BYTES:
        near = [unit * (size // len(NEAR_MATCHES) // (len(encode(unit)) - 2)) for unit in NEAR_MATCHES]
        inputs |= {tool: {"v": near} for tool in SHAPES if tool.startswith("find_")}
    Upstream.results = {
        tool: encode({"jsonrpc": "2.0", "id": 1, "result": {"content": [], "structuredContent": value}})
        for tool, value in inputs.items()
        if tool.startswith("find_")
    }
    calls = [(tool, call_of(tool, {} if tool in Upstream.results else value)) for tool, value in inputs.items()]
    # The gateway looks for supplied values in every call of a policy that has a trusted field.
    rows = [" ".join(str(row * 31 + cell) for cell in range(20)) for row in range(size // 170)]
    return [*calls, ("list_payees", call_of("list_payees", {"v": rows}))]


def measure(nodes: list[Node], agents: list[Any], other: Any, size: int) -> None:
    calls, done = worst_calls(size), threading.Event()
    term, locks, waits = nodes[0].json("cluster", "status")["term"], [], []
    with ThreadPoolExecutor(CLIENTS) as pool:
        # Each client begins with another input.
        floods = [
            pool.submit(flood, nodes[at % len(nodes)], agent, calls[2 * at :] + calls[: 2 * at], done)
            for at, agent in enumerate(agents)
        ]
        try:
            end = time.monotonic() + SECONDS
            for node in itertools.takewhile(lambda _: time.monotonic() < end, itertools.cycle(nodes)):
                began = time.monotonic()
                lock = node.json("lock", "add", "--user", "idle", "--reason", "test")
                locks.append(time.monotonic() - began)
                node.run("lock", "remove", lock["id"])
                began = time.monotonic()
                _, answer = send(node, other, "work", call_of("work", {}))
                waits.append(time.monotonic() - began)
                if json.loads(answer).get("result", {}).get("content") != []:
                    raise Failure(f"another user's call failed: {answer!r}")
                time.sleep(0.5)
        finally:
            done.set()
    statuses = sum((one.result() for one in floods), Counter[int]())
    elections = nodes[0].json("cluster", "status")["term"] - term
    print(
        f"{size // 1000} KB: responses by status {dict(statuses)}; {elections} elections; the slowest of {len(locks)} "
        f"locks took {max(locks):.2f} s, and another user's slowest call {max(waits):.2f} s",
        flush=True,
    )
    if elections or max(locks) >= LOCK_SECONDS_MAX or statuses[200] < len(calls):
        raise Failure(f"expected no election, locks in under {LOCK_SECONDS_MAX} s, and a decision on every input")


def main(binary: str, work: Path) -> None:
    with ExitStack() as stack:
        nodes = start_cluster(stack, binary, work)
        first = nodes[0]
        first.run("server", "add", "work", "--url", Upstream(stack, [*POLICY["tools"], "work"]).url)
        first.apply_policy("worst", POLICY)
        first.apply_policy("all", {"version": "1", "default": "allow"})
        agents = [first.create_grant(f"agent{at}", "work", "worst", "--user", f"agent{at}") for at in range(CLIENTS)]
        other = first.create_grant("other", "work", "all", "--user", "other")
        first.create_grant("idle", "work", "all", "--user", "idle")
        for size in (SMALL_BYTES, PREFILTERED_BYTES, LARGE_BYTES):
            measure(nodes, agents, other, size)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        main(sys.argv[1], Path(folder))
