"""A cluster of real nodes, and a small MCP server behind it."""

import http.client
import json
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from pathlib import Path

from http_kit import Request, Response
from mcp_kit import Json, McpServer
from tollbook_kit import run, secret_file, start_cluster

REPOSITORY = Path(__file__).resolve().parents[2]
ASK = {"deny_if": [{"conditions": [{"path": "args", "op": "exists"}], "ask": "1h"}]}
POLICY = {"version": "1", "default": "deny", "tools": {"echo": {}, "refund": ASK}}


def certificate(name: str, days: int) -> tuple[Path, Path]:
    """A self-signed certificate for 127.0.0.1, and its key."""
    files = Path(f"{name}.crt").absolute(), Path(f"{name}.key").absolute()
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost"
    extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"
    run(*request.split(), *extensions.split(), "-days", str(days), "-out", files[0], "-keyout", files[1])
    return files


class Upstream(McpServer):
    """An MCP server that responds to calls with `status`."""

    version = "2025-06-18"

    def __init__(self, stack: ExitStack) -> None:
        self.status, self.description = 200, "A tool."
        super().__init__(stack, ["echo", "refund", "other"])

    def definition(self, name: str) -> Json:
        return super().definition(name) | ({"description": self.description} if name == "other" else {})

    def respond(self, request: Request) -> Response:
        if b'"tools/call"' in request.body and self.status != 200:
            return Response(status=self.status)
        return super().respond(request)


class Cluster:
    """Nodes with the server `shop` and a grant for it. `env` gives each node's settings."""

    def __init__(self, stack: ExitStack, size: int, server: str, env: Callable[[int], Mapping[str, str]]) -> None:
        self.nodes = start_cluster(stack, "tollbook", Path(), size, env)
        # Commands go to the first node.
        self.run, self.json = self.nodes[0].run, self.nodes[0].json
        self.run("server", "add", "shop", "--url", server)
        self.nodes[0].apply_policy("shop", POLICY)
        self.token = self.nodes[0].create_grant("bot", "shop", "shop", "--user=ann")["token"]

    def store(self, name: str, value: str) -> str:
        """Stores a credential, and returns the flag that names it."""
        file = secret_file(Path(f"{name}.secret"), value)
        self.run("credential", "set", name, "--from", f"file:{file}")
        return f"--credential={name}"

    def connect(self, node: int = 0) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.nodes[node].data, timeout=20)

    def send(self, connection: http.client.HTTPConnection, method: str, params: object, token: str = "") -> str:
        headers = {"Authorization": f"Bearer {token or self.token}", "Content-Type": "application/json"}
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        connection.request("POST", "/mcp/shop/", body.encode(), headers)
        return connection.getresponse().read().decode()

    def call(self, tool: str) -> str:
        return self.send(self.connect(), "tools/call", {"name": tool, "arguments": {"card": "ARGUMENT-CANARY"}})

    def is_exported(self, node: int = 0) -> bool:
        return not any(each["backlog"] for each in self.nodes[node].json("destination", "list"))
