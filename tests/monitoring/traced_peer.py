"""An MCP server or client on the official SDK, which sends its spans with the OpenTelemetry SDK.

Usage: traced_peer.py server PORT | traced_peer.py client URL TOKEN
"""

import asyncio
import sys

import httpx2
from mcp import Client
from mcp.client.streamable_http import streamable_http_client
from mcp.server import MCPServer
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor


def echo(card: str) -> str:
    return card


async def call(url: str, token: str) -> None:
    async with (
        httpx2.AsyncClient(headers={"Authorization": f"Bearer {token}"}) as http,
        Client(streamable_http_client(url, http_client=http)) as client,
    ):
        with trace.get_tracer("agent").start_as_current_span("agent turn"):
            result = await client.call_tool("echo", {"card": "ARGUMENT-CANARY"})
            assert not result.is_error, result


if __name__ == "__main__":
    provider = TracerProvider(resource=Resource({"service.name": sys.argv[1]}))
    provider.add_span_processor(SimpleSpanProcessor(OTLPSpanExporter()))
    trace.set_tracer_provider(provider)
    if sys.argv[1] == "server":
        server = MCPServer("shop")
        server.add_tool(echo)
        server.run("streamable-http", port=int(sys.argv[2]))
    else:
        asyncio.run(call(*sys.argv[2:]))
