"""A mock MCP server over HTTP, in the test's own process."""

import json
from collections.abc import Iterable
from contextlib import ExitStack
from ssl import SSLContext
from typing import Any

from http_kit import Request, Response, serve

Json = dict[str, Any]
MODERN_VERSION = "2026-07-28"


class McpTools:
    """Speaks one `version` of MCP, without sessions or a transport. Its tools do nothing.

    A subclass overrides `definition` and `call` for its tools.
    """

    version = MODERN_VERSION

    def __init__(self, tools: Iterable[str]) -> None:
        self.tools = list(tools)
        self.capabilities: Json = {"tools": {}}

    def definition(self, name: str) -> Json:
        return {"name": name, "inputSchema": {"type": "object"}}

    def call(self, name: str, arguments: Json) -> Json:
        return {"content": [], "isError": False}

    def dispatch(self, message: Json) -> Json:
        envelope = {"jsonrpc": "2.0", "id": message["id"]}
        is_modern = self.version == MODERN_VERSION
        result: Json = {"resultType": "complete"} if is_modern else {}
        match message["method"]:
            case "server/discover" if is_modern:
                result |= {"supportedVersions": [self.version], "capabilities": self.capabilities}
            case "initialize" if not is_modern:
                server = {"name": "mock", "version": "1"}
                result |= {"protocolVersion": self.version, "capabilities": self.capabilities, "serverInfo": server}
            case "ping":
                pass
            case "tools/list":
                result |= {"tools": [self.definition(name) for name in self.tools]}
            case "tools/call":
                result |= self.call(message["params"]["name"], message["params"].get("arguments", {}))
            case _:
                return envelope | {"error": {"code": -32601, "message": "Method not found"}}
        return envelope | {"result": result}


class McpServer(McpTools):
    """Serves the tools at `url`. A subclass overrides `respond` to see or change the HTTP messages."""

    def __init__(
        self, stack: ExitStack, tools: Iterable[str], host: str = "127.0.0.1", tls: SSLContext | None = None
    ) -> None:
        super().__init__(tools)
        self.url = serve(stack, self.respond, host=host, tls=tls) + "/mcp"

    def respond(self, request: Request) -> Response:
        if request.method != "POST":
            return Response(status=405 if request.path == "/mcp" else 404)
        message = json.loads(request.body)
        if isinstance(message, list):
            return Response([self.dispatch(each) for each in message if "id" in each])
        return Response(self.dispatch(message)) if "id" in message else Response(status=202)
