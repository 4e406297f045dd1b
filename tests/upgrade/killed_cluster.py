#!/usr/bin/env python3
"""killed_cluster.py TOLLBOOK OUT.tar.gz NUMBER

Stores the data directories of three nodes of an earlier release after `kill -9`. The third node
was killed earlier, and lacks the later entries. No node has flushed the state of its last entries.

Members know each other by address, so the nodes listen on `127.77.NUMBER.1` to `.3`, and the test
in `node/cli/tests/admin/earlier_clusters.rs` starts them there. Each release needs a number of its own.
"""

import json
import sys
import tarfile
import tempfile
import urllib.request
from contextlib import ExitStack
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "kit"))
from mcp_kit import McpServer
from tollbook_kit import Process, run, secret_file

CALLS_ON_ALL_NODES = 3
CALLS_ON_TWO_NODES = 4
POLICY = {
    "version": "1",
    "default": "deny",
    "tools": {"pay": {"limits": [{"counter": "payments", "window": "day", "max": 1000, "scope": "grant"}]}},
}
DATA_PORT, ADMIN_PORT, PEER_PORT = 17300, 17301, 17302


def start_node(stack: ExitStack, binary: str, work: Path, number: int, host: str) -> Process:
    folder = work / f"n{number}"
    first = ["--dir", str(work / "n1")]
    listeners = ["--listen", f"{host}:{DATA_PORT}", "--admin", f"{host}:{ADMIN_PORT}", "--peer", f"{host}:{PEER_PORT}"]
    if number == 1:
        run(binary, "init", *first, *listeners, "--origin", "earlier.example")
    else:
        token = secret_file(work / "join.token", run(binary, "cluster", "token", *first))
        member = f"{host.rpartition('.')[0]}.1:{PEER_PORT}"
        run(binary, "join", member, "--dir", folder, "--name", folder.name, "--token-file", token, *listeners)
    node = Process(work / f"n{number}.log", binary, "serve", "--dir", folder).start(stack)
    node.wait_for_output("ready data=")
    if number > 1:
        run(binary, "cluster", "promote", folder.name, *first)
    return node


def call(url: str, token: str, tool: str) -> None:
    message = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": tool, "arguments": {"to": "a"}}}
    headers = {
        "Authorization": f"Bearer {token}",
        "Content-Type": "application/json",
        "Accept": "application/json, text/event-stream",
    }
    with urllib.request.urlopen(urllib.request.Request(url, json.dumps(message).encode(), headers)) as response:
        response.read()


def without_owner(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
    # RocksDB's own logs name the machine, and no node reads them.
    if Path(member.name).name.startswith("LOG"):
        return None
    return member.replace(uid=0, gid=0, uname="", gname="", deep=False)


def main(binary: str, out: str, number: str) -> None:
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        server = McpServer(stack, ["pay", "erase"])
        nodes = [start_node(stack, binary, work, at, f"127.77.{number}.{at}") for at in (1, 2, 3)]

        def tollbook(*words: str | Path) -> str:
            return run(binary, *words, "--dir", work / "n1")

        def create_grant(name: str) -> dict[str, str]:
            words = ["grant", "create", name, "--server", "bank", "--policy", "payments", "--user", "anna"]
            grant: dict[str, str] = json.loads(tollbook(*words, "--expires", "3650d", "--output", "json"))
            return grant

        (work / "policy.json").write_text(json.dumps(POLICY))
        tollbook("server", "add", "bank", "--url", server.url)
        tollbook("policy", "apply", "payments", work / "policy.json")
        kept, revoked = create_grant("kept"), create_grant("revoked")
        server_id = json.loads(tollbook("server", "show", "bank", "--output", "json"))["id"]
        url = f"http://127.77.{number}.1:{DATA_PORT}/mcp/{server_id}/"
        for _ in range(CALLS_ON_ALL_NODES):
            call(url, kept["token"], "pay")
        nodes[2].kill()
        for _ in range(CALLS_ON_TWO_NODES):
            call(url, kept["token"], "pay")
        call(url, kept["token"], "erase")
        tollbook("grant", "revoke", "revoked")
        nodes[0].kill()
        nodes[1].kill()

        (work / "tokens.json").write_text(json.dumps({"kept": kept["token"], "revoked": revoked["token"]}))
        with tarfile.open(out, "w:gz") as archive:
            for name in ("n1", "n2", "n3", "tokens.json"):
                archive.add(work / name, name, filter=without_owner)


if __name__ == "__main__":
    main(*sys.argv[1:])
