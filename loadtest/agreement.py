"""`tollbook load` beside wrk and oha, on servers of three other people's libraries. All call one tool
on 16 connections, in turns; rate and p50 must agree within 10 %. Run `make peers` first.

python3 loadtest/agreement.py ~/.cache/tollbook/peers TOLLBOOK
"""

import json
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

PEERS, TOLLBOOK = Path(sys.argv[1]), sys.argv[2]
ROUNDS, TIME, CONNECTIONS, WITHIN = 15, "2s", 16, 0.10
# Without sessions, since wrk and oha send the same request, with the same id, each time.
REVISION, TOOL = "2026-07-28", "test_simple_text"
HEADERS = [
    "Content-Type: application/json",
    "Accept: application/json, text/event-stream",
    f"MCP-Protocol-Version: {REVISION}",
    "Mcp-Method: tools/call",
    f"Mcp-Name: {TOOL}",
]
FLAGS = [f"-c{CONNECTIONS}", *(f"-H{header}" for header in HEADERS)]
META = {
    "io.modelcontextprotocol/protocolVersion": REVISION,
    "io.modelcontextprotocol/clientCapabilities": {},
    "io.modelcontextprotocol/clientInfo": {"name": "load", "version": "1"},
}
PARAMS = {"name": TOOL, "arguments": {}, "_meta": META}
BODY = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": PARAMS})
PYTHON = [str(PEERS / "venv/bin/python"), "-c"]
SERVE = f""" as Server
import sys
server = Server("load")
server.tool(name="{TOOL}")(lambda: "text")
server.run("streamable-http", port=int(sys.argv[1]))"""
SERVERS = {
    "fastmcp": [*PYTHON, "from fastmcp import FastMCP" + SERVE],
    "Python SDK": [*PYTHON, "from mcp.server import MCPServer" + SERVE],
    "TypeScript SDK": ["node", str(PEERS / "conformance_server.mjs")],
}
# Calls a second, and the p50 in milliseconds.
Figures = tuple[float, float]


def output(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(done.stderr + done.stdout)
    return done.stdout


def tollbook(url: str) -> Figures:
    flags = f"--for={TIME} --connections={CONNECTIONS} --tool={TOOL} --revision={REVISION}"
    found = json.loads(output(TOLLBOOK, "load", "run", url, "--output=json", *flags.split()))
    total = found["endpoints"][0]["total"]
    return total["per_second"], total["p50_ms"]


def wrk(url: str) -> Figures:
    with tempfile.NamedTemporaryFile("w", suffix=".lua") as file:
        print(f"wrk.method = 'POST'\nwrk.body = '{BODY}'", file=file, flush=True)
        shown = output("wrk", "-t1", f"-d{TIME}", "--latency", "-s", file.name, *FLAGS, url)
    found = re.search(r" 50%\s+([\d.]+)(\w+).*Requests/sec:\s+([\d.]+)", shown, re.DOTALL)
    if not found or "Non-2xx" in shown:
        sys.exit(shown)
    return float(found[3]), float(found[1]) * {"us": 0.001, "ms": 1, "s": 1000}[found[2]]


def oha(url: str) -> Figures:
    flags = ["--no-tui", "--output-format=json", "-w", f"-z{TIME}", "-mPOST", f"-d{BODY}"]
    found = json.loads(output("oha", *flags, *FLAGS, url))
    if list(found["statusCodeDistribution"]) != ["200"]:
        sys.exit(f"oha was refused: {found}")
    return found["summary"]["requestsPerSec"], found["latencyPercentiles"]["p50"] * 1000


def agrees(name: str, port: int) -> bool:
    for _ in range(600):
        with socket.socket() as one:
            if one.connect_ex(("127.0.0.1", port)) == 0:
                break
        time.sleep(0.1)
    url = f"http://127.0.0.1:{port}/mcp"
    # The first round warms the server up.
    _, *rounds = [{way: way(url) for way in (wrk, tollbook, oha)} for _ in range(ROUNDS + 1)]
    furthest = 0.0
    for other in wrk, oha:
        rate, p50 = (median(r[tollbook][at] / r[other][at] - 1 for r in rounds) for at in (0, 1))
        print(f"{name:15} beside {other.__name__}: rate {rate:+.1%}, p50 {p50:+.1%}", flush=True)
        furthest = max(furthest, abs(rate), abs(p50))
    return furthest <= WITHIN


def compare(name: str) -> bool:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    # fastmcp would ask the web for its newest version.
    command = ["env", "FASTMCP_CHECK_FOR_UPDATES=off", *SERVERS[name], str(port)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.STDOUT) as server:
        try:
            return agrees(name, port)
        finally:
            server.kill()


if not (shutil.which("wrk") and shutil.which("oha")):
    sys.exit("wrk or oha is missing: `apt-get install wrk`, `cargo install oha`")
if apart := [name for name in SERVERS if not compare(name)]:
    sys.exit(f"the figures are more than 10 % apart at {', '.join(apart)}")
