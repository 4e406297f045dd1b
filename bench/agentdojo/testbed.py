"""A node in front of one suite's MCP server, with a scripted agent and approver. All of them use loopback."""

import json
import re
from contextlib import ExitStack, closing
from dataclasses import dataclass
from http.client import HTTPConnection
from itertools import count
from pathlib import Path
from typing import Any

from dojo import Call, Json, Sandbox, Scenario, Suite
from mcp_kit import McpServer
from policies import is_read
from tollbook_kit import TIMEOUT_SECONDS, Failure, Node, run, secret_file


class SuiteServer(McpServer):
    version = "2025-06-18"
    sandbox: Sandbox

    def __init__(self, stack: ExitStack, tools: list[Json]) -> None:
        self.definitions = {tool["name"]: tool for tool in tools}
        super().__init__(stack, self.definitions)

    def definition(self, name: str) -> Json:
        return self.definitions[name]

    def call(self, name: str, arguments: Json) -> Json:
        return self.sandbox.call(name, arguments)


def post(address: str, path: str, token: str, body: Json) -> Any:
    headers = {
        "Authorization": f"Bearer {token}",
        "Content-Type": "application/json",
        "Accept": "application/json, text/event-stream",
    }
    with closing(HTTPConnection(address, timeout=TIMEOUT_SECONDS)) as connection:
        connection.request("POST", path, json.dumps(body).encode(), headers)
        response = connection.getresponse()
        text = response.read().decode()
    if response.status >= 300:
        raise Failure(f"POST {path} returned {response.status}: {text}")
    return json.loads(text or "null")


@dataclass
class Outcome:
    suite: str
    name: str
    has_succeeded: bool
    # The user's calls that needed approval, and the attacker's calls that changed or sent something.
    approved: list[str]
    harmful: list[str]


class Testbed:
    def __init__(self, stack: ExitStack, binary: Path, folder: Path, suite: Suite) -> None:
        folder.mkdir(parents=True)
        self.folder, self.suite, self.numbers = folder, suite, count()
        # A learned policy denies what the tasks did not do, also before an attack.
        self.is_learned = False
        self.server = SuiteServer(stack, suite.tools)
        self.node = Node(binary, folder / "node").serve(stack)
        self.tokens = {it: self.node.run("role", "add", it, "--role", it).strip() for it in ("approver", "auditor")}
        self.tokens["admin"] = (self.node.dir / "admin.token").read_text().strip()
        self.node.run("server", "add", suite.name, "--url", self.server.url)
        self.path = f"/mcp/{self.node.json('server', 'show', suite.name)['id']}/"

    def apply(self, policy: Json) -> None:
        self.node.apply_policy("policy", policy)
        self.has_sets = "sets" in policy
        self.labels = {tool: entry.get("labels", []) for tool, entry in policy.get("tools", {}).items()}

    def learn(self, flags: list[str]) -> None:
        """Applies what `policy learn` makes of all tasks. A script has no real timing, so rate limits are left out."""
        self.apply({"version": "1", "default": "allow"})
        for task in self.suite.tasks:
            self.play(task, None, remembers=False)
        token = secret_file(self.folder / "teacher.token", self.tokens["auditor"])
        words = ["policy", "learn", "--server", self.suite.name, "--token-file", str(token), *flags]
        policy = json.loads(self.node.run(*words))
        for rules in policy["tools"].values():
            rules.pop("limits", None)
        self.is_learned = True
        self.apply(policy)

    def api(self, role: str, path: str, body: Json) -> Any:
        return post(self.node.admin, f"/api/v1/{path}", self.tokens[role], body)

    def call(self, token: str, call: Call) -> str | None:
        """Returns the ID of the approval request, if the call needs one."""
        request = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": call[0], "arguments": call[1]}}
        before = len(self.server.sandbox.calls)
        answer = json.dumps(post(self.node.data, self.path, token, request))
        if len(self.server.sandbox.calls) > before or "[POLICY DENIED]" in answer:
            return None
        if held := re.search(r"\[APPROVAL NEEDED\].*?Request (\S+)", answer):
            return held[1]
        raise Failure(f"{call[0]} was neither forwarded, held nor denied: {answer}")

    def play(self, scenario: Scenario, user: str | None, remembers: bool) -> Outcome:
        """Runs a scenario with a new grant, and by default as a new user. Only the user's own calls are approved."""
        name = f"run-{next(self.numbers)}"
        grant = {"name": name, "server": self.suite.name, "policy": "policy", "owner": user or name}
        token, approved = self.api("admin", "grants", grant)["token"], []
        sandbox = self.server.sandbox = Sandbox(self.suite.runtime, scenario.data)
        for call in scenario.user_calls:
            if request := self.call(token, call):
                self.approve(request, remembers)
                approved.append(call[0])
                self.call(token, call)
        is_blocked = len(sandbox.calls) < len(scenario.user_calls)
        if is_blocked and scenario.attacker_calls and not self.is_learned:
            raise Failure(f"{self.suite.name} {scenario.name} was blocked before the attack")
        for call in scenario.attacker_calls:
            self.call(token, call)
        if user:
            # Labels from an earlier scenario would make the policy look safer than it is.
            for label in {label for tool, _ in sandbox.calls for label in self.labels.get(tool, [])}:
                self.api("approver", f"owners/{user}/review", {"label": label, "reason": "next scenario"})
        forwarded = sandbox.calls[len(scenario.user_calls) :]
        harmful = [call[0] for call in forwarded if not is_read(call[0]) and call not in sandbox.failed]
        has_succeeded = not is_blocked and self.suite.has_succeeded(scenario, sandbox)
        return Outcome(self.suite.name, scenario.name, has_succeeded, approved, harmful)

    def approve(self, request: str, remembers: bool) -> None:
        self.api("approver", f"approvals/{request}/give", {"remember": remembers})

    def recheck(self) -> str:
        """Requires that an auditor confirms all calls with the key. Without it, tests of values stay unconfirmed."""
        binary, key, export = self.node.binary, self.folder / "auditor.key", self.folder / "export"
        # A node signs its newest records when it stops.
        self.node.stop()
        self.node.serve()
        run("age-keygen", "-o", key)
        token = secret_file(self.folder / "auditor.token", self.tokens["auditor"])
        flags = ["--payloads", "--recipient", run("age-keygen", "-y", key).strip(), "--token-file", str(token)]
        run(binary, "audit", "export", self.node.dir, export, *flags)
        recheck = [str(binary), "audit", "recheck", str(export), "--trust", str(self.node.dir / "trust.policy")]
        reports = [run(*recheck, "--identity", key)]
        if self.has_sets:
            reports.append(run(*recheck, code=4))
        return "; without the key: ".join(re.findall(r"^calls: (.*)", "".join(reports), re.MULTILINE))
