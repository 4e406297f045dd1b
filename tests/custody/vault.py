"""Follows docs/how-to/credentials.md with a real Vault and its agent, then rotates secrets and seals Vault.

    vault.py PROGRAMS WORK

Needs `vault`, `curl` and `jq`. The page's blocks run without `sudo`, and with their paths under WORK.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
import urllib.error
import urllib.request
from base64 import b64encode
from contextlib import ExitStack
from pathlib import Path
from typing import Any, ClassVar

from http_kit import Request, Response
from mcp_kit import McpServer
from tollbook_kit import Failure, Node, Process, free_port, run, secret_file, wait_until

TREE = Path(__file__).resolve().parents[2]
PROGRAMS, WORK = Path(sys.argv[1]).absolute(), Path(sys.argv[2]).absolute()
PORT = free_port()
ADDRESS = f"https://127.0.0.1:{PORT}"
DATA, SECRETS, TLS = WORK / "data", WORK / "data-secrets", WORK / "tls"
PLUGIN, TOKEN = WORK / "bin/seal-transit", DATA / "vault/token"
FIRST_KEY, SECOND_KEY, STORED_KEY = "first-api-key-4f1c", "second-api-key-9b2e", "stored-api-key-77d0"
META = {"io.modelcontextprotocol/protocolVersion": "2026-07-28", "io.modelcontextprotocol/clientCapabilities": {}}
REPLACEMENTS = {
    "sudo -u tollbook ": "",
    "sudo ": "",
    "-o tollbook ": "",
    "https://vault.example.com:8200": ADDRESS,
    "/etc/tollbook/tollbook.toml": f"{DATA}/tollbook.toml",
    "/etc/tollbook": str(WORK),
    "/var/lib/tollbook": str(DATA),
    "/usr/local/bin": str(PLUGIN.parent),
    "/usr/share/doc/tollbook/examples": f"{TREE}/deploy",
}


class Upstream(McpServer):
    """An MCP server that notes the credential of each call."""

    credentials: ClassVar[list[str]] = []

    def respond(self, request: Request) -> Response:
        if b'"tools/call"' in request.body:
            self.credentials.append(request.headers.get("Authorization", "").removeprefix("Bearer "))
        return super().respond(request)


class Page:
    """The code blocks of the guide that have not run yet."""

    def __init__(self) -> None:
        text = (TREE / "docs/how-to/credentials.md").read_text().partition("## Use secrets from Vault")[2]
        text = re.sub("|".join(map(re.escape, REPLACEMENTS)), lambda found: REPLACEMENTS[found[0]], text)
        self.blocks: list[tuple[str, str]] = re.findall(r"^```([^\n]+)\n(.*?)^```", text, re.M | re.S)

    def take(self, text: str) -> str:
        """Runs the blocks before the one that has `text`, and returns that one."""
        while True:
            fence, body = self.blocks.pop(0)
            if text in body:
                return body
            if target := re.search(r" (file|append)=(.+)", fence):
                with Path(target[2]).open("w" if target[1] == "file" else "a") as file:
                    file.write(body)
            else:
                shell(body)


def shell(script: str) -> None:
    run("bash", "-e", "-o", "pipefail", "-c", script, timeout=120)


def expect(holds: object, what: str) -> None:
    if not holds:
        raise Failure(what)


def passed(what: str) -> None:
    print(f"ok  {what}", flush=True)


def sent_credential(grant: Any) -> str | None:
    """Makes a call, and returns the credential that the server received. None if the call was rejected."""
    headers = {"Authorization": f"Bearer {grant['token']}", "Content-Type": "application/json"}
    headers |= {"Accept": "application/json, text/event-stream", "MCP-Protocol-Version": "2026-07-28"}
    headers |= {"Mcp-Method": "tools/call", "Mcp-Name": "work"}
    call = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "work", "_meta": META}}
    request = urllib.request.Request(grant["endpoint"], json.dumps(call).encode(), headers)
    Upstream.credentials.clear()
    try:
        urllib.request.urlopen(request, timeout=30).read()
    except urllib.error.HTTPError as error:
        error.close()
    return Upstream.credentials[0] if Upstream.credentials else None


def start_vault(stack: ExitStack) -> str:
    """Returns the unseal key. A development server has a KV engine at `secret`."""
    TLS.mkdir()
    flags = ["-dev-tls", f"-dev-tls-cert-dir={TLS}", f"-dev-listen-address=127.0.0.1:{PORT}"]
    server = Process(WORK / "vault.log", "vault", "server", *flags).start(stack)
    server.wait_for_output("Root Token: ")
    return server.wait_for_output(r"(?<=Unseal Key: )\S+")


def plugin(*arguments: str, stdin: bytes = b"", path: str = os.defpath) -> subprocess.CompletedProcess[bytes]:
    command = [str(PLUGIN), *arguments]
    return subprocess.run(command, input=stdin, capture_output=True, env={"PATH": path}, timeout=20, check=False)


def expect_plugin_error(text: str, *arguments: str, stdin: bytes = b"") -> None:
    done = plugin(*arguments, stdin=stdin)
    expect(done.returncode and not done.stdout and text in done.stderr.decode(), f"expected `{text}`: {done}")
    for secret in filter(None, [TOKEN.read_bytes(), stdin, b64encode(stdin)]):
        expect(secret not in done.stderr, f"the error of `{arguments[0]}` has a secret")


def check_files(page: Page, node: Node, grant: Any, url: str) -> None:
    shell(page.take("server set shop"))
    expect(sent_credential(grant) == FIRST_KEY, "the server did not get the key from Vault")
    passed("a call carries the key that the agent wrote")

    secret_file(WORK / "new.key", f"{SECOND_KEY}\n")
    shell(page.take("kv put"))
    start, calls = time.monotonic(), 0
    while (sent := sent_credential(grant)) != SECOND_KEY:
        expect(sent == FIRST_KEY, "a call failed during the rotation")
        expect(time.monotonic() - start < 30, "the new key was not used within 30 s")
        calls += 1
        time.sleep(0.05)
    passed(f"the rotated key is used after {time.monotonic() - start:.1f} s, and none of {calls} calls failed")

    add = [str(node.binary), "server", "add", "token", "--url", url, "--header", f"Authorization: file:{TOKEN}"]
    done = subprocess.run(add, capture_output=True, text=True, timeout=60, check=False)
    if done.returncode == 0:
        expect(sent_credential(node.create_grant("token", "token", "all")) is None, "the agent's token was sent")
    expect("inside the node's data directory" in done.stdout + done.stderr + node.output(), f"no reason: {done}")
    passed("a `file:` reference cannot read the agent's token")


def check_plugin() -> None:
    """Runs the plugin by itself, with programs that record their command lines and variables."""
    key, recorders, record = os.urandom(32), WORK / "recorders", WORK / "command-lines"
    recorders.mkdir()
    for name in ("base64", "cat", "curl", "jq", "tr"):
        script = f'#!/bin/sh\n{{ echo "$0 $*"; export -p; }} >>{record}\nexec {shutil.which(name)} "$@"\n'
        secret_file(recorders / name, script).chmod(0o700)
    wrapped = plugin("wrap", stdin=key, path=str(recorders)).stdout
    expect(plugin("unwrap", stdin=wrapped, path=str(recorders)).stdout == key, "unwrap did not return the key")
    for secret in (TOKEN.read_bytes(), b64encode(key)):
        expect(secret not in record.read_bytes(), "a command line or a variable has a secret")

    expect_plugin_error("not wrapped by Transit", "unwrap", stdin=b'\0"\n' + key)
    expect_plugin_error("(400)", "unwrap", stdin=b"vault:v1:" + b64encode(key + key))
    expect_plugin_error("(403)", "sign", "another-key", stdin=key)
    expect_plugin_error("a key's name", "public-key", "../keys/tollbook")
    expect_plugin_error("usage", "encrypt")
    passed("the plugin shows neither token nor key in command lines, variables or errors")


def wait_for_checkpoint(node: Node, grant: Any) -> None:
    file = node.dir / "log/checkpoint"
    before = file.read_text()
    wait_until(lambda: sent_credential(grant) and file.read_text() != before)


def wait_for_one_data_key(node: Node) -> None:
    wait_until(lambda: re.search(r"^data keys\D+\d+\D*$", node.run("seal", "status"), re.M))


def restart(node: Node, stored: Any) -> None:
    """Requires that the node decrypts its credential again. The plugin can finish after the line `ready`."""
    node.stop()
    node.serve().wait_until(lambda: sent_credential(stored) == STORED_KEY, "decrypt the stored credential")


def check_transit(page: Page, node: Node, stored: Any) -> None:
    rotate = page.take("seal rotate")
    settings = Path(f"{PLUGIN}.conf")
    expect_plugin_error("check ADDRESS and CA_FILE", "wrap", stdin=os.urandom(32))
    settings.write_text(f"{settings.read_text()}CA_FILE={TLS}/vault-ca.pem\n")
    check_plugin()
    restart(node, stored)
    shell(rotate)
    wait_for_one_data_key(node)
    (DATA / "keys/seal.key").unlink()
    wait_until(lambda: not (DATA / "keys/log.key").read_text())
    restart(node, stored)
    wait_for_checkpoint(node, stored)
    passed("without key files, the node decrypts credentials and signs checkpoints")

    for name in ("tollbook", "tollbook-log"):
        run("vault", "write", "-f", f"transit/keys/{name}/rotate")
    node.run("seal", "rotate")
    wait_for_one_data_key(node)
    run("vault", "write", "transit/keys/tollbook/config", "min_decryption_version=2")
    restart(node, stored)
    wait_for_checkpoint(node, stored)
    passed("both keys can be rotated in Transit, and the former version of `tollbook` retired")


def check_sealed_vault(node: Node, grant: Any, stored: Any, unseal_key: str) -> None:
    run("vault", "operator", "seal")
    node.wait_until(lambda: sent_credential(grant) and "cannot sign checkpoints" in node.output())
    # Longer than the agent's interval.
    deadline = time.monotonic() + 12
    while time.monotonic() < deadline:
        expect((sent_credential(grant), sent_credential(stored)) == (SECOND_KEY, STORED_KEY), "a call failed")
        time.sleep(0.5)
    passed("while Vault is sealed, a running node serves calls")

    node.kill()
    node.start().wait_for_port(node.data_port)
    node.wait_for_output("check whether the server is sealed")
    expect(sent_credential(stored) is None, "a node decrypted a credential without Vault")
    run("vault", "write", "sys/unseal", f"key=@{secret_file(WORK / 'unseal.key', unseal_key)}")
    wait_until(lambda: sent_credential(stored) == STORED_KEY)
    wait_for_checkpoint(node, stored)
    passed("a node that starts meanwhile recovers by itself when Vault is unsealed")


def check_no_secrets(node: Node, tokens: list[str]) -> None:
    node.run("backup", "create", WORK / "backup")
    secrets = [*tokens, FIRST_KEY, SECOND_KEY, STORED_KEY, (DATA / "vault/secret-id").read_text()]
    for file in [node.log, *(WORK / "backup").rglob("*"), *(DATA / "log").rglob("*")]:
        if file.is_file():
            expect(not any(secret.encode() in file.read_bytes() for secret in secrets), f"{file} has a secret")
    passed("no token or API key is in the process log, the audit log or a backup")


def main() -> None:
    os.chdir(WORK)
    PLUGIN.parent.mkdir()
    # The developer's own Vault must not be reached, nor their token replaced.
    for name in [name for name in os.environ if name.startswith(("VAULT_", "TOLLBOOK_"))]:
        del os.environ[name]
    os.environ.update(HOME=str(WORK), VAULT_ADDR=ADDRESS, VAULT_CACERT=f"{TLS}/vault-ca.pem", TOLLBOOK_DIR=str(DATA))
    os.environ["PATH"] = f"{PROGRAMS}:{os.environ['PATH']}"
    page = Page()
    with ExitStack() as stack:
        url = Upstream(stack, ["work"]).url
        unseal_key = start_vault(stack)
        run("vault", "kv", "put", "-mount=secret", "tollbook/shop", f"key=@{secret_file(WORK / 'key', FIRST_KEY)}")
        node = Node(PROGRAMS / "tollbook", DATA).serve(stack)
        trust = shutil.copy(DATA / "trust.policy", WORK)
        node.apply_policy("all", {"version": "1", "default": "allow"})
        node.run("credential", "set", "key", "--from", f"file:{secret_file(WORK / 'key', STORED_KEY)}")
        node.run("server", "add", "shop", "--url", url)
        node.run("server", "add", "stored", "--url", url, "--header", "Authorization: Bearer {stored:key}")
        grant, stored = node.create_grant("shop", "shop", "all"), node.create_grant("stored", "stored", "all")

        agent = Process(WORK / "agent.log", *shlex.split(page.take("vault agent"))).start(stack)
        agent.wait_until(lambda: TOKEN.exists() and (SECRETS / "shop.key").exists())
        check_files(page, node, grant, url)
        check_transit(page, node, stored)
        expect(not page.blocks, f"the page has blocks that did not run: {page.blocks}")
        check_sealed_vault(node, grant, stored, unseal_key)

        former = TOKEN.read_text()
        run("vault", "token", "revoke", "-mode=path", "auth/approle")
        expect_plugin_error("(403)", "wrap", stdin=os.urandom(32))
        agent.kill()
        agent.start().wait_until(lambda: TOKEN.read_text() != former)
        wait_for_checkpoint(node, stored)
        passed("the plugin uses the agent's new token without a restart of the node")

        check_no_secrets(node, [former, TOKEN.read_text()])
        node.stop()
        run(PROGRAMS / "tollbook-verify", DATA, "--trust", trust)
        passed("the audit log verifies with its first trust file")
    print("vault: passed")


if __name__ == "__main__":
    main()
