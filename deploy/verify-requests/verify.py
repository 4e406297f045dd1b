"""Rejects every request that did not come through the Tollbook gateway. Needs `pyjwt[crypto]`."""

import asyncio
import hashlib
import logging
import time
from collections import OrderedDict
from typing import Any

import jwt
from starlette.requests import Request
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

CLOCK_TOLERANCE_SECONDS = 5


class RequireGateway:
    """ASGI middleware. Handlers find the assertion's claims in `request.state.caller`.

    `issuer` and `jwks` are as `tollbook signing-key list` prints them. `audience` is this server's
    URL as the gateway has it, without a query.
    """

    def __init__(self, app: ASGIApp, *, issuer: str, jwks: str, audience: str) -> None:
        self.app, self.issuer, self.audience = app, issuer, audience
        self.keys = jwt.PyJWKClient(jwks)
        # With several instances of the server, keep these IDs in a shared store.
        self.seen: OrderedDict[str, int] = OrderedDict()
        self.started = int(time.time())

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan":
            await self.app(scope, receive, send)
            return
        request = Request(scope, receive)
        try:
            request.state.caller = await self.verify(request)
        except jwt.PyJWTError as error:
            logging.warning("rejected: %s", error)
            await PlainTextResponse(f"rejected: {error}", 401)(scope, receive, send)
            return
        unread: list[Message] = [{"type": "http.request", "body": await request.body()}]

        async def receive_again() -> Message:
            return unread.pop() if unread else await receive()

        await self.app(scope, receive_again, send)

    async def verify(self, request: Request) -> dict[str, Any]:
        token = request.headers.get("tollbook-assertion")
        if not token:
            raise jwt.InvalidTokenError("the header Tollbook-Assertion is missing")
        claims: dict[str, Any] = jwt.decode(
            token,
            await asyncio.to_thread(self.keys.get_signing_key_from_jwt, token),
            algorithms=["ES256"],
            issuer=self.issuer,
            audience=self.audience,
            leeway=CLOCK_TOLERANCE_SECONDS,
            options={"require": ["exp", "iat", "jti"]},
        )
        digest = hashlib.sha256(await request.body()).hexdigest()
        if (claims.get("body_sha256"), claims.get("htm")) != (digest, request.method):
            raise jwt.InvalidTokenError("the request was changed after it was signed")
        now, until = time.time(), claims["exp"] + CLOCK_TOLERANCE_SECONDS
        while self.seen and next(iter(self.seen.values())) <= now:
            self.seen.popitem(last=False)
        # A slow body must not outlast the memory of its first copy.
        if until <= now:
            raise jwt.InvalidTokenError("the assertion has expired")
        # What was signed before this process started may have been used before.
        if claims["jti"] in self.seen or claims["iat"] < self.started:
            raise jwt.InvalidTokenError("the assertion was replayed")
        self.seen[claims["jti"]] = until
        return claims
