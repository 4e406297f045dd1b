"""An HTTP server in the test's own process, which passes each request to a function."""

import json
import threading
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ssl import SSLContext, SSLError


@dataclass
class Request:
    method: str
    path: str
    headers: Message
    body: bytes


@dataclass
class Response:
    """A body that is neither text nor bytes is sent as JSON."""

    body: object = b""
    status: int = 200
    headers: Mapping[str, str] = field(default_factory=dict)

    def encoded_body(self) -> bytes:
        if isinstance(self.body, bytes):
            return self.body
        return (self.body if isinstance(self.body, str) else json.dumps(self.body)).encode()


def serve(
    stack: ExitStack,
    handler: Callable[[Request], Response],
    port: int = 0,
    tls: SSLContext | None = None,
    host: str = "127.0.0.1",
    keep_alive: bool = True,
) -> str:
    """Returns the server's URL. Closing `stack` closes the listener, but not the open connections."""

    class Requests(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1" if keep_alive else "HTTP/1.0"
        disable_nagle_algorithm = True

        def handle(self) -> None:
            # Killed nodes break their connections.
            with suppress(ConnectionError, SSLError):
                super().handle()

        def respond(self) -> None:
            length = int(self.headers.get("Content-Length", 0))
            request = Request(self.command, self.path, self.headers, self.rfile.read(length))
            if len(request.body) < length:
                return
            response = handler(request)
            body = response.encoded_body()
            headers = {"Content-Type": "application/json", "Content-Length": str(len(body)), **response.headers}
            self.send_response(response.status)
            for header in headers.items():
                self.send_header(*header)
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_POST = do_DELETE = respond

        def log_message(self, *_: object) -> None:
            pass

    class Server(ThreadingHTTPServer):
        request_queue_size = 128

    server = stack.enter_context(Server((host, port), Requests))
    if tls:
        server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.shutdown)
    return f"{'https' if tls else 'http'}://{host}:{server.server_port}"
