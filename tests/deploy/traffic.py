"""An upstream MCP server that counts its calls, and a client that calls it through the gateway."""

import http.client
import json
import ssl
import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import Any, Protocol
from urllib.parse import urlsplit

from mcp_kit import Json, McpServer

REVISION = "2026-07-28"
LIMIT = {"conditions": [{"path": "args.amount", "op": "lte", "value": 100}]}
POLICY = json.dumps({"version": "1", "default": "deny", "tools": {"create_refund": {"require": [LIMIT]}}})


class Cli(Protocol):
    """Runs `tollbook` next to a node, and returns its output."""

    def __call__(self, *arguments: str, stdin: str = "") -> str: ...


class Upstream(McpServer):
    """Has one tool, which takes as many seconds as the call asks for."""

    def __init__(self, host: str, tls: ssl.SSLContext | None = None) -> None:
        self.calls: list[str] = []
        # The server runs until the process exits.
        super().__init__(ExitStack(), ["create_refund"], host, tls)
        self.port = urlsplit(self.url).port

    def call(self, name: str, arguments: Json) -> Json:
        self.calls.append(arguments["id"])
        time.sleep(arguments["seconds"])
        return {"content": [{"type": "text", "text": "refunded"}]}


class NotForwardedError(Exception):
    """The gateway certainly did not run the call, so a client may repeat it."""


@dataclass
class Client:
    endpoint: str
    token: str
    ca_file: str | None = None

    def post(self, method: str, params: dict[str, Any], address: str | None = None) -> str:
        """Sends one request. `address` replaces DNS; the Host header and the TLS name stay the endpoint's."""
        url = urlsplit(self.endpoint)
        connection = http.client.HTTPConnection(address or url.netloc, timeout=30)
        try:
            connection.connect()
            if url.scheme == "https":
                context = ssl.create_default_context(cafile=self.ca_file)
                connection.sock = context.wrap_socket(connection.sock, server_hostname=url.hostname)
        except (ConnectionError, ssl.SSLEOFError) as error:
            raise NotForwardedError(error) from error
        headers = {
            "Host": url.netloc,
            "Authorization": f"Bearer {self.token}",
            "Content-Type": "application/json",
            "Accept": "application/json, text/event-stream",
            "MCP-Protocol-Version": REVISION,
            "Mcp-Method": method,
            "Mcp-Name": params["name"],
        }
        meta = {"io.modelcontextprotocol/protocolVersion": REVISION, "io.modelcontextprotocol/clientCapabilities": {}}
        body = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params | {"_meta": meta}}
        try:
            try:
                connection.request("POST", url.path, json.dumps(body).encode(), headers)
            except (ConnectionError, ssl.SSLEOFError) as error:
                raise NotForwardedError("the request could not be sent completely") from error
            response = connection.getresponse()
            text = response.read().decode()
        finally:
            connection.close()
        if response.status in (408, 503):
            raise NotForwardedError(text)
        return text

    def refund(self, amount: int, call: str = "", seconds: float = 0, address: str | None = None) -> str:
        arguments = {"amount": amount, "id": call or uuid.uuid4().hex, "seconds": seconds}
        return self.post("tools/call", {"name": "create_refund", "arguments": arguments}, address)

    def check_allowed_and_denied(self, address: str | None = None) -> None:
        allowed, denied = self.refund(50, address=address), self.refund(500, address=address)
        assert "refunded" in allowed, allowed
        assert "POLICY DENIED" in denied, denied


def connect(tollbook: Cli, *server: str, name: str = "shop", ca_file: str | None = None) -> Client:
    """Registers a server, a policy and a grant, as a new user does."""
    tollbook("policy", "apply", name, "/dev/stdin", stdin=POLICY)
    tollbook("server", "add", name, *server)
    token = tollbook("grant", "create", name, "--server", name, "--policy", name)
    endpoint = json.loads(tollbook("server", "show", name, "--output", "json"))["endpoint"]
    return Client(endpoint, token, ca_file)


@dataclass
class Load:
    """What the callers saw."""

    answered: list[str] = field(default_factory=list)
    lost: list[str] = field(default_factory=list)
    # When a listener closes, the kernel resets the connections that it has not yet accepted.
    reset: list[str] = field(default_factory=list)
    longest_retry: float = 0

    def check(self, upstream: Upstream) -> str:
        runs = Counter(upstream.calls)
        assert not self.lost, f"{len(self.lost)} calls were lost: {self.lost[:5]}"
        assert self.answered, "no call was made"
        assert all(runs[call] == 1 for call in self.answered), "a call did not run exactly once"
        assert not any(runs[call] for call in self.reset), "a call ran, but its result was lost"
        return (
            f"{len(self.answered)} calls, 0 lost, 0 run twice, {len(self.reset)} connections reset before "
            f"admission, longest pause {self.longest_retry:.1f} s"
        )


@contextmanager
def under_load(client: Client, address: Callable[[], str | None] = lambda: None) -> Iterator[Load]:
    """Keeps eight callers busy. Half of the callers make slow calls, so some are always in flight."""
    load, stop = Load(), threading.Event()

    def call_once(seconds: float) -> None:
        call, start = uuid.uuid4().hex, time.monotonic()
        while (waited := time.monotonic() - start) < 60:
            try:
                answer = client.refund(5, call, seconds, address())
            except NotForwardedError:
                time.sleep(0.05)
                continue
            except ConnectionResetError:
                load.reset.append(call)
                return
            except (OSError, http.client.HTTPException) as error:
                answer = repr(error)
            load.longest_retry = max(load.longest_retry, waited)
            if "refunded" in answer:
                load.answered.append(call)
            else:
                load.lost.append(answer)
            return
        load.lost.append("not admitted within 60 s")

    def caller(seconds: float) -> None:
        while not stop.is_set():
            call_once(seconds)

    with ThreadPoolExecutor(8) as pool:
        callers = [pool.submit(caller, seconds) for seconds in (0, 0, 0, 0, 0.3, 0.7, 1.3, 2)]
        try:
            time.sleep(1)
            yield load
            time.sleep(1)
        finally:
            stop.set()
        for each in callers:
            each.result()
