"""Real clients sign in through Chromium at npm's `oidc-provider`, and call: on three nodes behind a
balancer with TLS. The administrator's commands come from sso.md, http-servers.md and grants.md
in docs/how-to. Started by `run`."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

import tollbook_kit
from tollbook_kit import Node, Process, free_port, secret_file, start_cluster

HERE = Path(__file__).resolve().parent
PEERS, TOLLBOOK = (Path(name).resolve() for name in sys.argv[1:])
NODE = "node"
SUITE = [NODE, str(PEERS / "node_modules/@modelcontextprotocol/conformance/dist/index.js")]
CLIENT = [NODE, str(PEERS / "signing_client.mjs")]
TEXT = "This is a simple text response for testing."
STACK = contextlib.ExitStack()
PROVIDER, NOTES, SHOP, BALANCER, SUITE_PORT, *NODES = (free_port() for _ in range(8))
GATEWAY = f"https://127.0.0.1:{BALANCER}"
CALLBACK = f"http://127.0.0.1:{NOTES}/callback"
LOOPBACK = "127.0.0.0/8"
OAUTH_FLAGS = f"--auth-network {LOOPBACK}"
# What the manual shows, and what this test runs in its place.
REPLACEMENTS = {
    "https://login.example.com": f"http://localhost:{PROVIDER}",
    "https://notes.example.com": f"http://127.0.0.1:{NOTES}",
    "anna@example.com": "pat@acme.example",
    "server connect-oauth notes": f"server connect-oauth notes {OAUTH_FLAGS}",
}


def run(*command: str) -> str:
    return tollbook_kit.run(*command, timeout=120)


def shell(commands: str) -> str:
    return run("bash", "-euc", commands)


def start_services() -> Process:
    Path("browser").write_text(f'#!/bin/sh\nexec "{NODE}" "{PEERS}/browser.mjs" "$1"\n')
    Path("browser").chmod(0o755)
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    shell(f"""{new} -subj /CN=root -keyout root.key -out root.pem -addext keyUsage=keyCertSign
        {new} -subj /CN=gate -keyout key.pem -out cert.pem -CA root.pem -CAkey root.key \
            -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE""")
    # With a desktop, `mcp-remote` would open the person's own browser.
    for name in [name for name in os.environ if re.search("DISPLAY|DESKTOP|SESSION", name)]:
        del os.environ[name]
    os.environ.update(
        PATH=f"{TOLLBOOK.parent}:{os.environ['PATH']}",
        HOME=os.getcwd(),
        BROWSER=os.path.abspath("browser"),
        CHROMIUM=shutil.which("chromium") or sys.exit("`chromium` is missing"),
        SSL_CERT_FILE=os.path.abspath("root.pem"),
        NODE_EXTRA_CA_CERTS=os.path.abspath("root.pem"),
        CLIENT_SECRET=os.urandom(16).hex(),
    )
    ports = {"provider": PROVIDER, "notes": NOTES, "shop": SHOP, "balancer": BALANCER}
    Process(Path("shop.log"), NODE, PEERS / "conformance_server.mjs", str(SHOP)).start(STACK)
    services = Process(Path("services.log"), NODE, PEERS / "sso_services.mjs", json.dumps({**ports, "nodes": NODES}))
    services.start(STACK).wait_for_output("listening")
    return services


def start_nodes() -> list[Node]:
    sso = f'[sso]\nurl = "{GATEWAY}"\naccount_check = "1s"\ndpop = true'
    nodes = start_cluster(STACK, TOLLBOOK, Path(), settings=lambda at: f'{sso}\nlisten = "127.0.0.1:{NODES[at]}"')
    os.environ["TOLLBOOK_DIR"] = str(nodes[0].dir)
    Path("all.json").write_text('{"version": "1", "default": "allow"}')
    shell(f"""for policy in refunds shop-read; do tollbook policy apply $policy all.json; done
        tollbook server add shop --url http://127.0.0.1:{SHOP}/mcp""")
    return nodes


def clients_sign_in(url: str, prefixes: list[str]) -> int:
    remote = str(PEERS / "node_modules/mcp-remote/dist/proxy.js")
    clients = {
        "TypeScript SDK 1": [*CLIENT, "legacy", url, CALLBACK],
        "TypeScript SDK 2": [*CLIENT, "modern", url, CALLBACK],
        "TypeScript SDK 2 with DPoP": [*CLIENT, "dpop", url, CALLBACK],
        "Python SDK": [sys.executable, str(HERE / "signing_client.py"), url, CALLBACK],
        "mcp-remote": [*CLIENT, "stdio", NODE, remote, url],
        "tollbook connect": [*CLIENT, "stdio", "tollbook", "connect", url, "--sign-in"],
    }
    for name, command in clients.items():
        said = run(*command)
        assert set(said.splitlines()) == {f"{it}test_simple_text: {TEXT}" for it in prefixes}, said
        print(f"{name} signed in and called at {url.removeprefix(GATEWAY)}", flush=True)
    return len(clients)


def clients_sign_in_for_one_server() -> None:
    clients = clients_sign_in(f"{GATEWAY}/mcp/shop", [""])
    assert len(json.loads(shell("tollbook sso list --output json"))) == clients
    assert len(json.loads(shell("tollbook grant list --output json"))) == 1
    intents = shell("tollbook audit search --kind intent --output jsonl")
    # The SDK's key, and that of `tollbook connect`.
    assert len(set(re.findall(r'"dpop_key":"[^"]+"', intents))) == 2, intents


def clients_sign_in_for_all_servers() -> None:
    rules = json.loads(Path("sso.json").read_text())
    rules["grants"] += [{**rule, "server": "depot"} for rule in rules["grants"]]
    Path("sso.json").write_text(json.dumps(rules))
    shell(f"tollbook server add depot --url http://127.0.0.1:{SHOP}/mcp; tollbook sso apply sso.json")
    clients_sign_in(f"{GATEWAY}/mcp", ["depot_", "shop_"])


def the_official_suite_passes() -> None:
    wish = json.dumps({"redirect_uris": ["http://127.0.0.1/callback"]}).encode()
    with urllib.request.urlopen(f"{GATEWAY}/register", wish) as answer:
        client = json.load(answer)["client_id"]
    flags = f"--url={GATEWAY} --client-id={client} --resource={GATEWAY}/mcp/shop --port={SUITE_PORT}"
    suite = Process(Path("suite.log"), *SUITE, "authorization", *flags.split()).start(STACK)
    run("./browser", suite.wait_for_output(r"https://\S+/authorize\?\S+"))
    assert suite.wait(60) == 0, suite.output()
    print("authorization-server scenarios.", suite.wait_for_output(r"Total: [1-9].* 0 failed"))


def the_connected_server_is_called() -> None:
    made = shell("tollbook grant create job --server notes --policy refunds --output json")
    grant, steps = json.loads(made), '[{"call": "test_simple_text"}]'
    # Its tokens live four seconds.
    for pause in [5, 0]:
        said = run(NODE, str(PEERS / "client.mjs"), grant["endpoint"], grant["token"], steps)
        assert TEXT in said, said
        time.sleep(pause)


def example(page: str, containing: str) -> str:
    """The one code block of a how-to guide that contains this text, with this test's addresses."""
    text = (HERE / "../../docs/how-to" / page).read_text()
    blocks = re.findall(r"^```.*?\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    found = [block for block in blocks if containing in block]
    if len(found) != 1:
        sys.exit(f"{page} has {len(found)} code blocks with `{containing}`, expected one")
    block = found[0]
    for shown, real in REPLACEMENTS.items():
        block = block.replace(shown, real)
    return block


def apply_sso_rules() -> None:
    secret_file(Path("client-secret.txt"), os.environ["CLIENT_SECRET"])
    shell(example("sso.md", "credential set"))
    rules = json.loads(example("sso.md", '"provider"'))
    # The page says to add this for a private address.
    rules["provider"].update(networks=[LOOPBACK])
    Path("sso.json").write_text(json.dumps(rules))
    assert "refunds" in shell(example("sso.md", "sso test"))
    assert f"{GATEWAY}/mcp/shop" in shell(example("sso.md", "sso apply"))


def as_user(command: str, expected: int = 0) -> str:
    """Runs a command that has only the saved login to go by."""
    return shell(f"unset TOLLBOOK_DIR; s=0; tollbook {command} 2>&1 || s=$?; [ $s = {expected} ]")


def set_groups(*groups: str) -> None:
    Path("groups.json").write_text(json.dumps(groups))
    # Longer than `account_check`.
    time.sleep(1.5)


def roles_follow_groups(nodes: list[Node]) -> None:
    rules = json.loads(Path("sso.json").read_text())
    rules.update(json.loads("{" + example("grants.md", '"groups"') + "}"))
    shell("tollbook team add payments")
    Path("sso.json").write_text(json.dumps(rules))
    shell("tollbook sso apply sso.json")
    first, second = (node.wait_for_output(r"(?<= admin=)\S+") for node in nodes[1:])
    set_groups("support", "platform")
    assert "administrator" in as_user(f"login --addr {first}")
    as_user("grant create by-login --server shop")
    set_groups("support")
    as_user("grant revoke by-login", 5)
    assert "by-login" in as_user("grant list")
    set_groups("nothing")
    as_user("grant list", 5)
    assert json.loads(shell("tollbook role list --output json")) == []
    set_groups("treasury")
    login = Process(Path("login.log"), "tollbook", "login", "--headless", "--addr", second)
    login.start(STACK, stdin=subprocess.PIPE)
    code = run("./browser", login.wait_for_output(r"https://\S+/authorize\?\S+"))
    login.child.communicate(code.encode(), 60)
    assert re.search(r"approver .* sso +shop", as_user("role list"))
    as_user("logout")
    as_user("role list", 2)
    print("tollbook login works with a browser and with a pasted code, and roles follow groups")


def main() -> None:
    services = start_services()
    nodes = start_nodes()
    apply_sso_rules()
    clients_sign_in_for_one_server()
    the_official_suite_passes()
    assert "connected" in shell(example("http-servers.md", "server add notes"))
    the_connected_server_is_called()
    services.wait_for_output("server refresh_token")
    shell(example("http-servers.md", "disconnect-oauth"))
    services.wait_for_output("revoked")
    assert "Python SDK" in shell(example("sso.md", "sso list"))
    shell(example("grants.md", "user remove"))
    shell(example("grants.md", "user allow"))
    assert json.loads(shell("tollbook sso list --output json")) == []
    services.wait_for_output("revoked\nrevoked")
    print("the commands of the SSO and upstream OAuth guides work")
    clients_sign_in_for_all_servers()
    roles_follow_groups(nodes)


with tempfile.TemporaryDirectory(prefix="tollbook-sign-in-") as work, contextlib.chdir(work), STACK:
    main()
