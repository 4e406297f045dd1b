"""A real node with callers before it and a server behind it, and what its book must say of both."""

import collections
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import struct
import subprocess
import threading

import tollbook_kit
from http_kit import Request, Response
from mcp_kit import McpServer
from tools import RULES, Tools

PATIENCE = 30
CALLERS = 4
PAUSE = 0.005  # between a caller's calls: the book is read again after each crash
META = {
    "io.modelcontextprotocol/protocolVersion": "2026-07-28",
    "io.modelcontextprotocol/clientCapabilities": {},
}


class Upstream(McpServer):
    """An MCP server that does nothing but note which calls reached it."""

    seen = []
    arguments = {}  # the exact text that each call arrived with, by its number

    def respond(self, request: Request) -> Response:
        text = request.body.decode()
        message = json.loads(text)
        if message["method"] == "tools/call" and message["params"]["name"] != "asks":
            number = message["params"]["arguments"]["number"]
            self.seen.append(number)
            self.arguments[number] = re.search(r'"arguments":\s*(\{.*?\})', text)[1]
        return super().respond(request)


class Node(tollbook_kit.Node):
    """One directory, whether its process runs or not."""

    numbers = itertools.count(1)
    timeout = PATIENCE

    def __init__(self, binaries, home, **environment):
        super().__init__(binaries / "tollbook", home / "node", env=environment)
        self.home, self.tracer = home, None
        self.answers, self.refusals = {}, collections.Counter()
        self.policies = {}  # revisions that were acknowledged
        self.audit_log, self.allowed, self.denied = [], {}, set()
        self.outcomes, self.recorded = collections.defaultdict(list), {}
        Upstream.seen.clear()
        Upstream.arguments.clear()
        self.serve()
        self.run("server", "add", "witness", "--url", Upstream(contextlib.ExitStack(), RULES).url)
        self.apply_policy("free", {"version": "1", "tools": RULES})
        self.grant = self.create_grant("caller", "witness", "free", "--user", "ann")
        self.auditor = self.run("role", "add", "carol", "--role", "auditor").strip()
        self.tools = Tools(self.run, self.send, home)
        self.tools.approve(next(self.numbers))
        self.stop()

    def run(self, *words, may_fail=False):
        """What a command prints; nothing where it failed and may."""
        try:
            return super().run(*words)
        except tollbook_kit.Failure:
            if may_fail:
                return ""
            raise

    def put_policy(self, at):
        """A policy of a megabyte, another one each time."""
        name, file = f"large-{at}", self.home / f"large-{at}.json"
        long = f"{next(self.numbers)}{'x' * 10**6}"
        rule = {"conditions": [{"path": "args.a", "op": "eq", "value": long}]}
        tools = {"t": {"require": [rule]}}
        file.write_text(json.dumps({"version": "1", "default": "deny", "tools": tools}))
        said = self.run("policy", "apply", name, file, "--output", "json", may_fail=True)
        if said:
            self.policies[name] = json.loads(said)["revision"]

    def becomes_ready(self, *wrapper):
        """Starts the node, under `wrapper` if there is one. A fault may end it before it is ready."""
        self.start(wrapper=wrapper)
        # Not `/readyz`: it says yes before the calls of earlier lives are closed.
        self.wait_until(lambda: self.has_exited() or self.READY in self.output())
        return not self.has_exited()

    def pid(self):
        """Of the node itself: what it was started under is its parent."""
        pid = self.child.pid
        wrapped = self.child.args[0] != self.binary
        children = pathlib.Path(f"/proc/{pid}/task/{pid}/children")
        return int(children.read_text().split()[0]) if wrapped else pid

    def attach(self, *tracer):
        """Has a process that runs traced from here on."""
        command = [*tracer, "-p", str(self.child.pid)]
        self.tracer = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
        for line in self.tracer.stderr:
            if "attached" in line:
                return
        if not self.has_exited():
            raise RuntimeError("strace cannot attach: this needs root")

    def stop(self, how=signal.SIGTERM):
        """How it ended, as its parent sees it."""
        if not self.has_exited():
            os.kill(self.pid(), how)
        self.child.wait(PATIENCE)
        if self.tracer:
            self.tracer.communicate(timeout=PATIENCE)
            self.tracer = None
        return self.child.returncode

    def send(self, tool: str, argument: int) -> str:
        """One call on a connection of its own; the answer."""
        with contextlib.closing(http.client.HTTPConnection(self.data, timeout=PATIENCE)) as line:
            return str(self.call(line, tool, argument))

    def call(self, line, tool=None, argument=None):
        """One call; unless a tool is named, every eighth is of one that the policy denies."""
        number = next(self.numbers)
        tool = tool or ("other" if number % 8 == 0 else "count")
        params = {"name": tool, "arguments": {"number": argument or number}, "_meta": META}
        body = {"jsonrpc": "2.0", "id": number, "method": "tools/call", "params": params}
        line.request("POST", "/mcp/" + self.grant["endpoint"].split("/mcp/")[1], json.dumps(body), {
            "Authorization": f"Bearer {self.grant['token']}",
            "Content-Type": "application/json",
            "Accept": "application/json, text/event-stream",
            "MCP-Protocol-Version": "2026-07-28",
            "Mcp-Method": "tools/call",
            "Mcp-Name": tool,
            "traceparent": f"00-{number:032x}-{number:016x}-00",
        })
        reply = line.getresponse()
        text = reply.read()
        body = json.loads(text) if text else {}
        if "result" in body:
            self.answers[number] = "denied" if body["result"]["isError"] else "ok"
        else:
            self.refusals[f"{reply.status} {body.get('error', {}).get('message', '')}"] += 1
        return body

    def calls(self, enough, pause):
        """Calls until `enough` is set or the node is gone."""
        line = http.client.HTTPConnection(self.data, timeout=PATIENCE)
        while not enough.wait(pause):
            try:
                self.call(line)
            except (OSError, http.client.HTTPException):
                line.close()
                if self.has_exited():
                    return

    def callers(self, pause=PAUSE):
        """Starts them; what ends them."""
        enough = threading.Event()
        callers = [
            threading.Thread(target=self.calls, args=[enough, pause]) for _ in range(CALLERS)]
        for caller in callers:
            caller.start()

        def end():
            enough.set()
            for caller in callers:
                caller.join()
        return end

    def served(self, count):
        """Waits for so many more answers, or for the node's end."""
        goal = len(self.answers) + count
        self.wait_until(lambda: len(self.answers) >= goal or self.has_exited(), "respond")

    def restart_and_check(self):
        """Starts it again, stops it in good order and holds its book against all that was seen."""
        known = self.home / "known"
        # What was published before the crash must be continued.
        shutil.copy(self.dir / "log/checkpoint", known)
        if not self.becomes_ready():
            return [f"it does not start again: exit {self.child.returncode}"]
        self.tools.look()
        self.payloads = self.read_payloads()
        if code := self.stop():
            return [f"it does not stop in good order: exit {code}"]
        command = [self.binary.with_name("tollbook-verify"), self.dir, "--known", known]
        verified = subprocess.run(command, capture_output=True, text=True)
        broken = [f"tollbook-verify: {verified.stdout}"] if verified.returncode else []
        return broken + self.read() + list(self.violations())

    def read_payloads(self):
        """What an auditor is shown of each call's arguments, by the call's ID."""
        with contextlib.closing(http.client.HTTPConnection(self.admin, timeout=PATIENCE)) as line:
            line.request("POST", "/api/v1/audit/payloads", "{}", {
                "Authorization": f"Bearer {self.auditor}",
                "Content-Type": "application/json",
            })
            reply = line.getresponse()
            text = reply.read()
        if reply.status != 200:
            raise RuntimeError(f"audit/payloads: {reply.status} {text}")
        lines = map(json.loads, text.splitlines())
        return {one["call"]: one.get("value") or one for one in lines if one["path"] == "args"}

    def read(self):
        """Takes in what the book has more than when it was last read."""
        audit_log = list(records(self.dir / "log"))
        before, self.audit_log = self.audit_log, audit_log
        if audit_log[:len(before)] != before:
            return [f"the book lost or changed some of {len(before)} records"]
        broken = []
        for record in map(json.loads, audit_log[len(before):]):
            if record["k"] == "intent":
                number = int(record["traceparent"].split("-")[1], 16)
                if number in self.allowed or number in self.denied:
                    broken.append(f"call {number} has two intents")
                if record["verdict"] == "allow":
                    self.allowed[number] = record["call"]
                else:
                    self.denied.add(number)
            elif record["k"] == "outcome" and not record.get("late"):
                self.outcomes[record["call"]].append(record["status"])
            elif record.get("action") == "policy_put":
                self.recorded[record["name"]] = record["revision"]
        return broken

    def violations(self):
        """A line for each promise that is broken."""
        yield from self.tools.violations([json.loads(record) for record in self.audit_log])
        for number, times in collections.Counter(Upstream.seen).items():
            if number not in self.allowed:
                yield f"call {number} reached the server without an intent"
            if times > 1:
                yield f"call {number} reached the server {times} times"
        for number, sent in Upstream.arguments.items():
            if (shown := self.payloads.get(self.allowed.get(number))) != sent:
                yield f"call {number} reached the server with {sent}; the node shows {shown}"
        for number, answer in list(self.answers.items()):
            if answer == "denied" and number not in self.denied:
                yield f"call {number} was denied; the book does not say so"
            if answer == "ok" and self.outcomes.get(self.allowed.get(number)) != ["ok"]:
                yield f"call {number} was answered; the book has no such outcome"
        for number, call in self.allowed.items():
            if len(self.outcomes[call]) != 1:
                yield f"call {number} has the outcomes {self.outcomes[call]}"
        for name, revision in self.policies.items():
            if self.recorded.get(name, 0) < revision:
                yield f"revision {revision} of {name} was acknowledged; the book does not have it"


def records(log):
    """All records of a book, as FORMAT.md has them."""
    for segment in sorted(pathlib.Path(log, "seg").glob("*.tbs")):
        frames, at = segment.read_bytes(), 0
        while at < len(frames):
            length, count = struct.unpack_from("<II", frames, at + 8)
            record = at + 128
            for _ in range(count):
                begin = record + 2
                record = begin + int.from_bytes(frames[record:begin], "big")
                yield frames[begin:record]
            at += 128 + length + 32
