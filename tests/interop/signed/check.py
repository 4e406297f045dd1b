"""Signed requests and mutual TLS with programs that others wrote, on three nodes: the examples in
deploy/verify-requests on both official SDKs, curl as a client, and nginx as a server."""

import contextlib
import functools
import http.client
import json
import os
import re
import shutil
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from tollbook_kit import Process, free_port, run, start_cluster

ROOT = Path(__file__).resolve().parents[3]
PEERS, TOLLBOOK = (Path(name).resolve() for name in sys.argv[1:])
NODE = "node"
NGINX = shutil.which("nginx") or str(PEERS.parent / "nginx/usr/sbin/nginx")
STACK = contextlib.ExitStack()
# Longer than the 30 seconds for which the JWT libraries do not fetch the keys again.
OVERLAP_SECONDS = 35
META = {"io.modelcontextprotocol/protocolVersion": "2026-07-28", "io.modelcontextprotocol/clientCapabilities": {}}
CALL = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "whoami", "_meta": META}})
HELD_CALL = CALL.replace('"id": 1', '"id": "held"')
HELD: list[str] = []
USER = "anna@example.com"
HEADERS = {
    "Content-Type": "application/json",
    "Accept": "application/json, text/event-stream",
    "MCP-Protocol-Version": "2026-07-28",
    "Mcp-Method": "tools/call",
    "Mcp-Name": "whoami",
}


def shell(commands: str) -> str:
    return run("bash", "-euc", commands, timeout=120).strip()


def start(name: str, port: int, *command: str) -> None:
    Process(Path(f"{name}.log"), *command).start(STACK).wait_for_port(port)


def post(url: str, headers: dict[str, str], body: str = CALL) -> str:
    try:
        with urllib.request.urlopen(urllib.request.Request(url, body.encode(), HEADERS | headers)) as response:
            return str(response.read().decode())
    except urllib.error.HTTPError as error:
        return f"{error.code} {error.read().decode()}"


def start_nodes() -> list[str]:
    new = "openssl req -x509 -newkey rsa:2048 -nodes"
    leaf = "-addext basicConstraints=CA:FALSE -CA ca.pem -CAkey ca.key"
    shell(f"""{new} -subj /CN=ca -keyout ca.key -out ca.pem
        {new} -subj /CN=host -keyout host.key -out host.pem {leaf} -addext subjectAltName=IP:127.0.0.1
        for name in gateway ci other; do
            {new} -subj "/O=Acme, Inc./CN=$name" -keyout $name.key -out $name.pem {leaf}
        done
        cat gateway.pem gateway.key > both.pem; chmod 600 both.pem""")
    here = Path.cwd()
    os.environ.update(SSL_CERT_FILE=f"{here}/ca.pem", NODE_EXTRA_CA_CERTS=f"{here}/ca.pem")
    tls = f'[tls]\ncertificate = "{here}/host.pem"\nkey = "{here}/host.key"\n'
    tls += f'client_ca_file = "{here}/ca.pem"\nclient_certificate_optional = true'
    nodes = start_cluster(STACK, TOLLBOOK, here, settings=lambda _: tls)
    os.environ["TOLLBOOK_DIR"] = str(nodes[0].dir)
    nodes[0].apply_policy("all", {"version": "1", "default": "allow"})
    return [f"https://{node.data}" for node in nodes]


class Relay(BaseHTTPRequestHandler):
    """Stands between the gateway and a server, as an attacker on the network would. It keeps the
    assertion of each request whose body has the word `held`, and does not pass that request on."""

    def __init__(self, *arguments: Any, port: int, held: list[str]) -> None:
        self.port, self.held = port, held
        super().__init__(*arguments)

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if b"held" in body:
            self.held.append(self.headers["Tollbook-Assertion"])
            return self.send_error(503)
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port)) as server:
            server.request("POST", self.path, body, dict(self.headers))
            response = server.getresponse()
            self.send_response(response.status)
            for name in ["Content-Type", "Mcp-Session-Id"]:
                if value := response.getheader(name):
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(response.read())

    def log_message(self, *_: object) -> None:
        pass


def start_examples(nodes: list[str]) -> dict[str, int]:
    """The port of each example. They fetch the keys from different nodes."""
    examples = shutil.copytree(ROOT / "deploy/verify-requests", PEERS / "verify-requests", dirs_exist_ok=True)
    issuer, ports = json.loads(shell("tollbook signing-key list --output json"))["issuer"], {}
    for name, interpreter, node in [("ts", NODE, nodes[1]), ("py", sys.executable, nodes[2])]:
        port, front = free_port(), free_port()
        url, jwks = f"http://127.0.0.1:{front}/mcp", f"{node}/.well-known/jwks.json"
        start(name, port, interpreter, f"{examples}/server.{name}", str(port), url, issuer, jwks)
        relay = ThreadingHTTPServer(("127.0.0.1", front), functools.partial(Relay, port=port, held=HELD))
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        shell(f"tollbook server add {name} --url {url} --sign-requests")
        assert "whoami" in shell(f"tollbook server tools {name}"), Path(f"{name}.log").read_text()
        ports[name] = port
    return ports


def hold(node: str, name: str, bearer: dict[str, str]) -> dict[str, str]:
    """The header of an assertion that has not reached its server."""
    post(f"{node}/mcp/{name}/", bearer, HELD_CALL)
    return {"Tollbook-Assertion": HELD.pop()}


def only_the_gateway_is_accepted(node: str, ports: dict[str, int], token: str) -> None:
    bearer = {"Authorization": f"Bearer {token}"}
    for name, other in [("ts", "py"), ("py", "ts")]:
        for era in ["legacy", "modern"]:
            client = f"{NODE} {PEERS}/client.mjs {node}/mcp/{name}/ {token}"
            said = shell(f"""{client} '[{{"list": true}}, {{"call": "whoami", "arguments": {{}}}}]' {era}""")
            assert USER in said, said
        direct, assertion = f"http://127.0.0.1:{ports[name]}/mcp", hold(node, name, bearer)
        for headers, body, wanted in [
            ({}, CALL, "401 .*missing"),
            (assertion, CALL, "401 .*changed"),
            (hold(node, other, bearer), HELD_CALL, "401 .*[Aa]ud"),
            (assertion, HELD_CALL, USER),
            (assertion, HELD_CALL, "401 .*replayed"),
        ]:
            said = post(direct, headers, body)
            assert re.search(wanted, said), f"{name}: wanted {wanted}, got {said}"
        print(f"{name}: accepts the gateway, and rejects direct, changed, re-addressed and replayed requests")


def a_rotation_fails_no_call(nodes: list[str], ports: dict[str, int], token: str) -> None:
    bearer, stop = {"Authorization": f"Bearer {token}"}, threading.Event()
    late, since = {name: hold(nodes[0], name, bearer) for name in ports}, time.monotonic()

    def load(url: str) -> Counter[str]:
        results: Counter[str] = Counter()
        while not stop.is_set():
            said = post(url, bearer)
            results["ok" if USER in said else said] += 1
        return results

    with ThreadPoolExecutor(6) as pool:
        loads = [pool.submit(load, f"{node}/mcp/{name}/") for node in nodes for name in ports]
        try:
            time.sleep(2)
            shell(f"tollbook signing-key rotate --overlap {OVERLAP_SECONDS}s")
            time.sleep(OVERLAP_SECONDS + 10)
        finally:
            stop.set()
        results = sum((one.result() for one in loads), Counter[str]())
    assert list(results) == ["ok"], results
    assert re.search(r"retiring.*active", shell("tollbook signing-key list"), re.DOTALL)
    print(f"{results['ok']} calls on three nodes during a key rotation, and none failed")
    time.sleep(max(0, since + 66 - time.monotonic()))
    for name, port in ports.items():
        assert re.search("401 .*exp", post(f"http://127.0.0.1:{port}/mcp", late[name], HELD_CALL))
    print("both reject an expired assertion")


def mutual_tls(nodes: list[str]) -> None:
    port, here = free_port(), Path.cwd()
    result = '{"jsonrpc":"2.0","id":1,"result":{"content":[{"type":"text","text":"$ssl_client_s_dn_legacy"}]}}'
    paths = " ".join(f"{kind}_temp_path {here};" for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
    Path("nginx.conf").write_text(f"""daemon off; master_process off; pid {here}/nginx.pid; events {{}}
        http {{ access_log off; {paths} default_type application/json;
          server {{ listen 127.0.0.1:{port} ssl; ssl_certificate host.pem; ssl_certificate_key host.key;
            ssl_client_certificate ca.pem; ssl_verify_client on; location / {{ return 200 '{result}'; }} }} }}""")
    start("nginx", port, NGINX, "-e", "stderr", "-c", f"{here}/nginx.conf")
    shell(f"""tollbook credential set mtls --from file:{here}/both.pem
        tollbook server add nginx --url https://127.0.0.1:{port}/ --on-change note --client-certificate stored:mtls
        tollbook grant create ci --server nginx --policy all --network 127.0.0.1 >ci.token \
          --certificate "$(openssl x509 -noout -subject -nameopt RFC2253 -in ci.pem)" """)
    headers = " ".join(f"-H '{name}: {value}'" for name, value in HEADERS.items())
    curl = f"""curl -sS --cacert ca.pem {headers} -H "Authorization: Bearer $(cat ci.token)" -d '{CALL}'"""
    for node in nodes:
        for flags, wanted in [
            ("--cert ci.pem --key ci.key", "CN=gateway"),
            ("", "certificate is required"),
            ("--cert other.pem --key other.key", "another client certificate"),
            ("--cert ci.pem --key ci.key --interface 127.0.0.2 -H 'X-Forwarded-For: 127.0.0.1'", "other networks"),
        ]:
            said = shell(f"{curl} {flags} {node}/mcp/nginx/")
            assert wanted in said, f"{flags}: {said}"
    shell("tollbook server set nginx --without client-certificate")
    assert "CN=gateway" not in shell(f"{curl} --cert ci.pem --key ci.key {nodes[0]}/mcp/nginx/")
    print("curl and nginx use mutual TLS, and every node rejects a bound token from another sender")


def main() -> None:
    os.environ["PATH"] = f"{TOLLBOOK.parent}:{os.environ['PATH']}"
    nodes = start_nodes()
    ports = start_examples(nodes)
    token = shell(f"tollbook grant create agent --server ts --server py --policy all --user {USER}")
    only_the_gateway_is_accepted(nodes[0], ports, token)
    mutual_tls(nodes)
    a_rotation_fails_no_call(nodes, ports, token)


with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder), STACK:
    main()
