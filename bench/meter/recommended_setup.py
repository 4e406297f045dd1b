"""The set-up that the manual recommends, with servers that respond as real ones do.

It has one URL for eight servers, a stored credential, the recommended policies, two guardrails and the archive.
Each user has a session. Results are records as text, in a server-sent event.
"""

import json
import re
import secrets
import urllib.request
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cache

from counting import CONNECTIONS, Node, output
from http_kit import Request, Response, serve
from tollbook_kit import secret_file
from traffic import records, tool_list

SERVERS = [f"shop{number}" for number in range(8)]
TOOLS_OF_EACH = 40
GUARDRAILS = ("no-secrets", "user-rate-limit")
REVISION = "2025-11-25"
ARCHIVE_SECONDS = 4
INITIALIZE_RESULT = {
    "protocolVersion": REVISION,
    "capabilities": {"tools": {}},
    "serverInfo": {"name": "shop", "version": "1"},
}
# The tool and the arguments of each kind of call. The server's result has `size` bytes.
CALLS = {
    "call as recommended": ("get_order", {"size": "1024"}),
    "with a result of 32 KB": ("get_order", {"size": "32768"}),
    "with arguments of 8 KB": ("create_note", {"size": "16", "text": json.loads(f'"{records(8192)}"')}),
}


@cache
def result_of_size(size: int) -> str:
    return f'{{"content":[{{"type":"text","text":"{records(size)}"}}],"isError":false}}'


def respond(request: Request) -> Response:
    """The path names the server."""
    message = json.loads(request.body or "{}")
    if "id" not in message:
        return Response(status=202 if message else 405)
    headers = {"Content-Type": "text/event-stream"}
    if message["method"] == "tools/call":
        outcome = f'"result":{result_of_size(int(message["params"]["arguments"]["size"]))}'
    elif message["method"] == "tools/list":
        own = [{"name": name, "inputSchema": {"type": "object"}} for name in ("get_order", "create_note")]
        others = tool_list(request.path, TOOLS_OF_EACH)[1:]
        outcome = f'"result":{json.dumps({"tools": own + others})}'
    elif message["method"] == "initialize":
        headers["Mcp-Session-Id"] = secrets.token_hex(16)
        outcome = f'"result":{json.dumps(INITIALIZE_RESULT)}'
    else:
        outcome = '"error":{"code":-32601,"message":"Method not found"}'
    event = f'event: message\ndata: {{"jsonrpc":"2.0","id":{json.dumps(message["id"])},{outcome}}}\n\n'
    return Response(event, headers=headers)


def apply_policy(node: Node, name: str, *source: str) -> None:
    """Limits are raised, and still counted."""
    policy = node.home / "policy.json"
    policy.write_text(re.sub(r'"max": *\d+', '"max": 1000000000', output(*node.tollbook, "policy", *source)))
    output(*node.tollbook, "policy", "apply", name, str(policy))


def open_session(port: int, token: str) -> dict[str, str]:
    """Returns the headers of the session's requests."""
    headers = {
        "Host": f"127.0.0.1:{port}",
        "Authorization": f"Bearer {token}",
        "Content-Type": "application/json",
        "Accept": "application/json, text/event-stream",
        "MCP-Protocol-Version": REVISION,
    }
    hello = {"protocolVersion": REVISION, "capabilities": {}, "clientInfo": {"name": "bench", "version": "1"}}
    messages: list[dict[str, object]] = [
        {"id": 0, "method": "initialize", "params": hello},
        {"method": "notifications/initialized"},
        {"id": 1, "method": "tools/list"},
    ]
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for message in messages:
        body = json.dumps({"jsonrpc": "2.0"} | message).encode()
        with opener.open(urllib.request.Request(f"http://127.0.0.1:{port}/mcp/", body, headers)) as response:
            response.read()
            headers.setdefault("Mcp-Session-Id", response.headers["Mcp-Session-Id"])
    return headers


@dataclass(frozen=True)
class Users:
    port: int
    sessions: list[dict[str, str]]

    def requests(self, kind: str) -> list[bytes]:
        """The same call from each user."""
        tool, arguments = CALLS[kind]
        params = {"name": f"{SERVERS[0]}_{tool}", "arguments": arguments}
        body = json.dumps({"jsonrpc": "2.0", "id": 2, "method": "tools/call", "params": params})
        first = ["POST /mcp/ HTTP/1.1", f"Content-Length: {len(body)}"]
        heads = [first + [f"{name}: {value}" for name, value in headers.items()] for headers in self.sessions]
        return ["\r\n".join([*head, "", body]).encode() for head in heads]


def set_up(stack: ExitStack, node: Node) -> Users:
    """The node must have been started with the archive."""
    url = serve(stack, respond)
    key = secret_file(node.home / "key", secrets.token_hex(20))
    output(*node.tollbook, "credential", "set", "key", "--from", f"file:{key}")
    for name in SERVERS:
        credential = ["--header", "Authorization: Bearer {stored:key}"]
        output(*node.tollbook, "server", "add", name, "--url", f"{url}/{name}", *credential)
        apply_policy(node, name, "recommend", name)
    for name in GUARDRAILS:
        apply_policy(node, name, "library", name)
        output(*node.tollbook, "guardrail", "attach", name, "--all")
    grants = []
    for number in range(CONNECTIONS):
        flags = [f"--user=user{number}@example.com", *(f"--server={name}={name}" for name in SERVERS)]
        grants.append(json.loads(output(*node.tollbook, "grant", "create", f"user{number}", *flags, "--output=json")))
    port = int(grants[0]["endpoint"].split("/")[2].split(":")[1])
    return Users(port, [open_session(port, grant["token"]) for grant in grants])
