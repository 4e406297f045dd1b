"""The official conformance suite, against a server alone and against the same server behind the gate,
over HTTP, as a program and at `/mcp/`: check by check the same, but for what stands in EXPECTED. Started by `run`."""

import contextlib
import json
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

from tollbook_kit import Node, Process, free_port

PEERS = pathlib.Path(sys.argv[1])
TOLLBOOK = sys.argv[2]
NODE = shutil.which("node")
SUITE = [
    NODE,
    str(PEERS / "node_modules/@modelcontextprotocol/conformance/dist/index.js"),
]
REVISIONS = ["2025-11-25", "2026-07-28"]
ALLOW = {"version": "1", "default": "allow",
         "methods": {"allow": ["sampling/*", "elicitation/*", "roots/*"]}}
# Scenario and check: why it may differ.
EXPECTED_ALWAYS = {
    "tasks-dispatch-and-envelope 7": "the gate refuses a task that no server gave to this client; "
    "this server says of all that it knows no such method",
}
# Scenario: why its checks may differ for a program behind the gate.
EXPECTED = {
    "server-sse-multiple-streams": "a program's answer comes as JSON where nothing comes before it",
    "server-sse-polling": "a program's messages have no ids to go on from",
    "http-custom-header-server-validation": "the gate does not read a program's schemas, by which "
    "arguments are mirrored; no such header reaches a program",
}
# Scenario: why its checks may differ at `/mcp/`.
EXPECTED_MERGED = {
    "server-sse-multiple-streams": "the gateway answers `tools/list` itself, as JSON and not as a stream",
    "tasks-capability-negotiation": "the gateway offers tasks if a policy allows them; this server does not",
}


def checks(port, revision, work, name):
    """Status by scenario and check."""
    out = work / f"{name}-{revision}"
    url = f"http://localhost:{port}/mcp"
    subprocess.run(
        [*SUITE, "server", "--url", url, "--requirements", revision, "-o", str(out)],
        capture_output=True, timeout=300,
    )
    found = {}
    for file in sorted(out.rglob("checks.json")):
        scenario = re.sub(r"-\d{4}-\d\d-\d\dT.*", "", file.parent.name).removeprefix("server-")
        for at, check in enumerate(json.loads(file.read_text())):
            found[f"{scenario} {at} {check['id']}"] = check["status"]
    if not found:
        sys.exit("the suite said nothing")
    return found


def main():
    server, failed = str(PEERS / "conformance_server.mjs"), False
    with tempfile.TemporaryDirectory(prefix="tollbook-conformance-") as folder, contextlib.ExitStack() as stack:
        work, direct = pathlib.Path(folder), free_port()
        node = Node(TOLLBOOK, work / "node", env={"TOLLBOOK_STDIO_MODE": "confined"}).serve(stack)
        Process(work / "server.log", NODE, server, str(direct)).start(stack).wait_for_port(direct)
        # The suite also calls tools that the server does not list.
        node.run("server", "add", "http", "--on-change=note", "--url", f"http://localhost:{direct}/mcp")
        node.run("server", "add", "program", "--on-change=note", "--stdio", "--", NODE, server, "stdio")
        node.apply_policy("all", ALLOW)
        ports = {"direct": direct}
        grants = {name: node.create_grant(name, name, "all") for name in ["http", "program"]}
        # Its second server shows no tools, so that the suite sees the same lists.
        grants["merged"] = node.create_grant("merged", "http", "all")
        node.run("grant", "add-server", "merged", "program")
        for name, grant in grants.items():
            ports[name] = free_port()
            url, prefix = (grant["address"], "http") if name == "merged" else (grant["endpoint"], "")
            adds = [NODE, str(PEERS / "token_proxy.mjs"), str(ports[name]), url, grant["token"], prefix]
            Process(work / f"{name}.log", *adds).start(stack).wait_for_port(ports[name])
        for revision in REVISIONS:
            alone = checks(direct, revision, work, "direct")
            for name in grants:
                seen = checks(ports[name], revision, work, name)
                good = sum(status == "SUCCESS" for status in seen.values())
                differ = [key for key in sorted({*alone, *seen}) if alone.get(key) != seen.get(key)]
                new = [key for key in differ if key.rsplit(" ", 1)[0] not in EXPECTED_ALWAYS]
                expected = {"http": {}, "program": EXPECTED, "merged": EXPECTED_MERGED}[name]
                bad = [key for key in new if key.split(" ")[0] not in expected]
                failed |= bool(bad)
                print(f"{revision}, {name}: {good} of {len(seen)} checks pass, {len(differ)} differ", flush=True)
                for key in differ:
                    print(f"  {key}: alone {alone.get(key)}, through the gate {seen.get(key)}")
        node.stop()
        node.verify()
    sys.exit(1 if failed else 0)


main()
