"""The mock MCP server with its ledger, and the calls that reach it through the nodes."""

import http.client
import itertools
import json
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass

from checks import Invariant, Journal
from mcp_kit import MODERN_VERSION, Json, McpServer
from members import HOST, Member

AMOUNT = 10
BUDGET = 200
QUOTA = {"counter": "budget", "window": "month", "scope": "grant", "max": BUDGET, "increment_from": "args.amount"}
# `balance` has no quota, so it shows whether calls go on. It needs a quorum like any other call.
POLICY = {"version": "1", "tools": {"pay": {"limits": [QUOTA]}, "balance": {}}}
RAN = "the bank ran this call"
CALL_SECONDS = 5
TRAFFIC_PAUSE_SECONDS = 0.1


@dataclass(frozen=True)
class User:
    name: str
    token: str


class Bank(McpServer):
    def __init__(self, stack: ExitStack) -> None:
        super().__init__(stack, ["pay", "balance"])
        self.invoice_numbers = itertools.count()
        # The user and the month of each payment. A budget begins again if the month ends during a run.
        self.ledger: list[tuple[str, int]] = []

    def call(self, name: str, arguments: Json) -> Json:
        if name == "pay":
            self.ledger.append((arguments["user"], time.gmtime().tm_mon))
        return {"content": [{"type": "text", "text": RAN}], "isError": False}

    def pay(self, node: Member, user: User) -> str | None:
        """Returns the invoice if the payment ran."""
        invoice = f"invoice-{next(self.invoice_numbers)}"
        response = send(node, user, "pay", {"invoice": invoice, "user": user.name, "amount": AMOUNT})
        return invoice if RAN in response else None

    def spend_budget(self, nodes: Sequence[Member], user: User) -> set[str]:
        """Tries to pay more than a whole budget, and returns the invoices that were paid."""
        attempts = itertools.islice(itertools.cycle(nodes), BUDGET // AMOUNT + 1)
        return {invoice for node in attempts if (invoice := self.pay(node, user))}

    def check(self, journal: Journal) -> None:
        for (user, _), payments in Counter(self.ledger.copy()).items():
            if payments * AMOUNT > BUDGET:
                detail = f"{user} paid {payments * AMOUNT} under a budget of {BUDGET}, and no lock was removed"
                journal.report(Invariant.QUOTA, detail)

    def accept_loss(self) -> None:
        """An administrator who removes the lock accepts that the lost payments no longer count."""
        self.ledger.clear()

    @contextmanager
    def traffic(self, nodes: Sequence[Member], user: User) -> Iterator[None]:
        """Calls the nodes in turn, so that faults meet calls and uploads, and a node is called as soon as it serves."""
        ended = threading.Event()

        def keep_calling() -> None:
            for node in itertools.cycle(list(nodes)):
                self.pay(node, user)
                ask_balance(node, user)
                if ended.wait(TRAFFIC_PAUSE_SECONDS):
                    return

        thread = threading.Thread(target=keep_calling)
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()


def ask_balance(node: Member, user: User) -> str:
    return send(node, user, "balance", {})


def send(node: Member, user: User, tool: str, arguments: Json) -> str:
    """Returns the response's body, or why there is none."""
    meta = {"io.modelcontextprotocol/protocolVersion": MODERN_VERSION, "io.modelcontextprotocol/clientCapabilities": {}}
    params = {"name": tool, "arguments": arguments, "_meta": meta}
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params})
    headers = {
        "Authorization": f"Bearer {user.token}",
        "Content-Type": "application/json",
        "Accept": "application/json, text/event-stream",
        "MCP-Protocol-Version": MODERN_VERSION,
        "Mcp-Method": "tools/call",
        "Mcp-Name": tool,
    }
    try:
        with closing(http.client.HTTPConnection(HOST, node.data_port, timeout=CALL_SECONDS)) as connection:
            connection.request("POST", "/mcp/bank/", body, headers)
            return connection.getresponse().read().decode()
    except (OSError, http.client.HTTPException) as error:
        return f"no response: {error}"
