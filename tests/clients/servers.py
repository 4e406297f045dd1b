"""What runs in the test's own process: an MCP server, an identity provider and a TCP load balancer."""

import base64
import json
import socket
import subprocess
import threading
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.parse import parse_qsl, urlencode, urlsplit

from http_kit import Request, Response, serve
from mcp_kit import McpServer
from model import Json
from tollbook_kit import run

# Another name of 127.0.0.1 in the namespaces, because `client import` does not move servers on loopback.
REMOTE_HOST = "shop.example.com"
# Names that model APIs reject, that collide once they are repaired, or that differ only after the limit of length.
AWKWARD_NAMES = (
    *("orders.by.day", "orders/open", "größe", "get-order", "get_order"),
    *(f"summarize_all_unpaid_invoices_of_the_previous_quarter_by_{key}" for key in ("region", "seller")),
)


class Shop(McpServer):
    """An MCP server without sessions. A call waits `seconds`, returns `size` bytes, and adds the tool `add`.

    It can require a key, or the current token of an OAuth issuer.
    """

    version = "2025-06-18"

    def __init__(self, stack: ExitStack, key: str = "", issuer: "IdentityProvider | None" = None) -> None:
        self.key, self.issuer = key, issuer
        self.calls: list[str] = []
        super().__init__(stack, ["report", "refund", "pay", "send", "erase", "inbox", *AWKWARD_NAMES])
        self.capabilities = {"tools": {"listChanged": True}}

    def respond(self, request: Request) -> Response:
        if self.issuer and "oauth-protected-resource" in request.path:
            return Response({"resource": self.url, "authorization_servers": [self.issuer.url]})
        if request.method != "POST":
            return super().respond(request)
        if (self.issuer.access_token if self.issuer else self.key) not in request.headers.get("Authorization", ""):
            return Response("", 401, {"WWW-Authenticate": 'Bearer error="invalid_token"'})
        response = super().respond(request)
        params = json.loads(request.body).get("params") or {}
        if "add" not in params.get("arguments", {}):
            return response
        events = [{"jsonrpc": "2.0", "method": "notifications/tools/list_changed"}, response.body]
        stream = "".join(f"data: {json.dumps(event)}\n\n" for event in events)
        return Response(stream, headers={"Content-Type": "text/event-stream"})

    def definition(self, name: str) -> Json:
        properties = {number: {"type": "integer"} for number in ("amount", "seconds", "size")}
        schema = {"type": "object", "properties": properties | {"add": {"type": "string"}}}
        # With this hint, Codex calls a tool without asking, and the clients make several calls at once.
        hints: Json = {"annotations": {"readOnlyHint": True}}
        if name == "inbox":
            hints["outputSchema"] = {"type": "object", "required": ["mail"]}
        return {"name": name, "description": f"Runs <{name}>.", "inputSchema": schema, **hints}

    def call(self, name: str, arguments: Json) -> Json:
        self.calls.append(name)
        time.sleep(arguments.get("seconds", 0))
        text = f"<{name}> ran.\n" + "One line of twenty.\n" * (arguments.get("size", 0) // 20)
        result: Json = {"content": [{"type": "text", "text": text}]}
        if name == "inbox":
            result["structuredContent"] = {"mail": text}
        if "add" in arguments:
            self.tools.append(arguments["add"])
        return result


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class IdentityProvider:
    """An OpenID provider that registers any client, and signs `user` in without a question."""

    def __init__(self, stack: ExitStack, key: Path, user: str) -> None:
        self.key, self.user, self.access_token = key, user, "first-token"
        self.auth_time = 0
        run("openssl", "genrsa", "-out", key, "2048")
        self.modulus = bytes.fromhex(run("openssl", "rsa", "-in", key, "-noout", "-modulus").partition("=")[2])
        self.url = serve(stack, self.respond)

    def respond(self, request: Request) -> Response:
        url = urlsplit(request.path)
        fields = dict(parse_qsl(request.body.decode() or url.query))
        match url.path:
            case "/authorization_endpoint":
                # One authentication confirms only one call, so each has a time of its own.
                self.auth_time = max(int(time.time()), self.auth_time + 1)
                # The code carries the nonce.
                query = urlencode({"state": fields["state"], "code": fields.get("nonce", "-")})
                return Response("", 303, {"Location": f"{fields['redirect_uri']}?{query}"})
            case "/token_endpoint":
                tokens = {"id_token": self.id_token(fields.get("code")), "access_token": self.access_token}
                return Response(tokens | {"refresh_token": "-", "token_type": "Bearer", "expires_in": 3600})
            case "/registration_endpoint":
                return Response(json.loads(request.body) | {"client_id": "registered"}, 201)
            case "/jwks_uri":
                return Response({"keys": [{"kty": "RSA", "kid": "only", "n": base64url(self.modulus), "e": "AQAB"}]})
        names = ("authorization_endpoint", "token_endpoint", "registration_endpoint", "jwks_uri")
        metadata = {"response_types_supported": ["code"], "code_challenge_methods_supported": ["S256"]}
        return Response({"issuer": self.url, **metadata, **{name: f"{self.url}/{name}" for name in names}})

    def id_token(self, nonce: str | None) -> str:
        now = int(time.time())
        claims = {"iss": self.url, "aud": "gateway", "iat": now, "exp": now + 3600, "sub": "1", "email": self.user}
        claims |= {"email_verified": True, "auth_time": self.auth_time} | ({"nonce": nonce} if nonce else {})
        signed = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "only"}, claims))
        signature = subprocess.check_output(["openssl", "sha256", "-sign", self.key], input=signed.encode())
        return f"{signed}.{base64url(signature)}"


class Balancer:
    """Gives each TCP connection to the next port in turn. It knows nothing of sessions, and sends nothing twice."""

    def __init__(self, stack: ExitStack) -> None:
        self.listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        self.lock = threading.Lock()
        # The ports in the order of their turns, each with its connections.
        self.ports: dict[int, list[socket.socket]] = {}
        threading.Thread(target=self.accept, daemon=True).start()
        stack.callback(self.listener.shutdown, socket.SHUT_RDWR)

    def add(self, port: int) -> None:
        with self.lock:
            self.ports.setdefault(port, [])

    def remove(self, port: int) -> None:
        """Also ends the port's connections, as a balancer does for a node that fails its health check."""
        with self.lock:
            for connection in self.ports.pop(port):
                with suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)

    def accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self.relay, args=self.listener.accept()[:1], daemon=True).start()

    def relay(self, client: socket.socket) -> None:
        with client, socket.socket() as node, suppress(OSError):
            with self.lock:
                port = next(iter(self.ports))
                self.ports[port] = [*self.ports.pop(port), client, node]
                node.connect(("127.0.0.1", port))
            requests = threading.Thread(target=self.copy, args=(client, node), daemon=True)
            requests.start()
            self.copy(node, client)
            requests.join()

    @staticmethod
    def copy(source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
