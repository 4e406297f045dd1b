"""A real client (PyPI mcp 2.x), of 2026-07-28 or as one of before. Prints what it saw:

    python client.py URL TOKEN '[{"list":true},{"call":"echo","arguments":{...}}]' [modern|legacy|fastmcp|old]

`fill` beside `arguments` is how long one more of them is. `old` is the SDK before 2.0.
"""

import asyncio
import contextlib
import json
import sys


def plain(result):
    return json.loads(result.model_dump_json(by_alias=True, exclude_none=True))


def other(url, headers):
    """The client of fastmcp."""
    import fastmcp
    from fastmcp.client.transports import StreamableHttpTransport

    return fastmcp.Client(StreamableHttpTransport(url, headers=headers))


@contextlib.asynccontextmanager
async def opened(url, headers, kind):
    if kind == "old":
        from mcp import ClientSession
        from mcp.client.streamable_http import streamablehttp_client

        async with streamablehttp_client(url, headers=headers) as (read, write, _):
            async with ClientSession(read, write) as session:
                await session.initialize()
                yield session
        return
    if kind == "fastmcp":
        async with other(url, headers) as client:
            yield client
        return
    import httpx2
    from mcp import Client
    from mcp.client.streamable_http import streamable_http_client

    async with httpx2.AsyncClient(headers=headers, timeout=30) as http:
        way = streamable_http_client(url, http_client=http)
        async with Client(way, **({"mode": "legacy"} if kind == "legacy" else {})) as client:
            yield client


async def run(url, token, steps, kind="modern"):
    headers = {} if token == "-" else {"Authorization": f"Bearer {token}"}
    seen = []
    try:
        async with opened(url, headers, kind) as client:
            for step in steps:
                try:
                    if step.get("list"):
                        tools = await client.list_tools()
                        tools = getattr(tools, "tools", tools)
                        seen.append(sorted(tool.name for tool in tools))
                        continue
                    call = client.call_tool_mcp if kind == "fastmcp" else client.call_tool
                    fill = {"text": "A" * step["fill"]} if "fill" in step else {}
                    # An SDK that lost its session may wait for ever.
                    result = await asyncio.wait_for(call(step["call"], step["arguments"] | fill), 30)
                    seen.append(plain(result))
                except Exception as error:  # what a user of the SDK would see
                    code = getattr(getattr(error, "error", None), "code", None)
                    seen.append({"error": {"code": code, "message": str(error) or repr(error)}})
    except BaseException as error:
        seen.append({"failed": {"code": None, "message": repr(error)}})
    print(json.dumps(seen))


asyncio.run(run(sys.argv[1], sys.argv[2], json.loads(sys.argv[3]), *sys.argv[4:]))
