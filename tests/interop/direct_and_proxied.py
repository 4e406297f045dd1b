"""Real MCP clients and servers with a gate between: what they see through it against what they see
without it, and what the book says. Needs the packages of requirements.txt and package.json."""

import contextlib
import json
import pathlib
import subprocess
import sys
import tempfile
import urllib.request

from tollbook_kit import Node, Process, free_port

HERE = pathlib.Path(__file__).parent
PEERS = pathlib.Path(sys.argv[1])  # where the packages are installed
TOLLBOOK = sys.argv[2]
PYTHON = str(PEERS / "venv/bin/python")
passed = failed = 0


def check(claim, ok, shown=None):
    global passed, failed
    passed, failed = passed + bool(ok), failed + (not ok)
    print(("ok      " if ok else "FAILED  ") + claim, flush=True)
    if not ok:
        print("        ", json.dumps(shown), flush=True)


def client(kind, url, token, steps):
    command = {"ts": ["node", str(PEERS / "client.mjs")], "py": [PYTHON, str(HERE / "client.py")]}
    done = subprocess.run(
        [*command[kind], url, token, json.dumps(steps)], capture_output=True, text=True, timeout=90
    )
    try:
        return json.loads(done.stdout)
    except json.JSONDecodeError:
        sys.exit(f"client {kind}: {done.stdout} {done.stderr}")


def same(one, two):
    """Results without what each server stamps anew on every reply."""
    drop = lambda result: {key: value for key, value in result.items() if key != "_meta"}
    return drop(one) == drop(two)


def denied(result, text):
    return result.get("isError") is True and result["content"][0]["text"] == f"[POLICY DENIED] {text}"


def unknown(result, tool):
    error = result.get("error", {})
    return f"Unknown tool: {tool}" in (error.get("message") or "")


def try_ledger(kind, direct, endpoint, token, counters):
    balance = {"call": "get_balance", "arguments": {}}
    refund = lambda amount: {
        "call": "create_refund",
        "arguments": {"charge_id": "ch_105", "amount": amount},
    }
    before = counters()
    plain = client(kind, direct, "-", [{"list": True}, balance, refund(50)])
    seen = client(
        kind,
        endpoint,
        token,
        [
            {"list": True},
            balance,
            refund(50),
            refund(500000),
            {"call": "close_account", "arguments": {}},
            refund(50),
            refund(50),
        ],
    )
    name = f"{kind}, fastmcp"
    if len(seen) != 7:
        return check(f"{name}: the conversation went to its end", False, seen)
    check(f"{name}: the list is what the policy permits", seen[0] == ["create_refund", "get_balance"], seen[0])
    check(f"{name}: the server itself lists more", len(plain[0]) == 3, plain[0])
    check(f"{name}: an allowed call's result is the direct one", same(seen[1], plain[1]), [seen[1], plain[1]])
    check(f"{name}: so is another's", same(seen[2], plain[2]), [seen[2], plain[2]])
    check(f"{name}: a denied call is a tool error", denied(seen[3], "Refund exceeds the policy limit."), seen[3])
    check(f"{name}: a hidden tool is unknown", unknown(seen[4], "close_account"), seen[4])
    check(f"{name}: the second refund of the month passes", same(seen[5], plain[2]), seen[5])
    check(f"{name}: the third is over the limit", denied(seen[6], "Monthly refunds exhausted."), seen[6])
    after = counters()
    grown = {tool: after.get(tool, 0) - before.get(tool, 0) for tool in after}
    expected = {"get_balance": 2, "create_refund": 3}
    check(f"{name}: no denied call reached the server", grown == expected, grown)


def try_everything(kind, direct, endpoint, token):
    steps = [
        {"list": True},
        {"call": "echo", "arguments": {"message": "hello there"}},
        {"call": "get-sum", "arguments": {"a": 2, "b": 40}},
        {"call": "echo", "arguments": {"message": "rm -rf /"}},
        {"call": "get-env", "arguments": {}},
    ]
    plain = client(kind, direct, "-", steps[:3])
    seen = client(kind, endpoint, token, steps)
    name = f"{kind}, server-everything"
    if len(seen) != 5:
        return check(f"{name}: the conversation went to its end", False, seen)
    check(f"{name}: the list is what the policy permits", seen[0] == ["echo", "get-sum"], seen[0])
    check(f"{name}: an allowed call's result is the direct one", same(seen[1], plain[1]), [seen[1], plain[1]])
    check(f"{name}: so is another's", same(seen[2], plain[2]), [seen[2], plain[2]])
    check(f"{name}: a denied call is a tool error", denied(seen[3], "Only plain words are echoed."), seen[3])
    check(f"{name}: a hidden tool is unknown", unknown(seen[4], "get-env"), seen[4])


def main():
    with tempfile.TemporaryDirectory(prefix="tollbook-peers-") as work, contextlib.ExitStack() as stack:
        run(pathlib.Path(work), stack)
    print(f"peers: {passed} passed, {failed} failed")
    sys.exit(1 if failed else 0)


def run(work, stack):
    ledger, everything = free_port(), free_port()
    Process(work / "ledger.log", PYTHON, HERE / "server.py", str(ledger)).start(stack).wait_for_port(ledger)
    command = [PEERS / "node_modules/.bin/mcp-server-everything", "streamableHttp"]
    Process(work / "everything.log", *command, env={"PORT": str(everything)}).start(stack).wait_for_port(everything)
    node = Node(TOLLBOOK, work / "node").serve(stack)
    direct = {
        "ledger": f"http://127.0.0.1:{ledger}/mcp",
        "everything": f"http://127.0.0.1:{everything}/mcp",
    }
    for name, url in direct.items():
        node.run("server", "add", name, "--url", url)
        node.run("policy", "apply", name, HERE / f"{name}.policy.json")

    def grant(server, name):
        made = node.create_grant(name, server, server)
        return made["endpoint"], made["token"]

    def counters():
        with urllib.request.urlopen(f"http://127.0.0.1:{ledger}/counters") as reply:
            return json.load(reply)

    for kind in ["ts", "py"]:
        try_ledger(kind, direct["ledger"], *grant("ledger", f"{kind}-ledger"), counters)
    # The everything server speaks the legacy era alone; the modern client falls back on its answer.
    for kind in ["ts", "py"]:
        try_everything(kind, direct["everything"], *grant("everything", f"{kind}-everything"))
    seen = client("ts", grant("ledger", "wrong")[0], "tbg_no", [{"list": True}])
    check("ts: a bad token gets no session", "failed" in seen[0], seen)

    denials = [json.loads(line) for line in node.run(
        "audit", "search", "--decision", "deny", "--output", "jsonl").splitlines()]
    check("the audit log has all ten denials", len(denials) == 10, denials)
    node.child.terminate()
    check("the gateway stops in good order", node.wait(40) == 0)
    report = node.verify()
    check("the audit log is valid", json.loads(report)["verdict"] == "valid", report)


main()
