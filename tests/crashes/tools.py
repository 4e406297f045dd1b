"""Tool control on a node that is being killed: what it acknowledged, it must still know."""

import collections
import http.client
import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

ASKS = {"conditions": [{"path": "args.number", "op": "gt", "value": 0}], "ask": "1h"}
RULES = {"count": {"labels": ["public"], "schema": "match"}, "asks": {"deny_if": [ASKS]}}


class Tools:
    """`run` runs a command and `send` makes a call, both at the node."""

    def __init__(self, run: Callable[..., str], send: Callable[[str, int], str], home: Path):
        self.run, self.send, self.token = run, send, home / "bob.token"
        self.token.write_text(run("role", "add", "bob", "--role", "approver"))
        self.approved: list[int] = []

    def approve(self, number: int) -> None:
        """One call is approved and made, and another one only approved."""
        try:
            for one in number, number + 1:
                request = self.send("asks", one).partition("Request ")[2][:6]
                give = ["approval", "approve", request, "--token-file", self.token, "--output=json"]
                if self.run(*give, may_fail=True):
                    self.approved.append(one)
            self.send("asks", number)
        except (OSError, http.client.HTTPException):
            pass

    def look(self) -> None:
        """After the restart: makes each approved call, and asks for the sum and the tools."""
        while self.approved:
            self.send("asks", self.approved.pop())
        self.owner = json.loads(self.run("user", "show", "ann", "--output=json"))
        self.listed = json.loads(self.run("server", "tools", "witness", "--output=json"))
        self.requests = json.loads(self.run("approval", "list", "--output=json"))

    def violations(self, records: list[dict[str, Any]]) -> Iterator[str]:
        """A line for each way in which state and book differ."""
        allowed = [record for record in records if record.get("verdict") == "allow"]
        given = collections.Counter(one["request"] for one in records if one["k"] == "approval")
        used = [one.get("request") for one in allowed if one["tool"] == "asks"]
        unused = [one["id"] for one in self.requests if one["status"] == "approved"]
        if not used or given != collections.Counter(used + unused):
            yield f"approvals given: {sorted(given)}; used: {used}; unused: {unused}"
        unsent = sum(record.get("status") == "not_sent" for record in records)
        # A labelled call counts one byte when it is admitted, and its result's size when it ends.
        results = sum(size for record in records for _, size in record.get("seen", []))
        least, seen = len(allowed) - len(used) - unsent + results, self.owner["seen"]["public"]
        if not least <= seen <= least + unsent:
            yield f"the label counter is {seen}, but the records add up to {least}"
        if [tool["state"] for tool in self.listed["tools"]] != ["accepted"] * len(RULES):
            yield f"the tools are {self.listed}"
