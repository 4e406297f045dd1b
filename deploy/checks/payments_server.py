"""A stdio MCP server for the payments tutorial. It accepts every call, and moves no money."""

import json
import sys
from typing import Any

TOOLS = {"pay": ["vendor", "iban", "amount", "reference"], "change_account": ["vendor", "iban"]}


def definition(name: str) -> dict[str, Any]:
    properties = {argument: {"type": "string"} for argument in TOOLS[name]}
    return {"name": name, "inputSchema": {"type": "object", "properties": properties}}


def respond(method: str, params: dict[str, Any]) -> dict[str, Any]:
    if method == "initialize":
        server = {"name": "payments", "version": "1"}
        return {"result": {"protocolVersion": "2025-11-25", "capabilities": {"tools": {}}, "serverInfo": server}}
    if method == "tools/list":
        return {"result": {"tools": [definition(name) for name in TOOLS]}}
    if method == "tools/call":
        return {"result": {"content": [{"type": "text", "text": f"done: {json.dumps(params.get('arguments'))}"}]}}
    return {"error": {"code": -32601, "message": "Method not found"}}


for request in map(json.loads, sys.stdin):
    if "id" in request and "method" in request:
        response = respond(request["method"], request.get("params", {}))
        print(json.dumps({"jsonrpc": "2.0", "id": request["id"], **response}), flush=True)
