"""Processes, a cluster of real nodes, and a small MCP server behind it."""

import http.client
import json
import os
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from ssl import SSLContext
from typing import Any, TypeVar

T = TypeVar("T")
REPOSITORY = Path(__file__).resolve().parents[2]
# Takes a request's path, headers and body, and returns a status and a body.
Handler = Callable[[str, Message, bytes], tuple[int, bytes]]
ASK = {"deny_if": [{"conditions": [{"path": "args", "op": "exists"}], "ask": "1h"}]}
POLICY = {"version": "1", "default": "deny", "tools": {"echo": {}, "refund": ASK}}


def run(*command: str | Path, code: int = 0) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == code, f"{command} exited with {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout


def wait_until(attempt: Callable[[], T | None], seconds: float = 60) -> T:
    deadline = time.monotonic() + seconds
    while not (result := attempt()):
        assert time.monotonic() < deadline, f"still not true after {seconds} s"
        time.sleep(0.1)
    return result


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def certificate(name: str, days: int) -> tuple[Path, Path]:
    """A self-signed certificate for 127.0.0.1, and its key."""
    files = Path(f"{name}.crt").absolute(), Path(f"{name}.key").absolute()
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost"
    extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"
    run(*request.split(), *extensions.split(), "-days", str(days), "-out", files[0], "-keyout", files[1])
    return files


class Process:
    """A program that can be killed and started again. Its output is in NAME.out."""

    def __init__(self, stack: ExitStack, name: str, *command: str | Path, env: Mapping[str, str] | None = None) -> None:
        self.command, self.output, self.env = command, Path(f"{name}.out"), {**os.environ, **(env or {})}
        self.start()
        stack.callback(self.kill)

    def start(self) -> None:
        with self.output.open("a") as output:
            self.child = subprocess.Popen(self.command, stdout=output, stderr=output, env=self.env)

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()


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
        self.data, self.admin = ([free_port() for _ in range(size)] for _ in range(2))
        self.dirs = [Path(f"n{number}/data").absolute() for number in range(size)]
        self.nodes: list[Process] = []
        peers = [f"127.0.0.1:{free_port()}" for _ in range(size)]
        for number, folder in enumerate(self.dirs):
            folder.parent.mkdir(exist_ok=True)
            flags = ["--dir", str(folder), "--peer", peers[number]]
            flags += ["--listen", f"127.0.0.1:{self.data[number]}", "--admin", f"127.0.0.1:{self.admin[number]}"]
            if number == 0:
                run("tollbook", "init", *flags)
            else:
                token = secret("join", self.run("cluster", "token"))
                run("tollbook", "join", peers[0], f"--name=n{number}", f"--token-file={token}", *flags)
            self.nodes.append(Process(stack, f"n{number}", "tollbook", "serve", "--dir", folder, env=env(number)))
            wait_until(lambda: "ready data=" in self.nodes[-1].output.read_text())
            if number:
                self.run("cluster", "promote", f"n{number}")
        self.run("server", "add", "shop", "--url", server)
        Path("policy.json").write_text(json.dumps(POLICY))
        self.run("policy", "apply", "shop", "policy.json")
        self.token = self.json("grant", "create", "bot", "--server=shop", "--policy=shop", "--owner=ann")["token"]

    def run(self, *words: str | Path, node: int = 0, code: int = 0) -> str:
        return run("tollbook", *words, "--dir", self.dirs[node], code=code)

    def json(self, *words: str | Path, node: int = 0) -> Any:
        return json.loads(self.run(*words, "--output=json", node=node))

    def store(self, name: str, value: str) -> str:
        """Stores a credential, and returns the flag that names it."""
        self.run("credential", "set", name, "--from", f"file:{secret(name, value)}")
        return f"--credential={name}"

    def connect(self, node: int = 0) -> http.client.HTTPConnection:
        return http.client.HTTPConnection("127.0.0.1", self.data[node], timeout=20)

    def send(self, connection: http.client.HTTPConnection, method: str, params: object, token: str = "") -> str:
        headers = {"Authorization": f"Bearer {token or self.token}", "Content-Type": "application/json"}
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        connection.request("POST", "/mcp/shop/", body.encode(), headers)
        return connection.getresponse().read().decode()

    def call(self, tool: str) -> str:
        return self.send(self.connect(), "tools/call", {"name": tool, "arguments": {"card": "ARGUMENT-CANARY"}})

    def is_exported(self, node: int = 0) -> bool:
        return not any(each["backlog"] for each in self.json("destination", "list", node=node))


def secret(name: str, value: str) -> Path:
    path = Path(f"{name}.secret").absolute()
    path.touch(0o600)
    path.write_text(value)
    return path
