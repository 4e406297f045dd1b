"""The client of PyPI's `mcp`, given an address and no token. It signs in, calls, prints the text.

python signing_client.py URL CALLBACK
"""

import asyncio
import os
import ssl
import subprocess
import sys
from urllib.parse import parse_qsl, urlsplit

import httpx2
from mcp import Client
from mcp.client.auth import OAuthClientProvider
from mcp.client.streamable_http import streamable_http_client
from mcp.shared.auth import (
    AuthorizationCodeResult,
    OAuthClientInformationFull,
    OAuthClientMetadata,
    OAuthToken,
)


class Application:
    """What the SDK leaves to its user: a place for tokens, and a browser."""

    tokens: OAuthToken | None = None
    client: OAuthClientInformationFull | None = None
    ended_at = ""

    async def get_tokens(self) -> OAuthToken | None:
        return self.tokens

    async def set_tokens(self, tokens: OAuthToken) -> None:
        self.tokens = tokens

    async def get_client_info(self) -> OAuthClientInformationFull | None:
        return self.client

    async def set_client_info(self, client_info: OAuthClientInformationFull) -> None:
        self.client = client_info

    async def open(self, address: str) -> None:
        said = await asyncio.to_thread(subprocess.check_output, [os.environ["BROWSER"], address])
        self.ended_at = said.decode().strip()

    async def answer(self) -> AuthorizationCodeResult:
        return AuthorizationCodeResult(**dict(parse_qsl(urlsplit(self.ended_at).query)))


async def main(url: str, callback: str) -> None:
    own = Application()
    about = {"client_name": "Python SDK", "redirect_uris": [callback]}
    metadata = OAuthClientMetadata.model_validate(about)
    auth = OAuthClientProvider(url, metadata, own, own.open, own.answer)
    async with (
        httpx2.AsyncClient(auth=auth, timeout=60, verify=ssl.create_default_context()) as http,
        Client(streamable_http_client(url, http_client=http)) as client,
    ):
        for tool in (await client.list_tools()).tools:
            if tool.name.endswith("test_simple_text"):
                result = await client.call_tool(tool.name, {})
                print(f"{tool.name}: {result.content[0].model_dump()['text']}")


asyncio.run(main(*sys.argv[1:]))
