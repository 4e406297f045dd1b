"""Official clients of both eras in trouble: a good call, the trouble, a good call, for every refusal that can
reach such a client as a message and for what servers and proxies do. Whatever it was, the next call must
work, and the one in trouble must end as an error that says why. Started by `run`."""

import concurrent.futures
import contextlib
import gzip
import json
import pathlib
import subprocess
import sys
import tempfile
import threading
import time
import types
import urllib.parse

from relay import Relay, Reply
from tollbook_kit import Node, Process, free_port

HERE = pathlib.Path(__file__).parent
PEERS, TOLLBOOK = pathlib.Path(sys.argv[1]), sys.argv[2]
PYTHON = str(PEERS / "venv/bin/python")
OLD_PYTHON = str(PEERS / "venv-old/bin/python")
SCRIPTS = {"py": [PYTHON, str(HERE / "client.py")], "py1": [OLD_PYTHON, str(HERE / "client.py")],
           "ts": ["node", str(PEERS / "client.mjs")]}
CLIENTS = {
    "PyPI mcp 1": ("py1", "old"),
    "PyPI mcp 2, legacy": ("py", "legacy"),
    "PyPI mcp 2, 2026-07-28": ("py", "modern"),
    "npm sdk, legacy": ("ts", "legacy"),
    "npm client, 2026-07-28": ("ts", "modern"),
}
GOOD = {"call": "get_balance", "arguments": {}}
POLICY = {
    "version": "1", "default": "allow", "hide": ["close_account"], "tools": {"create_refund": {"deny": "Not you."}},
    "methods": {"allow": ["roots/*"], "deny": ["subscriptions/*", "completion/*"]},
}
# Small and short, so that a trouble takes no longer than it must.
CONFIG = {"LIMITS_REPLY_BYTES": "1MiB", "LIMITS_UPSTREAM_CONNECTIONS": "6",
          "DEADLINES_CALL": "3s", "DEADLINES_ADMIT": "1s"}


class Way:
    """One client's way through the gate: a relay on each side, and a grant."""

    def __init__(self, node, name, server):
        self.back = Relay(server, self.answer)
        node.run("server", "add", name, "--on-change=note", "--url", self.back.url("/mcp"))
        self.grant = node.create_grant(name, name, "all")
        self.front = Relay(self.grant["endpoint"], self.ask)
        self.url = self.front.url(urllib.parse.urlsplit(self.grant["endpoint"]).path)

    def ask(self, request):
        """What happens to a call on its way to the gate."""
        message = json.loads(request.body or b"null")
        if isinstance(message, dict) and "method" not in message:
            self.front.send(request)  # an answer that comes a second time is one that nobody asked for
            return None
        trouble = called(message)
        if trouble in REQUESTS:
            change(request, message, "get_balance")
            return REQUESTS[trouble](self, request, message)
        return None

    def answer(self, request):
        """What the server makes of it."""
        message = json.loads(request.body or b"null")
        trouble = called(message)
        return ANSWERS[trouble](message) if trouble in ANSWERS else None


def called(message):
    is_call = isinstance(message, dict) and message.get("method") == "tools/call"
    return message["params"]["name"] if is_call else None


def change(request, message, tool, method="tools/call"):
    """Another call by the same client, with the headers that mirror it."""
    message["method"], message["params"]["name"] = method, tool
    mirrored = {"mcp-method": method, "mcp-name": tool}
    request.fields = [(name, mirrored.get(name.lower(), value)) for name, value in request.fields]
    request.body = json.dumps(message).encode()


def copy(request):
    return types.SimpleNamespace(command=request.command, path=request.path, fields=request.fields, body=request.body)


def text(old, new):
    def meddle(_way, request, _message):
        assert old in request.body, request.body
        request.body = request.body.replace(old, new, 1)
    return meddle


def header(name, value):
    return lambda _way, request, _message: request.fields.append((name, value))


def other_name(_way, request, _message):
    request.fields = [(name, "x" if name.lower() == "mcp-name" else value) for name, value in request.fields]


def method(name):
    return lambda _way, request, message: change(request, message, "x", name)


def busy(way, request, message):
    """All connections to the server are taken."""
    hanging = copy(request)
    change(hanging, message, "hangs")
    waiting = [threading.Thread(target=way.front.send, args=(hanging,)) for _ in range(6)]
    for one in waiting:
        one.start()
    time.sleep(0.5)
    reply = way.front.send(request)
    for one in waiting:
        one.join()
    return reply


def down(way, request, _message):
    way.back.stop()
    reply = way.front.send(request)
    way.back.start()
    return reply


# What goes wrong before the gate, or in it.
REQUESTS = {
    "a key twice": text(b'"arguments": {', b'"arguments": {"a": 1, "a": 2'),
    "no JSON": text(b'"arguments": {', b'"arguments": {"a": NaN'),
    "arguments of another kind": text(b'"arguments": {}', b'"arguments": []'),
    "a header twice": header("Authorization", "Bearer x"),
    "a version twice": header("MCP-Protocol-Version", "2025-03-26"),
    "a header for one hop": header("Connection", "Traceparent"),
    "a header that does not fit": other_name,
    "an unknown method": method("no/such"),
    "a denied method": method("completion/complete"),
    "a state of somebody else": text(b'"arguments": {', b'"requestState": "x", "arguments": {'),
    "no place": busy,
    "a server that is down": down,
}


def page(status, *headers):
    body = b"<html><h1>This is not the page that you are looking for</h1></html>"
    return lambda _message: Reply(status, [("Content-Type", "text/html"), *headers], body)


def result(message, words):
    content = {"content": [{"type": "text", "text": words}], "isError": False, "resultType": "complete"}
    return json.dumps({"jsonrpc": "2.0", "id": message["id"], "result": content}).encode()


def answer(words, *headers, pack=bytes):
    return lambda message: Reply(200, [("Content-Type", "application/json"), *headers], pack(result(message, words)))


def hangs(_message):
    time.sleep(3.5)
    return Relay.DROP


def asks(message):
    """The client answers by itself; where it may not be asked, the gate does."""
    asked = b'{"jsonrpc":"2.0","id":"q","method":"roots/list"}'
    events = b"data: " + asked + b"\n\ndata: " + result(message, "asked") + b"\n\n"
    return Reply(200, [("Content-Type", "text/event-stream")], events)


# What goes wrong behind it.
ANSWERS = {
    "hangs": hangs,
    "a server that hangs up": lambda _message: Relay.DROP,
    "a result that is too large": answer("x" * (2 << 20)),
    "a compressed result": answer("x", ("Content-Encoding", "gzip"), pack=gzip.compress),
    "a broken compressed result": answer("x", ("Content-Encoding", "gzip")),
    "a redirect": page(307, ("Location", "/elsewhere")),
    "an older redirect": page(302, ("Location", "https://login.example/")),
    "a login page": page(200),
    "a proxy's 500": page(500),
    "a proxy's 502": page(502),
    "a proxy's 503": page(503, ("Retry-After", "1")),
    "a proxy's 504": page(504),
    "a proxy that is too busy": page(429, ("Retry-After", "1")),
    "a proxy that takes less": page(413),
    "a gate that may not come in": page(401, ("WWW-Authenticate", "Bearer")),
    "a gate that is forbidden": page(403),
    "an answer that nobody asked for": asks,
}
# No trouble to all clients: the legacy era has no such header, and there the second answer is the trouble.
FINE = {"a compressed result", "a header that does not fit", "an answer that nobody asked for"}

TROUBLES = [{"call": "create_refund", "arguments": {"charge_id": "c", "amount": 1}},
            {"call": "close_account", "arguments": {}},
            *({"call": name, "arguments": {}} for name in [*REQUESTS, *ANSWERS])]
# Straight to the gate: a relay would read all of it first.
LARGE = [{"call": "get_balance", "arguments": {}, "fill": 5_000_000},
         {"call": "get_balance", "arguments": {"n": 1500000000000000000000}}]


def converse(kind, url, token, troubles):
    """What goes wrong in one session, by trouble."""
    steps = [GOOD] + [step for trouble in troubles for step in (trouble, GOOD)]
    script, era = CLIENTS[kind]
    command = [*SCRIPTS[script], url, token, json.dumps(steps), era]
    done = subprocess.run(command, capture_output=True, text=True, timeout=100)
    try:
        seen = json.loads(done.stdout)
    except json.JSONDecodeError:
        return [f"{kind}: {done.stdout[-500:]} {done.stderr[-500:]}"]
    wrong = [] if seen and is_good(seen[0]) else [f"{kind}: no good call at first: {seen[:1]}"]
    for at, trouble in enumerate(troubles):
        name = "a large file" if "fill" in trouble else trouble["call"]
        told, after = (seen[2 * at + 1 :] + [None, None])[:2]
        is_error = isinstance(told, dict) and ("error" in told or told.get("isError"))
        if not is_error and name not in FINE:
            wrong.append(f"{kind}, {name}: it is told {json.dumps(told)[:300]}")
        if not is_good(after):
            wrong.append(f"{kind}, {name}: the next call gets {json.dumps(after)[:300]}")
    return wrong


def is_good(seen):
    return isinstance(seen, dict) and "error" not in seen and not seen.get("isError") and "1250" in json.dumps(seen)


def main():
    began, port = time.monotonic(), free_port()
    with tempfile.TemporaryDirectory(prefix="tollbook-troubles-") as folder, contextlib.ExitStack() as stack:
        work = pathlib.Path(folder)
        Process(work / "server.log", PYTHON, HERE / "server.py", str(port)).start(stack).wait_for_port(port)
        settings = {f"TOLLBOOK_{key}": value for key, value in CONFIG.items()}
        node = Node(TOLLBOOK, work / "node", env=settings).serve(stack)
        node.apply_policy("all", POLICY)
        node.run("server", "add", "direct", "--on-change=note", "--url", f"http://127.0.0.1:{port}/mcp")
        # Its first answer takes a server seconds, which is none of the troubles here.
        converse("PyPI mcp 2, legacy", f"http://127.0.0.1:{port}/mcp", "-", [])
        wrong = []
        with concurrent.futures.ThreadPoolExecutor(len(CLIENTS)) as clients:
            running = []
            for at, kind in enumerate(CLIENTS):
                way = Way(node, f"way-{at}", f"http://127.0.0.1:{port}")
                running.append(clients.submit(converse, kind, way.url, way.grant["token"], TROUBLES))
                other = node.create_grant(f"large-{at}", "direct", "all")
                running.append(clients.submit(converse, kind, other["endpoint"], other["token"], LARGE))
            # What a lost session fails at later says nothing new.
            for one in running:
                wrong += one.result()[:3]
        node.stop()
        node.verify()
    print("\n".join(wrong))
    calls = len(CLIENTS) * len(TROUBLES + LARGE)
    print(f"troubles: {calls} in {time.monotonic() - began:.0f} s, {len(wrong)} of them wrong")
    sys.exit(bool(wrong))


main()
