"""Adds servers with the tool lists of 38 published ones to a node's grant."""

import json
import os
import threading
from contextlib import ExitStack
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from client import Client
from cluster import Cluster
from machine import BenchmarkError, Machine
from nginx import INITIALIZE_RESULT
from workloads import TOOL, compact

# Read on import, because `main` clears the variables that start with `TOLLBOOK_`.
LISTS = Path(os.environ.get("TOLLBOOK_TOOL_LISTS") or os.devnull) / "published"


def tools_of(server: str) -> list[object]:
    lines = (LISTS / f"{server}.jsonl").read_text().splitlines()
    return [json.loads(line)["tool"] for line in lines[1:]]


class ListServer(BaseHTTPRequestHandler):
    """The path names the server."""

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        is_list = request["method"] == "tools/list"
        result = {"tools": tools_of(self.path[1:])} if is_list else INITIALIZE_RESULT
        response = {"jsonrpc": "2.0", "id": request.get("id"), "result": result}
        body = compact(response).encode() if "id" in request else b""
        self.send_response(200 if body else 202)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


def add_published(stack: ExitStack, machine: Machine, cluster: Cluster, merged: bool) -> None:
    """Lists all tools once, as a client would. With `merged`, the load then goes to `/mcp/`."""
    server = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), ListServer))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.shutdown)
    policy = cluster.home / "open.json"
    policy.write_text(compact({"version": "1", "default": "allow"}))
    cluster.command("policy", "apply", "open", policy)
    names = sorted(file.stem for file in LISTS.glob("*.jsonl"))
    for name in names:
        url = f"http://127.0.0.1:{server.server_port}/{name}"
        cluster.command("server", "add", name, "--url", url)
        cluster.command("grant", "add-server", "bench", name, "--policy=open")
    endpoint = replace(cluster.endpoint, path="/mcp/", tool=f"bench_{TOOL}")
    request = compact({"jsonrpc": "2.0", "id": 1, "method": "tools/list"})
    response = Client(machine, endpoint).send(endpoint.common_headers(), request)
    listed = json.loads(response.body).get("result", {}).get("tools", [])
    if len(listed) != 1 + sum(len(tools_of(name)) for name in names):
        raise BenchmarkError(f"`/mcp/` lists only {len(listed)} tools: {response}")
    if merged:
        cluster.endpoint = endpoint
