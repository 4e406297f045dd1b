"""The official SDK's stdio server asks for a confirmation, on three nodes behind the example's HAProxy.

Usage: confirmations.py BINARY FOLDER, or `serve` to be that server.
"""

import asyncio
import re
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import httpx2
from mcp import Client
from mcp.client.streamable_http import streamable_http_client
from mcp.server.mcpserver import Elicit, MCPServer, Resolve
from mcp_types import ElicitResult
from pydantic import BaseModel

if TYPE_CHECKING:
    from tollbook_kit import Node

CALLS = 100
EXAMPLE = Path(__file__).resolve().parents[2] / "deploy/production/haproxy.cfg"
POLICY = {"version": "1", "default": "allow", "methods": {"allow": ["elicitation/create"]}}


class Confirmation(BaseModel):  # type: ignore[misc]
    confirmed: bool


def confirm(amount: int) -> Elicit[Confirmation]:
    return Elicit(f"Pay {amount}?", Confirmation)


def pay(amount: int, answer: Annotated[Confirmation, Resolve(confirm)]) -> str:
    return f"paid {amount}" if answer.confirmed else "declined"


def balancer_settings(nodes: list["Node"], port: int) -> str:
    """The example's balancing, with this test's addresses and without TLS."""
    defaults = re.findall(r"(?ms)^defaults\n.*?(?=^\S)", EXAMPLE.read_text())[0]
    defaults = re.sub(r"(?m)^.*verify required.*\n", "", defaults)
    servers = "".join(f"    server {node.name} {node.data}\n" for node in nodes)
    return f"{defaults}listen data\n    bind 127.0.0.1:{port}\n    http-reuse always\n{servers}"


async def confirmed_calls(url: str, token: str, tool: str) -> int:
    async def agree(*_: object) -> ElicitResult:
        return ElicitResult(action="accept", content={"confirmed": True})

    async with (
        httpx2.AsyncClient(headers={"Authorization": f"Bearer {token}"}, timeout=120) as http,
        Client(streamable_http_client(url, http_client=http), elicitation_callback=agree) as client,
    ):
        print(f"{url} speaks {client.protocol_version}")
        results = [await client.call_tool(tool, {"amount": amount}) for amount in range(CALLS)]
    return sum(f"'paid {amount}'" in str(result.content) for amount, result in enumerate(results))


def main(binary: str, work: Path) -> None:
    # The server runs in the sandbox, which does not have the kit.
    from tollbook_kit import Failure, Process, free_port, start_cluster

    work.mkdir()
    with ExitStack() as stack:
        nodes = start_cluster(stack, binary, work, settings=lambda _: '[stdio]\nmode = "confined"')
        first = nodes[0]
        first.apply_policy("all", POLICY)
        first.run("server", "add", "bank", "--stdio", "--", sys.executable, Path(__file__).resolve(), "serve")
        token = first.create_grant("ann", "bank", "all", "--user=ann")["token"]
        port = free_port()
        settings = work / "haproxy.cfg"
        settings.write_text(balancer_settings(nodes, port))
        Process(work / "haproxy.log", "haproxy", "-db", "-f", settings).start(stack).wait_for_port(port)
        for path, tool in {"/mcp/bank/": "pay", "/mcp/": "bank_pay"}.items():
            paid = asyncio.run(confirmed_calls(f"http://127.0.0.1:{port}{path}", token, tool))
            if paid != CALLS:
                raise Failure(f"only {paid} of {CALLS} confirmed calls succeeded at {path}")
            print(f"{paid} confirmed calls succeeded at {path}")
        first.verify()


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        server = MCPServer("bank")
        server.tool()(pay)
        server.run()
    else:
        main(sys.argv[1], Path(sys.argv[2]))
