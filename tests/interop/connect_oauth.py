"""The `auth/*` client scenarios of the official conformance suite, with the gate as the client.
Those that a revision scores must pass; the others are reported. Started by `run`.

The suite starts this script once more for each scenario, with a server's URL. It then does what an
administrator would: it connects the server, and connects again when the node's log asks for that.
"""

import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
from pathlib import Path

from tollbook_kit import Node

PEERS, TOLLBOOK = Path(sys.argv[1]), sys.argv[2]
NODE = "node"
SUITE = PEERS / "node_modules/@modelcontextprotocol/conformance"
# The suite expects this id of a client with a document. Nobody fetches it.
DOCUMENT = "https://conformance-test.local/client-metadata.json"


def connect(node: Node, scopes: list[str]) -> bool:
    given = json.loads(os.environ.get("MCP_CONFORMANCE_CONTEXT", "{}"))
    command = [TOLLBOOK, "server", "connect-oauth", "tested", "--dir", node.dir]
    command += ["--auth-network=127.0.0.0/8", "--auth-network=::1/128"]
    command += [f"--client-document={DOCUMENT}", *(f"--scope={scope}" for scope in scopes)]
    if "client_secret" in given:
        command += [f"--client-id={given['client_id']}", "--client-secret=env:SECRET"]
    environment = {**os.environ, "BROWSER": "true", "SECRET": given.get("client_secret", "")}
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, env=environment) as process:
        for line in process.stderr or []:
            print(line, end="", file=sys.stderr)
            if line.startswith("http://localhost:"):
                try:
                    urllib.request.urlopen(line.strip(), timeout=10).close()
                except urllib.error.URLError:
                    process.kill()
    return process.returncode == 0


def administer(url: str) -> bool:
    """Whether a client could call in the end."""
    modern = os.environ.get("MCP_CONFORMANCE_PROTOCOL_VERSION", "") >= "2026"
    with contextlib.ExitStack() as stack:
        node = Node(TOLLBOOK, Path(stack.enter_context(tempfile.TemporaryDirectory()), "node")).serve(stack)
        stack.callback(node.verify)
        stack.callback(node.stop)
        node.run("server", "add", "tested", "--url", url)
        node.apply_policy("all", {"version": "1", "default": "allow"})
        grant = node.create_grant("agent", "tested", "all")
        client = [NODE, str(PEERS / "client.mjs"), grant["endpoint"], grant["token"]]
        client += ['[{"list": true}, {"call": "test-tool"}]', "modern" if modern else "legacy"]
        for _ in range(2):
            if not connect(node, re.findall(r'more rights.* scope="(.*?)"', node.output())):
                break
            last = json.loads(subprocess.check_output(client, timeout=20))[-1]
            print(last, file=sys.stderr)
            if "content" in last and not last.get("isError"):
                return True
    return False


def fault(scenario: str, *flags: str) -> str:
    """What the suite says of a scenario that does not pass."""
    command = [NODE, str(SUITE / "dist/index.js"), "client", "--scenario", scenario, *flags]
    command += ["--command", " ".join([sys.executable, *sys.argv]), "--timeout=60000"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    said = done.stdout + done.stderr
    return "" if done.returncode == 0 and "OVERALL: PASSED" in said else f"{scenario}:\n{said}"


def run_suite() -> bool:
    faults: list[str] = []
    others: set[str] = set()
    for revision in ["2025-11-25", "2026-07-28"]:
        listed = (SUITE / f"requirements/{revision}.yaml").read_text()
        scored = re.findall(r"- (auth/\S+)", listed)
        others.update(re.findall(r"scenario: (auth/\S+)", listed))
        results = [fault(scenario, "--spec-version", revision) for scenario in scored]
        print(f"{revision}: {results.count('')} of {len(scored)} scored scenarios pass", flush=True)
        faults += filter(None, results or ["the suite lists no scenario"])
    for scenario in sorted(others):
        print(f"  not scored: {scenario}", "fails" if fault(scenario) else "passes", flush=True)
    print(*faults, sep="\n", end="")
    return not faults


sys.exit(0 if (administer(sys.argv[3]) if sys.argv[3:] else run_suite()) else 1)
