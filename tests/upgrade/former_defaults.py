"""Objects of 1.2.0 that depend on its defaults keep working after an upgrade and after a restore.

Usage: former_defaults.py BINARY_OF_1_2_0 BINARY
"""

import json
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from hashlib import sha256
from pathlib import Path
from urllib.request import Request as HttpRequest
from urllib.request import urlopen

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "kit"))
from http_kit import Request, Response
from mcp_kit import MODERN_VERSION, Json, McpServer
from tollbook_kit import Failure, Node, run, secret_file, wait_until

KEY = "canary91b2Xk29fjq7Lp0z"
# The manual's example key.
AGE_IDENTITY = "AGE-SECRET-KEY-1LSFHHEFRMDUT0Y694KM67N9ZPCTRLETHWPSJ7AC2UJEUAY20RP0Q0AMGGX"
AGE_RECIPIENT = "age1pz0mcdxz7f4rvysjlqqfsc6u25cjgnrvp54rjca3cg74yghq833s8q2c80"
STDIO = '[stdio]\nmode = "unconfined"'
META = {"io.modelcontextprotocol/protocolVersion": MODERN_VERSION, "io.modelcontextprotocol/clientCapabilities": {}}
PASSWORD = {"password": "Qm7xT2vLp9Zr4k"}
NO_SECRETS = {"deny_if": [{"conditions": [{"path": "args", "op": "has", "value": "secrets_v2"}]}]}
POLICY = {"version": "1", "default": "allow", "tools": {"*": NO_SECRETS}, "audit": {"required": False}}
# Succeeds only if it has the key both as an argument and as a variable.
STDIO_SERVER = """
import json, os, sys, hashlib
sys.path.insert(0, sys.argv[1])
from mcp_kit import McpTools
assert sys.argv[3] == os.environ["API_TOKEN"] and hashlib.sha256(sys.argv[3].encode()).hexdigest() == "%s"
for message in map(json.loads, sys.stdin):
    if "id" in message:
        print(json.dumps(McpTools(["pay"]).dispatch(message)), flush=True)
"""
# What `doctor` must name after the upgrade.
FINDINGS = [
    "server `plain` gets its credentials over plain HTTP",
    "server `both` gets its credentials over plain HTTP",
    *(f"credential `{name}-key-1` was plain text" for name in ("query", "both", "shop.header", "local")),
]


class KeyedServer(McpServer):
    """Rejects a request without the key."""

    def respond(self, request: Request) -> Response:
        has_key = request.path.endswith(f"?api_key={KEY}") or request.headers["Authorization"] == f"Bearer {KEY}"
        return super().respond(request) if has_key else Response(status=401)


def expect(holds: object, what: str) -> None:
    if not holds:
        raise Failure(what)


def printed(node: Node, *words: str | Path, code: int = 0) -> str:
    """Both outputs of a command."""
    done = subprocess.run([node.binary, *words, "--dir", node.dir], capture_output=True, text=True, check=False)
    expect(done.returncode == code, f"`{words[0]}` exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


def runs(node: Node, server: str, token: str, arguments: Json) -> bool:
    params = {"name": "pay", "arguments": arguments, "_meta": META}
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params}).encode()
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json", "Mcp-Name": "pay"}
    headers |= {"Accept": "application/json, text/event-stream", "Mcp-Method": "tools/call"}
    headers |= {"MCP-Protocol-Version": MODERN_VERSION}
    with urlopen(HttpRequest(f"http://{node.data}/mcp/{server}/", body, headers)) as response:
        return '"isError":false' in response.read().decode().replace(" ", "")


def fill(stack: ExitStack, node: Node, work: Path) -> dict[str, str]:
    """Adds each kind of object that the new defaults affect. Returns a token for each server."""
    url = KeyedServer(stack, ["pay"]).url
    # This spelling reaches the mock, and counts as another machine.
    remote = url.replace("127.0.0.1", "127.1")
    script = work / "server.py"
    script.write_text(STDIO_SERVER % sha256(KEY.encode()).hexdigest())
    command = [sys.executable, "-B", str(script), sys.path[0], "--token", KEY]
    node.command_env = {"KEY": KEY}
    node.run("credential", "set", "stored", "--from", "env:KEY")
    node.run("team", "add", "shop")
    literal = f"Authorization: text:Bearer {KEY}"
    servers = {
        "plain": ["--url", remote, "--header", "Authorization: Bearer {stored:stored}"],
        "query": ["--url", f"{url}?api_key={KEY}"],
        "both": ["--url", remote, "--header", literal],
        "shop.header": ["--team", "shop", "--url", url, "--header", literal],
        "local": ["--env", f"API_TOKEN: text:{KEY}", "--stdio", "--", *command],
    }
    node.apply_policy("all", POLICY)
    for name, flags in servers.items():
        node.run("server", "add", name, *flags)
    return {name: node.create_grant(f"of-{name}", name, "all")["token"] for name in servers}


def check(node: Node, tokens: dict[str, str]) -> None:
    """Every server works, shows no key, and is listed until an administrator has dealt with it."""
    wait_until(lambda: "<redacted>" not in node.run("server", "list", "--output=json"))
    expect(KEY not in node.run("server", "list", "--output=json") + node.run("export"), "a key is shown")
    for server, token in tokens.items():
        expect(runs(node, server, token, {"note": "x" * 300_000}), f"`{server}` no longer works")
    expect(not runs(node, "plain", tokens["plain"], PASSWORD), "a stored policy lacks the new edition")
    expect(node.json("audit", "capture")["is_default_limit"], "the limit of payloads was not raised")
    found = json.loads(node.run("doctor", "--output=json", code=3))["findings"]
    errors = [finding["message"] for finding in found if finding["level"] == "error"]
    for finding in FINDINGS:
        expect(any(finding in error for error in errors), f"`doctor` lacks: {finding}; it has {errors}")
    wait_until(lambda: FINDINGS[0] in printed(node, "status"))
    expect("shop.header-key-1" in node.run("credential", "list", "--team", "shop"), "the team has lost its key")


def finish(node: Node, work: Path, tokens: dict[str, str]) -> None:
    """Files without the field keep the reach, and stating it ends the finding."""
    files = work / "files.yaml"
    files.write_text(node.run("export"))
    expect("add `plain_http: true` under `servers.plain`" in printed(node, "plan", files), "`plan` is silent")
    printed(node, "apply", files)
    expect(runs(node, "plain", tokens["plain"], {}), "`apply` has ended the reach")
    files.write_text(files.read_text().replace("  plain:\n", "  plain:\n    plain_http: true\n"))
    printed(node, "apply", files)
    node.run("server", "set", "both", "--plain-http")
    for credential in node.json("credential", "list"):
        node.run("credential", "set", credential["name"], "--from", "env:KEY")
    report = subprocess.run([node.binary, "doctor", "--dir", node.dir], capture_output=True, text=True, check=False)
    expect("upgrade" not in report.stdout, f"a finding remains: {report.stdout}")


def recheck(node: Node, work: Path) -> None:
    """The password that 1.2.0 has let pass is no violation."""
    token = secret_file(work / "auditor.token", node.json("role", "add", "ida", "--role", "auditor")["token"])
    payloads = ["--token-file", str(token), "--payloads", "--recipient", AGE_RECIPIENT]
    run(node.binary, "audit", "export", work / "evidence", "--addr", f"http://{node.admin}", *payloads)
    keys = ["--identity", str(secret_file(work / "age.key", AGE_IDENTITY)), "--trust", str(node.dir / "trust.policy")]
    run(node.binary, "audit", "recheck", work / "evidence", *keys)


def main(previous: str, binary: str, work: Path, stack: ExitStack) -> None:
    node = Node(previous, work / "node")
    node.configure(STDIO)
    tokens = fill(stack, node.serve(stack), work)
    for server, token in tokens.items():
        expect(runs(node, server, token, PASSWORD), f"`{server}` does not work in 1.2.0")
    node.run("backup", "create", work / "backup")
    node.stop()

    node.binary, node.command = binary, (binary, *node.command[1:])
    check(node.serve(stack), tokens)
    recheck(node, work)
    finish(node, work, tokens)
    node.stop()
    node.verify()
    print("upgraded: every server works, and `doctor` lists it until it is dealt with")

    seal_key = (work / "node").rename(work / "former") / "keys/seal.key"
    listeners = ["--listen", node.data, "--admin", node.admin, "--peer", node.peer]
    flags = ["--grants", "keep", "--trust-included", *listeners]
    node.run("backup", "restore", work / "backup", "--seal-key", seal_key, *flags)
    node.configure(STDIO)
    node.serve(stack).run("lock", "remove", node.json("lock", "list")[0]["id"])
    check(node, tokens)
    print("restored: the same")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder, ExitStack() as processes:
        main(sys.argv[1], sys.argv[2], Path(folder), processes)
