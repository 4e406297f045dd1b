"""Adds servers with the tool lists of 38 published ones to a node's grant."""

import json
import os
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from client import Client
from cluster import Cluster
from http_kit import Request, Response, serve
from machine import BenchmarkError, Machine
from nginx import INITIALIZE_RESULT
from workloads import TOOL, compact

# Read on import, because `main` clears the variables that start with `TOLLBOOK_`.
LISTS = Path(os.environ.get("TOLLBOOK_TOOL_LISTS") or os.devnull) / "published"


def tools_of(server: str) -> list[object]:
    lines = (LISTS / f"{server}.jsonl").read_text().splitlines()
    return [json.loads(line)["tool"] for line in lines[1:]]


def respond(request: Request) -> Response:
    """The path names the server."""
    message = json.loads(request.body)
    if "id" not in message:
        return Response(status=202)
    result = {"tools": tools_of(request.path[1:])} if message["method"] == "tools/list" else INITIALIZE_RESULT
    return Response(compact({"jsonrpc": "2.0", "id": message["id"], "result": result}))


def add_published(stack: ExitStack, machine: Machine, cluster: Cluster, merged: bool) -> None:
    """Lists all tools once, as a client would. With `merged`, the load then goes to `/mcp/`."""
    url = serve(stack, respond, keep_alive=False)
    policy = cluster.home / "open.json"
    policy.write_text(compact({"version": "1", "default": "allow"}))
    cluster.command("policy", "apply", "open", policy)
    names = sorted(file.stem for file in LISTS.glob("*.jsonl"))
    for name in names:
        cluster.command("server", "add", name, "--url", f"{url}/{name}")
        cluster.command("grant", "add-server", "bench", name, "--policy=open")
    endpoint = replace(cluster.endpoint, path="/mcp/", tool=f"bench_{TOOL}")
    request = compact({"jsonrpc": "2.0", "id": 1, "method": "tools/list"})
    response = Client(machine, endpoint).send(endpoint.common_headers(), request)
    listed = json.loads(response.body).get("result", {}).get("tools", [])
    if len(listed) != 1 + sum(len(tools_of(name)) for name in names):
        raise BenchmarkError(f"`/mcp/` lists only {len(listed)} tools: {response}")
    if merged:
        cluster.endpoint = endpoint
