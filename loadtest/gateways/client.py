"""Single requests, and probes that repeat one request while load runs."""

import http.client
import ssl
import threading
import time
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass

from machine import BenchmarkError, Machine
from workloads import SESSION_REVISION, SUCCESS_MARK, Endpoint, compact

# Well within a grant's budget of rejected requests, and too rare to change a percentile.
PROBE_EVERY_SECONDS = 0.2
RESPONSE_SECONDS = 20


@dataclass(frozen=True)
class Response:
    # 0 if there was no response.
    status: int
    body: str
    seconds: float
    session: str | None = None
    retry_after: str | None = None

    @property
    def is_success(self) -> bool:
        return self.status == 200 and SUCCESS_MARK in self.body and not self.is_error

    @property
    def is_error(self) -> bool:
        return '"isError":true' in self.body or '"error":{' in self.body

    @property
    def is_denial(self) -> bool:
        return self.status == 200 and self.is_error and "[POLICY DENIED]" in self.body

    def __str__(self) -> str:
        return f"{f'HTTP {self.status}' if self.status else 'no response'}: {self.body[:300]}"


class Client:
    """One persistent connection."""

    def __init__(self, machine: Machine, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self.connection = http.client.HTTPConnection("127.0.0.1", endpoint.port, RESPONSE_SECONDS)
        if endpoint.tls:
            context = ssl.create_default_context(cafile=machine.certificate)
            self.connection = http.client.HTTPSConnection(
                "127.0.0.1", endpoint.port, timeout=RESPONSE_SECONDS, context=context
            )

    def send(self, headers: Mapping[str, str], body: str | None) -> Response:
        """POSTs the body, or GETs the endpoint if there is none."""
        start = time.monotonic()
        try:
            method, data = ("GET", None) if body is None else ("POST", body.encode())
            self.connection.request(method, self.endpoint.path, data, headers)
            response = self.connection.getresponse()
            text = response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            return Response(0, repr(error), time.monotonic() - start)
        if response.status >= 400 and not response.getheader("Retry-After"):
            # A gateway may close the connection if it rejects a request without reading its body.
            self.connection.close()
        session, retry_after = map(response.getheader, ("Mcp-Session-Id", "Retry-After"))
        return Response(response.status, text, time.monotonic() - start, session, retry_after)

    def call(self, denied: bool = False) -> Response:
        return self.send(self.endpoint.call_headers()[0], self.endpoint.call_body(denied=denied))


def open_session(client: Client) -> str:
    headers = client.endpoint.common_headers()
    params = {
        "protocolVersion": SESSION_REVISION,
        "capabilities": {},
        "clientInfo": {"name": "bench", "version": "1"},
    }
    request = {"jsonrpc": "2.0", "id": 0, "method": "initialize", "params": params}
    response = client.send(headers, compact(request))
    if not response.session:
        raise BenchmarkError(f"`initialize` opened no session: {response}")
    headers |= {"Mcp-Session-Id": response.session, "MCP-Protocol-Version": SESSION_REVISION}
    client.send(headers, compact({"jsonrpc": "2.0", "method": "notifications/initialized"}))
    return response.session


class Probe:
    """Repeats a request in a thread until `stack` closes. Without a body, the request is a GET."""

    def __init__(self, stack: ExitStack, client: Client, body: str | None) -> None:
        self.responses: list[Response] = []
        headers = client.endpoint.call_headers()[0] if body else {}
        stopped = threading.Event()

        def repeat() -> None:
            while not stopped.is_set():
                self.responses.append(client.send(headers, body))
                stopped.wait(PROBE_EVERY_SECONDS)
            client.connection.close()

        thread = threading.Thread(target=repeat)
        thread.start()
        stack.callback(thread.join)
        stack.callback(stopped.set)
