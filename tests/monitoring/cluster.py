"""A cluster of real nodes, and a small MCP server behind it."""

import http.client
import json
import threading
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from ssl import SSLContext

from tollbook_kit import Node, run, secret_file

REPOSITORY = Path(__file__).resolve().parents[2]
# Takes a request's path, headers and body, and returns a status and a body.
Handler = Callable[[str, Message, bytes], tuple[int, bytes]]
ASK = {"deny_if": [{"conditions": [{"path": "args", "op": "exists"}], "ask": "1h"}]}
POLICY = {"version": "1", "default": "deny", "tools": {"echo": {}, "refund": ASK}}


def certificate(name: str, days: int) -> tuple[Path, Path]:
    """A self-signed certificate for 127.0.0.1, and its key."""
    files = Path(f"{name}.crt").absolute(), Path(f"{name}.key").absolute()
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost"
    extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"
    run(*request.split(), *extensions.split(), "-days", str(days), "-out", files[0], "-keyout", files[1])
    return files


def serve(stack: ExitStack, handler: Handler, port: int = 0, tls: SSLContext | None = None) -> str:
    """Starts an HTTP server in this process, and returns its URL."""

    class Requests(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        wbufsize = -1

        def do_POST(self) -> None:
            request = self.rfile.read(int(self.headers["Content-Length"]))
            if len(request) < int(self.headers["Content-Length"]):
                return
            status, body = handler(self.path, self.headers, request)
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    class Server(ThreadingHTTPServer):
        request_queue_size = 128

        def handle_error(self, *_: object) -> None:
            """Killed nodes break their connections."""

    server = Server(("127.0.0.1", port), Requests)
    if tls:
        server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.server_close)
    stack.callback(server.shutdown)
    return f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"


class Upstream:
    """An MCP server that responds to calls with `status`."""

    def __init__(self, stack: ExitStack) -> None:
        self.status, self.description = 200, "A tool."
        self.url = serve(stack, self.respond) + "/mcp"

    def respond(self, _path: str, _headers: Message, body: bytes) -> tuple[int, bytes]:
        request = json.loads(body)
        if "id" not in request:
            return 202, b""
        if request["method"] == "tools/call" and self.status != 200:
            return self.status, b""
        tools = [{"name": "echo"}, {"name": "refund"}, {"name": "other", "description": self.description}]
        result = {
            "initialize": {"protocolVersion": "2025-06-18", "capabilities": {"tools": {}}},
            "tools/list": {"tools": [{**tool, "inputSchema": {"type": "object"}} for tool in tools]},
        }.get(request["method"], {"content": []})
        return 200, json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": result}).encode()


class Cluster:
    """Nodes with the server `shop` and a grant for it. `env` gives each node's settings."""

    def __init__(self, stack: ExitStack, size: int, server: str, env: Callable[[int], Mapping[str, str]]) -> None:
        self.nodes: list[Node] = []
        for number in range(size):
            Path(f"n{number}").mkdir(exist_ok=True)
            first = self.nodes[0] if number else None
            node = Node("tollbook", Path(f"n{number}/data"), first, env(number), Path(f"n{number}.out"))
            self.nodes.append(node.serve(stack))
            if first:
                first.run("cluster", "promote", node.name)
        # Commands go to the first node.
        self.run, self.json = self.nodes[0].run, self.nodes[0].json
        self.run("server", "add", "shop", "--url", server)
        self.nodes[0].apply_policy("shop", POLICY)
        self.token = self.nodes[0].create_grant("bot", "shop", "shop", "--owner=ann")["token"]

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
