"""A minimal MCP server for gunicorn and uvicorn. It prints the invoice of each call."""

import json
from collections.abc import Awaitable, Callable
from typing import Any

Event = dict[str, Any]
RESULTS = {
    "initialize": {"protocolVersion": "2025-11-25", "capabilities": {"tools": {}}},
    "tools/list": {"tools": [{"name": "pay", "inputSchema": {"type": "object"}}]},
    "tools/call": {"content": [{"type": "text", "text": "paid"}]},
}


async def app(scope: Event, receive: Callable[[], Awaitable[Event]], send: Callable[[Event], Awaitable[None]]) -> None:
    if scope["type"] != "http":
        return
    parts = [await receive()]
    while parts[-1].get("more_body"):
        parts.append(await receive())
    request = json.loads(b"".join(part.get("body", b"") for part in parts) or "{}")
    if request.get("method") == "tools/call":
        print(f"paid {request['params']['arguments']['invoice']}", flush=True)
    body = ""
    if "id" in request:
        body = json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": RESULTS.get(request["method"], {})})
    headers = [(b"content-type", b"application/json")]
    await send({"type": "http.response.start", "status": 200 if body else 202, "headers": headers})
    await send({"type": "http.response.body", "body": body.encode()})
