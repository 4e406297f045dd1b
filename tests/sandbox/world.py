"""The test's own network namespace, its nodes, and a small MCP client."""

import http.client
import json
import socket
import ssl
import sys
import threading
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "kit"))
from tollbook_kit import Failure, Node, run, wait_until

__all__ = ["Failure", "Node", "run", "wait_until"]

STRICT = '[stdio]\nmode = "confined"\nstrict = true'
# A node does not run as root, and creates its namespaces without privileges.
UNPRIVILEGED = ["unshare", "--map-user=1000", "--map-group=1000"]


def create_network(work: Path, hosts: Mapping[str, str], name_server: str) -> None:
    """Gives each host its address on the loopback interface. Refuses to touch a real network."""
    if any(link["operstate"] != "DOWN" for link in json.loads(run("ip", "--json", "link"))):
        raise Failure("this is not a new network namespace; start the test with tests/sandbox/run")
    run("ip", "link", "set", "lo", "up")
    for address in set(hosts.values()) - {"127.0.0.1"}:
        run("ip", "address", "add", address, "dev", "lo", *(["nodad"] if ":" in address else []))
    lines = [f"{address} {name}\n" for name, address in {"localhost": "127.0.0.1", **hosts}.items()]
    for name, text in {"hosts": "".join(lines), "resolv.conf": f"nameserver {name_server}\n"}.items():
        (work / name).write_text(text)
        run("mount", "--bind", work / name, f"/etc/{name}")


def create_certificate(folder: Path, names: list[str]) -> ssl.SSLContext:
    """Writes the self-signed `ca.pem` for these hosts, and returns a server's context."""
    folder.mkdir(exist_ok=True)
    key, certificate = folder / "key.pem", folder / "ca.pem"
    if not key.exists():
        alternatives = "subjectAltName=" + ",".join(f"DNS:{name}" for name in names)
        options = ["-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test", "-addext", alternatives]
        run("openssl", "req", *options, "-keyout", key, "-out", certificate)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return context


def serve(listener: socket.socket, handle: Callable[[socket.socket], object]) -> None:
    """Handles each connection in a thread, until the test ends."""

    def handle_and_close(connection: socket.socket) -> None:
        with connection, suppress(OSError):
            handle(connection)

    def accept() -> None:
        while True:
            threading.Thread(target=handle_and_close, args=[listener.accept()[0]], daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()


def start(node: Node, stack: ExitStack, wrapper: list[str]) -> Node:
    node.start(stack, wrapper).wait_for_output(Node.READY)
    node.apply_policy("all", {"version": "1", "default": "allow"})
    return node


def connections(node: Node) -> list[Any]:
    """The `connection` records of the audit log."""
    found = node.run("audit", "search", "--kind=connection", "--output=jsonl")
    return [json.loads(line) for line in found.splitlines()]


class Session:
    """A user's session with one server."""

    def __init__(self, node: Node, server: str, user: str) -> None:
        grant = node.create_grant(f"{user}-{server}", server, "all", "--user", user)
        self.url = urlsplit(grant["endpoint"])
        self.headers = {
            "Authorization": f"Bearer {grant['token']}",
            "Content-Type": "application/json",
            "Accept": "application/json, text/event-stream",
        }
        client = {"name": "test", "version": "1"}
        self.greeting = self.ask("initialize", protocolVersion="2025-06-18", capabilities={}, clientInfo=client)
        self.post({"method": "notifications/initialized"})

    def post(self, message: dict[str, Any]) -> str:
        with closing(http.client.HTTPConnection(self.url.netloc, timeout=300)) as connection:
            connection.request("POST", self.url.path, json.dumps({"jsonrpc": "2.0", **message}), self.headers)
            response = connection.getresponse()
            if session := response.getheader("Mcp-Session-Id"):
                self.headers["Mcp-Session-Id"] = session
            return response.read().decode()

    def ask(self, method: str, **params: object) -> Any:
        text = self.post({"id": 1, "method": method, "params": params})
        events = [line.removeprefix("data:") for line in text.split("\n") if line.startswith("data:")]
        response = json.loads(events[-1] if events else text)
        if "result" not in response:
            raise Failure(f"{method} failed: {text[:1000]}")
        return response["result"]

    def call(self, tool: str, arguments: Mapping[str, object]) -> str:
        result = self.ask("tools/call", name=tool, arguments=arguments)
        return "".join(part.get("text", "") for part in result["content"])
