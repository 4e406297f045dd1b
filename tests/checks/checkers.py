"""Real checkers decide calls on every path. While one is stopped, only the calls that need it are denied."""

import json
import sys
import urllib.error
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from typing import Any

from http_kit import Request, Response
from mcp_kit import Json, McpServer
from tollbook_kit import Failure, Node, Process, free_port

EXAMPLES = Path(__file__).resolve().parents[2] / "deploy/checks"
BLOCKED, CLEAN = "GB82 WEST 1234 5698 7654 32", "DE89 3704 0044 0532 0130 00"
# The last version of MCP that has batches.
VERSION = "2025-03-26"
CERBOS_RULE = {
    "actions": ["tools/call"],
    "effect": "EFFECT_ALLOW",
    "roles": ["*"],
    "condition": {"match": {"expr": "!R.attr.arguments.command.startsWith('GB82') && P.id == 'anna'"}},
}
# Servers get the tools and the argument that hooks have, so that one policy serves every path.
CHECKED, OTHER = "shell", "unknown"
HOOK_TOOLS = {CHECKED: "Bash", OTHER: "Other"}
HOOK_CALLS = count()


@dataclass
class Checker:
    name: str
    process: Process
    port: int
    path: str
    bad: str


class Upstream(McpServer):
    """An MCP server that returns each call's arguments, and keeps them in `calls`."""

    calls: list[Any] = []  # noqa: RUF012
    version = VERSION

    def respond(self, request: Request) -> Response:
        return replace(super().respond(request), headers={"Mcp-Session-Id": "session"})

    def call(self, name: str, arguments: Json) -> Json:
        self.calls.append(arguments)
        return {"content": [{"type": "text", "text": f"ran {arguments}"}]}


class Client:
    def __init__(self, url: str, token: str) -> None:
        self.url = url
        self.headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        self.headers["Accept"] = "application/json, text/event-stream"

    def post(self, message: object) -> str:
        request = urllib.request.Request(self.url, json.dumps(message).encode(), self.headers)
        try:
            with urllib.request.urlopen(request, timeout=60) as response:
                if session := response.headers["Mcp-Session-Id"]:
                    self.headers["Mcp-Session-Id"] = session
                return str(response.read().decode())
        except urllib.error.HTTPError as error:
            raise Failure(f"{self.url} responded with {error.code}: {error.read().decode()}") from None

    def initialize(self) -> "Client":
        params = {"protocolVersion": VERSION, "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
        self.post({"jsonrpc": "2.0", "id": 0, "method": "initialize", "params": params})
        self.headers["MCP-Protocol-Version"] = VERSION
        self.post({"jsonrpc": "2.0", "id": 0, "method": "tools/list"})
        return self


def call(tool: str, iban: str, number: int = 1) -> object:
    params = {"name": tool, "arguments": {"command": iban}}
    return {"jsonrpc": "2.0", "id": number, "method": "tools/call", "params": params}


def checkers(work: Path, cerbos: str) -> list[Checker]:
    ports = [free_port() for _ in range(3)]
    (work / "screening.rego").write_text((EXAMPLES / "screening.rego").read_text().replace(".iban", ".command"))
    files = [work / "screening.rego", EXAMPLES / "blocked.json"]
    opa = ["opa", "run", "--server", "--skip-version-check", f"--addr=127.0.0.1:{ports[0]}", *map(str, files)]
    (work / "policies").mkdir()
    policy = {"version": "default", "resource": "tool", "rules": [CERBOS_RULE]}
    (work / "policies/tool.json").write_text(json.dumps({"apiVersion": "api.cerbos.dev/v1", "resourcePolicy": policy}))
    settings = {
        "server": {"httpListenAddr": f"127.0.0.1:{ports[1]}", "grpcListenAddr": f"127.0.0.1:{free_port()}"},
        "storage": {"driver": "disk", "disk": {"directory": str(work / "policies")}},
        "telemetry": {"disabled": True},
    }
    (work / "cerbos.yaml").write_text(json.dumps(settings))
    adapter = ["python3", "-B", str(EXAMPLES / "presidio_adapter.py"), f"--port={ports[2]}", "--entities=US_SSN"]
    commands = {
        "opa": (opa, "/v0/data/screening/response", BLOCKED),
        "cerbos": ([cerbos, "server", f"--config={work}/cerbos.yaml"], "/access/v1/evaluation", BLOCKED),
        "presidio": (adapter, "/", "SSN 536-22-8147"),
    }
    return [
        Checker(name, Process(work / f"{name}.log", *command), port, path, bad)
        for port, (name, (command, path, bad)) in zip(ports, commands.items(), strict=True)
    ]


def paths(node: Node, name: str) -> dict[str, Callable[[str, str], bool]]:
    """For each way into the gateway, a function that makes a call and says whether it passed."""
    rules = {"deny_if": [{"refused_by": {"check": name, "send": ["args.command"]}}]}
    node.apply_policy(name, {"version": "1", "tools": {CHECKED: rules, OTHER: {}}})
    grant = node.create_grant(name, "bank", name, "--user=anna")
    parts = [f"--server=bank={name}", f"--server=spare={name}", "--user=anna"]
    merged_token = node.json("grant", "create", f"{name}-all", *parts)["token"]
    own = Client(node.json("server", "show", "bank")["endpoint"], grant["token"]).initialize()
    merged = Client(f"http://{node.data}/mcp/", merged_token).initialize()
    hook_token = node.create_grant(f"{name}-hook", "agents", name, "--user=anna")["token"]
    hook = Client(f"http://{node.data}/hooks/codex", hook_token)

    def is_forwarded(client: Client, message: object, iban: str) -> bool:
        Upstream.calls.clear()
        client.post(message)
        return {"command": iban} in Upstream.calls

    def is_released(tool: str, iban: str) -> bool:
        event = {"hook_event_name": "PreToolUse", "session_id": "s", "cwd": "/", "tool_name": HOOK_TOOLS[tool]}
        details = {"tool_input": {"command": iban}, "tool_use_id": f"c{next(HOOK_CALLS)}"}
        return hook.post(event | details).strip() == "{}"

    return {
        "endpoint": lambda tool, iban: is_forwarded(own, call(tool, iban), iban),
        "/mcp/": lambda tool, iban: is_forwarded(merged, call(f"bank_{tool}", iban), iban),
        "batch": lambda tool, iban: is_forwarded(own, [call(OTHER, ""), call(tool, iban, 2)], iban),
        "hook": is_released,
    }


def check_results(node: Node) -> None:
    results = [{"find": "check", "value": "presidio", "do": "withhold", "on_deny": "Personal data."}]
    node.apply_policy("reads", {"version": "1", "tools": {"read": {"results": results}}})
    token = node.create_grant("reads", "bank", "reads")["token"]
    client = Client(node.json("server", "show", "bank")["endpoint"], token).initialize()
    assert CLEAN in client.post(call("read", CLEAN))
    withheld = client.post(call("read", "line one\nSSN 536-22-8147"))
    assert "Personal data." in withheld and "536" not in withheld, withheld
    print("ok: presidio decides results")


def check_calls(node: Node, checker: Checker, stack: ExitStack) -> None:
    checker.process.start(stack).wait_for_port(checker.port)
    node.run("check", "add", checker.name, f"--url=http://127.0.0.1:{checker.port}{checker.path}")
    good, bad = (node.log.with_name(f"{word}.json") for word in ("good", "bad"))
    for file, iban in ((good, CLEAN), (bad, checker.bad)):
        file.write_text(json.dumps({"tool": CHECKED, "user": "anna", "arguments": {"command": iban}}))
    print(node.run("check", "test", checker.name, "--good", good, "--bad", bad), end="")
    ways = paths(node, checker.name)
    for path, passes in ways.items():
        assert passes(CHECKED, CLEAN), (checker.name, path)
        assert not passes(CHECKED, checker.bad), (checker.name, path)
    if checker.name == "presidio":
        check_results(node)
    checker.process.kill()
    for path, passes in ways.items():
        assert not passes(CHECKED, CLEAN), (checker.name, path)
        assert passes(OTHER, CLEAN), (checker.name, path)
    checker.process.start(stack).wait_for_port(checker.port)
    assert ways["endpoint"](CHECKED, CLEAN), checker.name
    print(f"ok: {checker.name} decides calls through {', '.join(ways)}, and its outage stops only those")


def main(binary: str, work: Path, cerbos: str) -> None:
    with ExitStack() as stack:
        upstream = Upstream(stack, [CHECKED, "read", OTHER])
        node = Node(binary, work / "node").serve(stack)
        for name in ("bank", "spare"):
            node.run("server", "add", name, f"--url={upstream.url}")
        node.run("server", "add", "agents", "--hooks")
        for checker in checkers(work, cerbos):
            check_calls(node, checker, stack)
        node.verify()


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), sys.argv[3])
