"""Service account tokens of a real Kubernetes API server, through three nodes and a key rotation."""

import base64
import json
import re
import secrets
import ssl
import sys
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from mcp_kit import McpServer
from tollbook_kit import Node, Process, free_port, run, secret_file, start_cluster

SUBJECT = "system:serviceaccount:billing:agent"
VERSION = "2026-07-28"
META = {"io.modelcontextprotocol/protocolVersion": VERSION, "io.modelcontextprotocol/clientCapabilities": {}}
ARGUMENTS = {"charge_id": "ch_105", "amount": 50, "reason": "requested_by_customer"}
# Responds to every request, with its process ID as the result of a call.
STDIO_SERVER = """
import json, os, sys
for request in map(json.loads, sys.stdin):
    result = {"protocolVersion": "2025-11-25", "capabilities": {"tools": {}}, "serverInfo": {"name": "s"}}
    if request["method"] == "tools/list":
        result = {"tools": [{"name": "pid", "inputSchema": {"type": "object"}}]}
    elif request["method"] == "tools/call":
        result = {"content": [{"type": "text", "text": f"pid {os.getpid()}"}]}
    if "id" in request:
        print(json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": result}), flush=True)
"""


class ApiServer:
    def __init__(self, work: Path, stack: ExitStack) -> None:
        self.work, self.stack, self.token, self.port = work, stack, secrets.token_hex(), free_port()
        self.url, self.ca_file = f"https://127.0.0.1:{self.port}", work / "certificates/apiserver.crt"
        self.etcd, self.keys = f"http://127.0.0.1:{free_port()}", list[Path]()
        secret_file(work / "tokens.csv", f"{self.token},test,test,system:masters\n")
        urls = [f"--listen-client-urls={self.etcd}", f"--advertise-client-urls={self.etcd}"]
        urls.append(f"--listen-peer-urls=http://127.0.0.1:{free_port()}")
        Process(work / "etcd.log", "etcd", f"--data-dir={work}/etcd", *urls).start(stack)
        self.start_with_new_key()

    def start_with_new_key(self) -> None:
        """The new key signs, and the earlier ones are still published."""
        self.keys.append(self.work / f"accounts-{len(self.keys)}.key")
        run("openssl", "genrsa", "-out", self.keys[-1], "2048")
        options = (
            f"--etcd-servers={self.etcd} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 "
            f"--secure-port={self.port} --cert-dir={self.ca_file.parent} --endpoint-reconciler-type=none "
            f"--service-cluster-ip-range=10.96.0.0/24 --token-auth-file={self.work}/tokens.csv "
            f"--authorization-mode=RBAC --service-account-issuer={self.url} "
            f"--service-account-signing-key-file={self.keys[-1]}"
        ).split()
        options += [f"--service-account-key-file={key}" for key in self.keys]
        self.process = Process(self.work / "kube-apiserver.log", "kube-apiserver", *options).start(self.stack)
        self.process.timeout = 180
        self.process.wait_until(self.is_ready)

    def request(self, path: str, body: object = None) -> bytes:
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        request = urllib.request.Request(self.url + path, json.dumps(body).encode() if body else None, headers)
        context = ssl.create_default_context(cafile=self.ca_file)
        with urllib.request.urlopen(request, timeout=60, context=context) as response:
            return bytes(response.read())

    def is_ready(self) -> bool:
        try:
            return bool(self.request("/readyz"))
        except OSError:
            time.sleep(0.5)
            return False

    def set_up(self) -> None:
        """Publishes the keys, as the manual says, and creates the account `agent` in two namespaces."""
        binding = {
            "metadata": {"name": "issuer-discovery"},
            "roleRef": {"kind": "ClusterRole", "name": "system:service-account-issuer-discovery"},
            "subjects": [{"kind": "Group", "name": "system:unauthenticated"}],
        }
        self.request("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding)
        for namespace in ("billing", "other"):
            self.request("/api/v1/namespaces", {"metadata": {"name": namespace}})
            self.request(f"/api/v1/namespaces/{namespace}/serviceaccounts", {"metadata": {"name": "agent"}})

    def issue(self, namespace: str, audience: str = "tollbook") -> str:
        spec = {"audiences": [audience], "expirationSeconds": 600}
        issued = self.request(f"/api/v1/namespaces/{namespace}/serviceaccounts/agent/token", {"spec": spec})
        return str(json.loads(issued)["status"]["token"])


def key_id(token: str) -> Any:
    return json.loads(base64.urlsafe_b64decode(token.split(".")[0] + "=="))["kid"]


def call(node: Node, token: str) -> str:
    """Returns `ok`, or the status and body of a failed call."""
    params = {"name": "create_refund", "arguments": ARGUMENTS, "_meta": META}
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params})
    headers = {
        "Authorization": f"Bearer {token}",
        "Content-Type": "application/json",
        "Accept": "application/json, text/event-stream",
        "MCP-Protocol-Version": VERSION,
        "Mcp-Method": "tools/call",
        "Mcp-Name": "create_refund",
    }
    request = urllib.request.Request(f"http://{node.data}/mcp/shop/", body.encode(), headers)
    try:
        with urllib.request.urlopen(request, timeout=60) as response:
            text = response.read().decode()
    except urllib.error.HTTPError as error:
        return f"{error.code} {error.read().decode()}"
    return "ok" if '"result"' in text and '"isError":true' not in text else f"200 {text}"


def start_gateway(binary: str, work: Path, stack: ExitStack) -> list[Node]:
    nodes = start_cluster(stack, binary, work, env=lambda _: {"TOLLBOOK_STDIO_MODE": "unconfined"})
    nodes[0].run("server", "add", "shop", "--url", McpServer(stack, ["create_refund"]).url)
    nodes[0].apply_policy("open", {"version": "1", "default": "allow"})
    return nodes


def check_forwarding(api: ApiServer, nodes: list[Node]) -> None:
    """A stdio server's session stays on its first node, so the other nodes forward its requests."""
    nodes[0].run("server", "add", "local", "--stdio", "--", sys.executable, "-c", STDIO_SERVER)
    nodes[0].run("grant", "add-server", "billing", "local", "--policy", "open")
    headers = {"Content-Type": "application/json", "Accept": "application/json, text/event-stream"}

    def send(node: Node, method: str, params: object) -> str:
        headers["Authorization"] = f"Bearer {api.issue('billing')}"
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).encode()
        request = urllib.request.Request(f"http://{node.data}/mcp/local/", body, headers)
        with urllib.request.urlopen(request, timeout=60) as response:
            headers.setdefault("Mcp-Session-Id", response.headers["Mcp-Session-Id"])
            return str(response.read().decode())

    send(nodes[0], "initialize", {"protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": {"name": "c"}})
    results = [send(node, "tools/call", {"name": "pid"}) for node in nodes]
    assert len({re.findall(r"pid \d+", result)[0] for result in results}) == 1, results
    print("a session continues at every node, with a new token for each request")


def rotate_under_load(api: ApiServer, nodes: list[Node]) -> list[str]:
    """Restarts the API server with a new key while each node gets calls. Returns their results."""
    tokens, done = [api.issue("billing")], threading.Event()

    def keep_calling(node: Node) -> list[str]:
        results = []
        while not done.wait(0.05):
            results.append(call(node, tokens[-1]))
        return results + [call(node, token) for token in tokens]

    with ThreadPoolExecutor() as pool:
        callers = [pool.submit(keep_calling, node) for node in nodes]
        try:
            api.process.kill()
            api.start_with_new_key()
            tokens.append(api.issue("billing"))
            time.sleep(2)
        finally:
            done.set()
    assert key_id(tokens[0]) != key_id(tokens[1])
    return [result for caller in callers for result in caller.result()]


def main(binary: str, work: Path) -> None:
    with ExitStack() as stack:
        api, nodes = ApiServer(work, stack), start_gateway(binary, work, stack)
        api.set_up()
        first = nodes[0]
        assert "token" not in first.create_grant("billing", "shop", "open", "--issuer", "k8s")
        keys = ["--issuer", api.url, "--issuer-ca-file", str(api.ca_file), "--network", "127.0.0.1"]
        rule = ["--subject", SUBJECT, "--claim", "/kubernetes.io/namespace=billing", "--grant", "billing"]
        added = first.json("issuer", "add", "k8s", "--audience", "tollbook", *keys, *rule)
        assert (added["keys"], added["error"]) == (1, None), added
        for token, expected in [
            (api.issue("billing"), "ok"),
            (api.issue("other"), "401 no rule"),
            (api.issue("billing", api.url), "401 the JWT is for another audience"),
        ]:
            results = [call(node, token) for node in nodes]
            assert all(result.startswith(expected) for result in results), results
        print("three nodes admit the service account, and reject another namespace and another audience")
        check_forwarding(api, nodes)
        results = rotate_under_load(api, nodes)
        assert set(results) == {"ok"}, set(results)
        print(f"none of {len(results)} calls failed during a restart of the API server with a new key")
        found = first.run("audit", "calls", "--subject", SUBJECT, "--output=jsonl")
        assert json.loads(found.splitlines()[0])["issuer"] == "k8s", found
        first.verify()


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
