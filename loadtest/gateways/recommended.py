"""Tollbook as the manual recommends it: one URL for eight servers, a stored credential, the recommended
policies, two guardrails and the archive."""

import json
import secrets
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

from client import Client, open_session
from cluster import Cluster
from http_kit import Request, Response, serve
from machine import BenchmarkError, Machine, output_of
from nginx import INITIALIZE_RESULT
from tollbook_kit import secret_file
from traffic import tool_list
from workloads import USERS, Workload, compact

OTHER_SERVERS = [f"other{number}" for number in range(1, 8)]
TOOLS_OF_EACH = 40
GUARDRAILS = ("no-secrets", "user-rate-limit")
# Puts the uploads inside the measured time.
ARCHIVE_INTERVAL = "500ms"
CREDENTIAL = ("--header", "Authorization: Bearer {stored:api-key}")


def respond(request: Request) -> Response:
    """The path names the server."""
    message = json.loads(request.body)
    if "id" not in message:
        return Response(status=202)
    tools = {"tools": tool_list(request.path, TOOLS_OF_EACH)}
    result = tools if message["method"] == "tools/list" else INITIALIZE_RESULT
    return Response(compact({"jsonrpc": "2.0", "id": message["id"], "result": result}))


def with_raised_limits(value: Any) -> Any:
    """Each call is still counted."""
    if isinstance(value, dict):
        raised = {"max": 10**9} if {"max", "window"} <= set(value) else {}
        return {key: with_raised_limits(member) for key, member in value.items()} | raised
    return [with_raised_limits(element) for element in value] if isinstance(value, list) else value


def start_recommended(stack: ExitStack, machine: Machine, workload: Workload, executable: Path) -> Cluster:
    archive = machine.folder(stack)
    settings = {"TOLLBOOK_ARCHIVE_URL": archive.as_uri(), "TOLLBOOK_ARCHIVE_INTERVAL": ARCHIVE_INTERVAL}
    cluster = Cluster(stack, machine, workload, executable, lambda _: settings)
    node, others = cluster.nodes[0], serve(stack, respond, keep_alive=False)
    node.run(
        "credential", "set", "api-key", "--from", f"file:{secret_file(cluster.home / 'api-key', secrets.token_hex(20))}"
    )
    servers = {"shop": cluster.upstream.endpoint.url} | {name: f"{others}/{name}" for name in OTHER_SERVERS}
    for name, url in servers.items():
        node.run("server", "add", name, "--url", url, *CREDENTIAL)
        node.apply_policy(name, with_raised_limits(json.loads(node.run("policy", "recommend", name))))
    for name in GUARDRAILS:
        node.apply_policy(name, with_raised_limits(json.loads(output_of([executable, "policy", "library", name]))))
        node.run("guardrail", "attach", name, "--all")
    endpoint = replace(cluster.endpoint, path="/mcp/", tool=f"shop_{workload.tool}", has_records=True)
    sessions = {}
    for user in range(USERS):
        flags = [f"--user=user{user}@example.com", *(f"--server={name}={name}" for name in servers)]
        token = node.json("grant", "create", f"user{user}", *flags)["token"]
        client = Client(machine, replace(endpoint, token=token))
        sessions[open_session(client)] = token
        client.connection.close()
    cluster.endpoint = replace(endpoint, sessions=sessions)
    if not any(archive.glob("records/**/*.zst")):
        raise BenchmarkError("the node has archived no record")
    return cluster
