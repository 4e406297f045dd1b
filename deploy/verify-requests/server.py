"""An MCP server on the official Python SDK that accepts only the gateway's requests.

pip install mcp 'pyjwt[crypto]'
python server.py PORT URL ISSUER JWKS_URL
"""

import sys

import uvicorn
from mcp.server.mcpserver import Context, MCPServer

from verify import RequireGateway


def whoami(context: Context) -> str:
    """Name the user who called."""
    return str(context.request_context.request.state.caller.get("user"))


port, audience, issuer, jwks = sys.argv[1:]
server = MCPServer("example")
server.add_tool(whoami)
app = RequireGateway(server.streamable_http_app(), issuer=issuer, jwks=jwks, audience=audience)
uvicorn.run(app, host="127.0.0.1", port=int(port), log_level="warning")
