"""The HTTP servers behind the gateway, and what they and the stdio server `desk` have received."""

import os
import ssl
import time
from collections import Counter
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from machines import SERVICES_ADDRESS
from mcp_kit import Json, McpServer
from tollbook_kit import Process

NPM_PACKAGES = Path(os.environ["NPM_PACKAGES"])
DATABASE_SCRIPT = NPM_PACKAGES / "database.mjs"
DATABASE_PORT = 8443
# `database.mjs` reads this file.
DATABASE_STATUS = Path("database.status")
REPORT_SECONDS = 1
EXPORT_BYTES = 12_000_000


@dataclass
class Arrival:
    call_id: str
    time: float


class Mock(McpServer):
    """The fast server. Its results repeat the arguments, so that a caller recognises its own."""

    version = "2025-11-25"

    def __init__(self, stack: ExitStack, tools: list[str], tls: ssl.SSLContext | None = None) -> None:
        self.arrivals: list[Arrival] = []
        super().__init__(stack, tools, SERVICES_ADDRESS, tls)

    def definition(self, name: str) -> Json:
        if name == "create_refund":
            properties = {"charge_id": {"type": "string"}, "amount": {"type": "number"}}
            return {"name": name, "inputSchema": {"type": "object", "properties": properties}}
        schema = {"type": "object", "properties": {"id": {"type": "string"}}}
        return {"name": name, "inputSchema": schema, "annotations": {"readOnlyHint": True, "openWorldHint": False}}

    def dispatch(self, message: Json) -> Json:
        if message["method"] == "tools/call":
            self.arrivals.append(Arrival(message["params"]["_meta"]["callId"], time.time()))
        return super().dispatch(message)

    def call(self, name: str, arguments: Json) -> Json:
        text = " ".join(map(str, arguments.values()))
        if name == "get_report":
            time.sleep(REPORT_SECONDS)
        if name == "get_export":
            text = text.ljust(EXPORT_BYTES, ".")
        return {"content": [{"type": "text", "text": text}]}


class Servers:
    def __init__(self, stack: ExitStack) -> None:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain("services.crt", "services.key")
        self.shop = Mock(stack, ["get_order", "get_report", "get_export"], tls)
        self.shop_url = f"https://shop.example.com:{urlsplit(self.shop.url).port}/mcp"
        # The tutorial's services put TLS and a check of the credential in front of this one.
        self.payments = Mock(stack, ["create_refund"])

        self.journal = Path("journal/calls").absolute()
        self.journal.parent.mkdir()
        self.journal.touch()
        self.database = Process(Path("database.log"), "node", DATABASE_SCRIPT, self.journal, str(DATABASE_PORT))
        self.start_database()

    def start_database(self) -> None:
        self.database.start().wait_for_output("listening")

    def received(self) -> Counter[str]:
        """How often each call has arrived."""
        arrivals = self.shop.arrivals + self.payments.arrivals
        return Counter(arrival.call_id for arrival in arrivals) + Counter(self.journal.read_text().split())
