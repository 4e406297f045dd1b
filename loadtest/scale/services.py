"""Everything that the nodes connect to: the identity provider, the MCP servers, and the issuer of users' accounts."""

import asyncio
import base64
import hashlib
import json
import time
from collections.abc import Callable
from contextlib import ExitStack

from mcp_kit import Json, McpTools
from wire import Incoming, Message, parameter, response

MCP_VERSION = "2025-11-25"
CLIENT_ID = "tollbook"
RESULT_TEXT = "done"
ACCESS_TOKEN = "a" * 1200
REFRESH_TOKEN_BYTES = 200
TOKEN_SECONDS = 86_400
# Ed25519's base point B, whose y is 4/5, and its order L (RFC 8032, section 5.1).
FIELD_PRIME = 2**255 - 19
BASE_POINT = (4 * pow(5, -1, FIELD_PRIME) % FIELD_PRIME).to_bytes(32, "little")
GROUP_ORDER = 0x1000000000000000000000000000000014DEF9DEA2F79CD65812631A5CF5D3ED


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


JWT_HEADER = base64url(b'{"alg":"EdDSA"}')


def sign(claims: Json) -> str:
    """A verifier checks S·B = R + k·A. With B as both R and the public key A, anyone can sign: S = 1 + k."""
    signed = f"{JWT_HEADER}.{base64url(json.dumps(claims).encode())}"
    challenge = hashlib.sha512(BASE_POINT + BASE_POINT + signed.encode()).digest()
    scalar = (int.from_bytes(challenge, "little") + 1) % GROUP_ORDER
    return f"{signed}.{base64url(BASE_POINT + scalar.to_bytes(32, 'little'))}"


def public_keys() -> Json:
    return {"keys": [{"crv": "Ed25519", "kty": "OKP", "x": base64url(BASE_POINT)}]}


class Services(McpTools):
    """One listener without state. An authorization code is `USER.NONCE`, so no browser has to visit an issuer.

    Servers are below `/open/` and, if they need an account, below `/protected/`.
    """

    version = MCP_VERSION

    def __init__(self, claims_of: Callable[[int], Json]) -> None:
        super().__init__(["look_up", "transfer", *(f"report_{number}" for number in range(18))])
        self.claims_of = claims_of

    async def start(self, stack: ExitStack) -> None:
        loop = asyncio.get_running_loop()
        listener = await loop.create_server(lambda: Incoming(self.respond), "127.0.0.1", 0, backlog=4096)
        stack.callback(listener.close)
        self.url = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"

    def definition(self, name: str) -> Json:
        return super().definition(name) | {"description": "Works on the records of one customer. " * 10}

    def call(self, name: str, arguments: Json) -> Json:
        return {"content": [{"type": "text", "text": RESULT_TEXT}]}

    def respond(self, request: Message) -> str:
        method, path, _ = request.head.split(" ", 2)
        document: Json
        match path.split("/")[1:]:
            case [issuer, "token"]:
                return response(self.tokens(issuer, request.body.decode()))
            case ["protected", _] if ACCESS_TOKEN not in request.head:
                metadata = f"{self.url}/.well-known/oauth-protected-resource{path}"
                return response(status=401, headers=f'www-authenticate: Bearer resource_metadata="{metadata}"\r\n')
            case ["open" | "protected", _]:
                if method != "POST":
                    return response(status=405)
                if "id" not in (message := request.json()):
                    return response(status=202)
                document = self.dispatch(message)
            case [".well-known", "oauth-protected-resource", kind, name]:
                document = {"resource": f"{self.url}/{kind}/{name}", "authorization_servers": [f"{self.url}/accounts"]}
            case [".well-known", _, issuer] | [issuer, ".well-known", _]:
                document = self.metadata(f"{self.url}/{issuer}")
            case [_, "jwks"]:
                document = public_keys()
            case _:
                return response(status=404)
        return response(json.dumps(document))

    def metadata(self, issuer: str) -> Json:
        endpoints = {f"{name}_endpoint": f"{issuer}/{name}" for name in ("authorization", "token")}
        return {
            "issuer": issuer,
            "jwks_uri": f"{issuer}/jwks",
            "code_challenge_methods_supported": ["S256"],
            **endpoints,
        }

    def tokens(self, issuer: str, form: str) -> str:
        code = parameter(form, "code")
        user, _, nonce = (code or parameter(form, "refresh_token")).partition(".")
        fields = f'"token_type":"Bearer","expires_in":{TOKEN_SECONDS},"access_token":"{user}.{ACCESS_TOKEN}"'
        fields += f',"refresh_token":"{user}.{"r" * REFRESH_TOKEN_BYTES}"'
        if issuer == "provider":
            now = int(time.time())
            claims = self.claims_of(int(user))
            claims.update(iss=f"{self.url}/provider", aud=CLIENT_ID, iat=now, exp=now + TOKEN_SECONDS)
            if code:
                claims["nonce"] = nonce
            fields += f',"id_token":"{sign(claims)}"'
        return f"{{{fields}}}"
