"""Replaces the audit log's key on three nodes under load, and checks the log with all three verifiers.

    keys.py PROGRAMS WORK [OLD_VERIFIER]

Needs `softhsm2`, `opensc`, `openssl` and `node`, and the Python packages `blake3` and `cryptography`.
OLD_VERIFIER is the `tollbook-verify` or `tollbook` of an earlier release. It must accept the unchanged log.
"""

import http.client
import json
import random
import shutil
import subprocess
import sys
import threading
import time
from base64 import b64decode, b64encode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "kit"))
from mcp_kit import McpServer
from tollbook_kit import Failure, Node, free_port, run, secret_file, start_cluster, wait_until

TREE = Path(__file__).resolve().parents[2]
PROGRAMS, WORK = Path(sys.argv[1]).absolute(), Path(sys.argv[2]).absolute() / "keys"
MODULE = "/usr/lib/softhsm/libsofthsm2.so"
PLUGIN, HSM_IS_DOWN = WORK / "seal-pkcs11", WORK / "hsm-is-down"
PKCS8_PREFIX = bytes.fromhex("302e020100300506032b657004220420")
KILLS = 8
META = {"io.modelcontextprotocol/protocolVersion": "2026-07-28", "io.modelcontextprotocol/clientCapabilities": {}}


def expect(holds: object, what: str) -> None:
    if not holds:
        raise Failure(what)


def attempt(node: Node, *words: str) -> tuple[int, str]:
    """The exit code and all output of a command that may fail."""
    done = subprocess.run([node.binary, *words, "--dir", node.dir], capture_output=True, text=True, timeout=90)
    return done.returncode, done.stdout + done.stderr


def expect_refusal(node: Node, text: str, *words: str) -> None:
    code, said = attempt(node, *words)
    expect(code and text in said, f"`{' '.join(words)}` did not fail with `{text}`: {said}")


def make_calls(node: Node, grant: Any, done: threading.Event) -> int:
    connection, count = http.client.HTTPConnection(node.data, timeout=60), 0
    headers = {"Authorization": f"Bearer {grant['token']}", "Content-Type": "application/json"}
    headers |= {"Accept": "application/json, text/event-stream", "MCP-Protocol-Version": "2026-07-28"}
    headers |= {"Mcp-Method": "tools/call", "Mcp-Name": "work"}
    call = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "work", "_meta": META}}
    while not done.wait(0.005):
        connection.request("POST", urlsplit(grant["endpoint"]).path, json.dumps(call), headers)
        answer = connection.getresponse().read()
        expect(json.loads(answer).get("result", {}).get("content") == [], f"a call failed: {answer!r}")
        count += 1
    return count


@contextmanager
def load(nodes: list[Node], grant: Any, what: str) -> Iterator[None]:
    """Calls through each node. No call may fail."""
    done = threading.Event()
    with ThreadPoolExecutor(len(nodes)) as pool:
        callers = [pool.submit(make_calls, node, grant, done) for node in nodes]
        try:
            yield
        finally:
            done.set()
        print(f"{what}: {sum(caller.result() for caller in callers)} calls, none failed", flush=True)


def start_hsm() -> None:
    """Creates a token with an RSA key for data keys and an Ed25519 key, and installs the shipped plugin."""
    (WORK / "tokens").mkdir()
    env = {"SOFTHSM2_CONF": str(WORK / "softhsm2.conf")}
    (WORK / "softhsm2.conf").write_text(f"directories.tokendir = {WORK}/tokens\n")
    run("softhsm2-util", "--init-token", "--free", "--label", "gate", "--pin", "1234", "--so-pin", "5678", env=env)
    tool = ["pkcs11-tool", "--module", MODULE, "--token-label", "gate", "--login", "--pin", "1234", "--keypairgen"]
    for key, kind in [("01", "rsa:2048"), ("02", "EC:edwards25519")]:
        run(*tool, "--key-type", kind, "--id", key, env=env)
    shutil.copy(TREE / "deploy/seal-pkcs11", PLUGIN)
    PLUGIN.chmod(0o700)
    settings = f"MODULE={MODULE}\nTOKEN=gate\nKEY=01\nPIN_FILE={secret_file(WORK / 'pin', '1234')}\n"
    settings += f"export SOFTHSM2_CONF={WORK}/softhsm2.conf\n[ ! -e {HSM_IS_DOWN} ] || sleep 60\n"
    Path(f"{PLUGIN}.conf").write_text(settings)


def checkpoint(node: Node) -> str:
    return (node.dir / "log/checkpoint").read_text()


def wait_for_checkpoint(node: Node) -> None:
    """Waits until the node has a checkpoint by the current key."""
    key_id = bytes.fromhex(node.json("log-key", "show")["key"].split("+")[1])
    wait_until(lambda: b64decode(checkpoint(node).splitlines()[4].split()[2]).startswith(key_id))


def private_key(node: Node) -> str:
    return (node.dir / "keys/log.key").read_text().strip()


def wait_for_key(nodes: list[Node]) -> str:
    """Waits until each node has the current private key, and returns it."""
    key_id = nodes[0].json("log-key", "show")["key"].split("+")[1]
    wait_until(lambda: all(f"+{key_id}+" in private_key(node) for node in nodes))
    return private_key(nodes[0])


def save(path: Path, name: str) -> Path:
    return Path(shutil.copy(path, WORK / name))


def copy_log(node: Node, name: str) -> Path:
    """Copies a running node's log: the checkpoints first, so that the segments cover them."""
    copy = WORK / name
    (copy / "checkpoints").mkdir(parents=True)
    shutil.copy(node.dir / "log/checkpoint", copy)
    size = int((copy / "checkpoint").read_text().splitlines()[1])
    for note in (node.dir / "log/checkpoints").glob("*.note"):
        if int(note.stem) <= size:
            shutil.copy(note, copy / "checkpoints")
    shutil.copytree(node.dir / "log/seg", copy / "seg")
    return copy


def expect_result(log: Path, trust: Path, expected: str) -> None:
    """`expected` is `accepted`, or a result with its failed check."""

    def output(*command: str | Path) -> str:
        return subprocess.run(command, capture_output=True, text=True).stdout.strip()

    report = json.loads(output(PROGRAMS / "tollbook-verify", log, "--trust", trust, "--json"))
    results = [
        f"{report['verdict']} {report.get('finding', {}).get('check', '')}".strip(),
        output(sys.executable, "-B", TREE / "storage/audit/check.py", log, trust).removesuffix(" missing_checkpoints"),
        output("node", TREE / "tests/custody/verify.mjs", log, trust),
    ]
    allowed = ["valid", "exceptions"] if expected == "accepted" else [expected]
    expect(len(set(results)) == 1 and results[0] in allowed, f"{log.name} with {trust.name}: {results}")
    print(f"Rust, Python and JavaScript on {log.name} with {trust.name}: {results[0]}", flush=True)


def sign_with(log: Path, private: str, name: str) -> Path:
    """A copy of a log in which this key has signed the newest checkpoint. The nodes' cosignatures stay."""
    copy = Path(shutil.copytree(log, WORK / name))
    _, _, origin, key_id, seed = private.split("+", 4)
    body, lines = (copy / "checkpoint").read_text().split("\n\n")
    (WORK / "key.der").write_bytes(PKCS8_PREFIX + b64decode(seed)[1:])
    (WORK / "body").write_text(f"{body}\n")
    files = ["-inkey", f"{WORK}/key.der", "-in", f"{WORK}/body", "-out", f"{WORK}/signature"]
    run("openssl", "pkeyutl", "-sign", "-rawin", "-keyform", "DER", *files)
    signature = b64encode(bytes.fromhex(key_id) + (WORK / "signature").read_bytes()).decode()
    cosigned = [line for line in lines.splitlines() if line.split()[1] not in (origin, "tollbook/key-change")]
    for file in ["checkpoint", f"checkpoints/{body.splitlines()[1]}.note"]:
        (copy / file).write_text("\n".join([body, "", f"— {origin} {signature}", *cosigned, ""]))
    return copy


def check_planned_changes(nodes: list[Node], grant: Any, trust: Path) -> list[str]:
    """Returns the retired private keys."""
    one, two, three = nodes
    retired = [private_key(one)]
    with load(nodes, grant, "two changes of the key, the second into SoftHSM"):
        time.sleep(2)
        known = save(one.dir / "log/checkpoint", "known.note")
        if len(sys.argv) > 3:
            words = [] if "verify" in Path(sys.argv[3]).name else ["audit", "verify"]
            run(sys.argv[3], *words, copy_log(one, "unchanged"), "--trust", trust)
            print("the earlier release's verifier accepts the log before the first change")
        two.run("log-key", "rotate")
        retired.append(wait_for_key(nodes))
        time.sleep(2)
        expect_refusal(one, "public-key 77", "log-key", "rotate", "--plugin-key", "77")
        expect_refusal(one, "TB-ADMIN-LOG-KEY", "log-key", "rotate", "--plugin-key", "01")
        expect_refusal(one, "TB-ADMIN-LOG-KEY-CHOICE", "log-key", "rotate", "--plugin-key=--help")
        three.run("log-key", "rotate", "--plugin-key", "02")
        expect_refusal(one, "create a new one", "log-key", "rotate", "--plugin-key", "02")
        expect_refusal(one, "--file", "log-key", "rotate")
        wait_for_checkpoint(one)
        wait_until(lambda: not any(private_key(node) for node in nodes))
        first = checkpoint(one)
        wait_until(lambda: checkpoint(one) != first)
    log = copy_log(one, "rotated")
    expect_result(log, trust, "accepted")
    run(PROGRAMS / "tollbook-verify", log, "--trust", trust, "--known", known)
    for number, key in enumerate(retired):
        forged = sign_with(log, key, f"signed-by-retired-key-{number}")
        for file in [trust, save(one.dir / "trust.policy", "all-keys.policy")]:
            expect_result(forged, file, "tampered retired_key")
    proof = secret_file(WORK / "proof", run(one.binary, "audit", "prove", one.dir, "--index", "1"))
    run(PROGRAMS / "tollbook-verify", "check-proof", proof, "--trust", trust)
    changes = [change["action"] for change in one.json("audit", "changes")]
    expect(changes.count("log_key_rotate") == 2, f"`audit changes` has {changes}")
    return retired


def check_failing_hsm(nodes: list[Node], grant: Any) -> None:
    with load(nodes, grant, "the HSM hangs and comes back"):
        HSM_IS_DOWN.touch()
        wait_until(lambda: any("cannot sign checkpoints" in node.output() for node in nodes))
        stalled = checkpoint(nodes[0])
        expect_refusal(nodes[0], "log_key", "doctor")
        expect(checkpoint(nodes[0]) == stalled, "a checkpoint was signed without the HSM")
        HSM_IS_DOWN.unlink()
        wait_until(lambda: checkpoint(nodes[0]) != stalled)


def check_backup(node: Node, trust: Path, keys: list[str]) -> None:
    backup = WORK / "backup"
    node.run("backup", "create", backup)
    run(node.binary, "backup", "verify", backup, "--trust", trust)
    encoded = [key.split("+", 4)[4] for key in keys]
    secrets = [text.encode() for text in encoded] + [b64decode(text)[1:] for text in encoded]
    for file in [*backup.rglob("*"), *node.dir.rglob("*"), node.log]:
        if file != node.dir / "keys/log.key" and file.is_file():
            data = file.read_bytes()
            expect(not any(secret in data for secret in secrets), f"{file} has a private key")
    addresses = [word for flag in ("--listen", "--admin", "--peer") for word in (flag, f"127.0.0.1:{free_port()}")]
    flags = ["--grants", "drop", "--trust", str(trust), *addresses]
    run(node.binary, "backup", "restore", backup, "--dir", WORK / "restored", *flags)
    expect((WORK / "restored/keys/log.key").read_text(), "the restored log has no key of its own")


def check_crashes(nodes: list[Node], trust: Path) -> list[str]:
    """A node misses a change, and then nodes are killed during changes. Returns the private keys."""
    one, _, three = nodes
    three.kill()
    wait_until(lambda: attempt(one, "log-key", "rotate", "--file")[0] == 0)
    three.serve()
    keys = [wait_for_key(nodes)]
    for _ in range(KILLS):
        with ThreadPoolExecutor(1) as pool:
            pool.submit(attempt, one, "log-key", "rotate")
            time.sleep(random.uniform(0, 0.06))
            victims = random.sample(nodes, random.randint(1, 3))
            for node in victims:
                node.kill()
            for node in victims:
                node.start()
        for node in victims:
            node.wait_for_output(Node.READY)
        keys.append(wait_for_key(nodes))
    one.run("log-key", "rotate")
    keys.append(wait_for_key(nodes))
    wait_for_checkpoint(one)
    print(f"{KILLS} changes with kills, of which {len(set(keys)) - 2} took effect")
    expect_result(copy_log(one, "killed"), trust, "accepted")
    return keys


def check_lost_key(node: Node, trust: Path) -> None:
    """The last node of the cluster has lost its key too."""
    recover = [node.binary, "recover", "--dir", node.dir, "--from-survivor"]
    subprocess.run(recover, input=checkpoint(node).splitlines()[0], text=True, capture_output=True, check=True)
    (node.dir / "keys/log.key").write_text("")
    node.serve()
    expect_refusal(node, "log-key rotate --leaked", "doctor")
    expect_refusal(node, "--leaked", "log-key", "rotate")
    node.run("log-key", "rotate", "--leaked")
    wait_for_checkpoint(node)
    log = copy_log(node, "leaked")
    expect_result(log, trust, "incomplete outdated_trust")
    expect_result(log, secret_file(WORK / "new.policy", node.run("log-key", "show", "--trust-file")), "accepted")


def check_admin_token(node: Node) -> None:
    former = save(node.dir / "admin.token", "former.token")
    rotated = node.json("admin-token", "rotate")
    expect(rotated["token_id"] in (node.dir / "admin.token").read_text(), "the file lacks the new token")
    for _ in range(2):
        expect_refusal(node, "TB-ADMIN-TOKEN", "status", "--token-file", str(former))
        expect("admin_token_rotate" in node.run("audit", "changes"), "the rotation is not recorded")
        node.kill()
        node.serve()


def main() -> None:
    shutil.rmtree(WORK, ignore_errors=True)
    WORK.mkdir(parents=True)
    start_hsm()
    with ExitStack() as stack:
        nodes = start_cluster(stack, PROGRAMS / "tollbook", WORK, env=lambda _: {"TOLLBOOK_SEAL_PROGRAM": str(PLUGIN)})
        one = nodes[0]
        wait_until(lambda: "2-of-3" in (one.dir / "trust.policy").read_text())
        trust = save(one.dir / "trust.policy", "first.policy")
        one.run("server", "add", "work", "--url", McpServer(stack, ["work"]).url)
        one.apply_policy("all", {"version": "1", "default": "allow"})
        grant = one.create_grant("load", "work", "all")
        keys = check_planned_changes(nodes, grant, trust)
        check_failing_hsm(nodes, grant)
        late = Node(one.binary, WORK / "late", one, one.env).serve(stack)
        wait_until(lambda: (late.dir / "log/checkpoint").exists() and (late.dir / "trust.policy").read_text())
        expect(not private_key(late), "a node got a private key that is in the HSM")
        one.run("cluster", "remove", late.name)
        late.kill()
        keys += check_crashes(nodes, trust)
        check_backup(one, trust, keys)
        for node in nodes:
            node.kill()
        check_lost_key(one, trust)
        check_admin_token(one)
    print("keys: passed")


if __name__ == "__main__":
    main()
