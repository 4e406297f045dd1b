"""Follows the production tutorial, and adds the servers, policies and users of the suite."""

import base64
import hashlib
import json
import secrets
import shutil
import sys
import urllib.request
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlencode, urlsplit

from cluster import EXAMPLE, REPOSITORY, ROUND_ROBIN_PORT, TOLLBOOK, Balancers, ClusterNode, replaced, start_nodes
from http_kit import Request, Response, serve
from machines import Network, issue_certificates
from mcp_kit import Json
from minio_kit import Minio
from servers import DATABASE_PORT, DATABASE_SCRIPT, NPM_PACKAGES, Servers
from tollbook_kit import Process, run, secret_file

# What the tutorial leaves to a browser, the identity provider and other systems.
TUTORIAL_HELPERS = REPOSITORY / "tests/deploy/production"
SSO_URL = "https://sso.example.com"
# Users take turns between the example's balancing and plain round robin.
BALANCER_URLS = ["https://mcp.example.com", f"https://mcp.example.com:{ROUND_ROBIN_PORT}"]
# These take seconds to start, so a fixed scenario has only those that it needs.
OPTIONAL_SERVERS = ["files", "git", "sqlite", "memory", "bank"]
GUARDRAILS = ["no-secrets", "user-rate-limit"]
CONFIG = Path("config")
API_SECONDS = 15


def stdio_servers(workspace: Path, journal: Path) -> Json:
    """The published servers are started by their installed commands, and all have the default sandbox."""
    shared = {"writes": [str(workspace)]}
    identity = {"NAME": "text:Agent", "EMAIL": "text:agent@example.com"}
    git_env = {f"GIT_{role}_{part}": value for role in ("AUTHOR", "COMMITTER") for part, value in identity.items()}
    return {
        "files": {"command": ["mcp-server-filesystem", str(workspace)], **shared},
        "git": {"command": ["mcp-server-git"], "env": git_env, **shared},
        "sqlite": {"command": ["mcp-server-sqlite", "--db-path", str(workspace / "orders.db")], **shared},
        "memory": {"command": ["mcp-server-memory"], "env": {"MEMORY_FILE_PATH": "text:/proc/self/cwd/memory.jsonl"}},
        "desk": {"command": ["node", str(DATABASE_SCRIPT), str(journal)], "writes": [str(journal.parent)]},
        "bank": {"command": [sys.executable, str(Path(__file__).with_name("bank.py"))], "state": "stateless"},
    }


class Deployment:
    def __init__(self, stack: ExitStack, optional_servers: list[str]) -> None:
        self.stack = stack
        self.optional_servers = optional_servers
        self.developer_servers = ["database", *(name for name in optional_servers if name != "bank")]
        self.network = Network()
        issue_certificates()
        self.workspace = Path("workspace").absolute()
        self.workspace.mkdir()
        self.servers = Servers(stack)
        self.minio = Minio(Path("minio").absolute(), stack)
        self.secrets = self.start_services()
        self.nodes = start_nodes(self.network, self.minio.key_file)
        self.balancers = Balancers(self.network.balancer)
        self.administrator = self.add_role("administrator")
        self.approver = self.add_role("approver")
        self.apply_configuration()
        self.scim_token = self.nodes[0].run("scim", "token").strip()
        for role in ("administrator", "approver"):
            self.provision(role)

    def start_services(self) -> dict[str, Path]:
        """Returns the files with their secrets, by the name of the stored credential."""
        folder = Path("inputs/secrets")
        folder.mkdir(parents=True)
        files = {
            "sso": secret_file(folder / "sso.secret", secrets.token_hex(16)),
            "payments": secret_file(folder / "payments.key", secrets.token_hex(16)),
            "slack-url": secret_file(folder / "slack.url", f"https://slack.example.com/{secrets.token_hex(16)}"),
        }
        arguments = [str(NPM_PACKAGES / "node_modules"), self.servers.payments.url, self.minio.url]
        services = Process(Path("services.log"), "node", TUTORIAL_HELPERS / "services.mjs", *arguments)
        services.start().wait_for_output("listening")
        return files

    def add_role(self, role: str) -> str:
        return self.nodes[0].run("role", "add", role, "--role", role).strip()

    def apply_configuration(self) -> None:
        first = self.nodes[0]
        for name, file in self.secrets.items():
            first.run("credential", "set", name, "--from", f"file:{file}")
        shutil.copytree(EXAMPLE / "config", CONFIG)
        stdio = stdio_servers(self.workspace, self.servers.journal)
        servers = {name: stdio[name] for name in ("desk", *self.optional_servers)}
        servers["shop"] = {"url": self.servers.shop_url}
        servers["database"] = {"url": f"https://database.example.com:{DATABASE_PORT}/mcp"}
        # `audit compare` reads only this format.
        raw_copy = {"type": "syslog", "url": "tls://siem.example.com:6514", "format": "raw"}
        write_config("staging-servers.json", {"servers": servers, "destinations": {"siem-raw": raw_copy}})
        first.run("apply", CONFIG)

        # A policy is recommended for a server's tools, so the server must exist first.
        policies = {server: self.recommended_policy(server) for server in servers}
        policies |= {name: run(TOLLBOOK, "policy", "library", name) for name in GUARDRAILS}
        documents = {name: {"text": text} for name, text in policies.items()}
        guardrails = {name: {"all": True} for name in GUARDRAILS}
        write_config("staging-policies.json", {"policies": documents, "guardrails": guardrails})
        access = CONFIG / "access.yaml"
        rules = [f"    - {{server: {name}, policy: {name}, groups: [developers]}}\n" for name in self.developer_servers]
        access.write_text(replaced(access.read_text(), "  grants:\n", "  grants:\n" + "".join(rules)))
        first.run("apply", CONFIG)

    def recommended_policy(self, server: str) -> str:
        first = self.nodes[0]
        first.wait_until(lambda: self.api(first, f"servers/{server}/tools")["tools"], f"list the tools of {server}")
        facts = ["--work-folder", str(self.workspace)] if server in ("files", "git") else []
        policy = first.run("policy", "recommend", server, *facts)
        return with_questions(policy) if server == "bank" else policy

    def provision(self, user_name: str) -> None:
        """As the identity provider does. `status` warns of any user with access who is not provisioned."""
        headers = {"Authorization": f"Bearer {self.scim_token}", "Content-Type": "application/scim+json"}
        body = {"schemas": ["urn:ietf:params:scim:schemas:core:2.0:User"], "userName": user_name}
        fetch(f"{SSO_URL}/scim/v2/Users", json.dumps(body), headers)

    def api(self, node: ClusterNode, path: str, body: Json | None = None, token: str | None = None) -> Any:
        """A request to the admin API, by default as an administrator."""
        headers = {"Authorization": f"Bearer {token or self.administrator}", "Content-Type": "application/json"}
        url = f"https://{node.name}.example.com:7301/api/v1/{path}"
        return fetch(url, None if body is None else json.dumps(body), headers)

    def leader(self) -> ClusterNode:
        asked = next(node for node in self.nodes if not node.has_exited())

        def elected() -> ClusterNode | None:
            names = [member["name"] for member in self.api(asked, "cluster")["nodes"] if member["role"] == "leader"]
            return next((node for node in self.nodes if node.name in names), None)

        return asked.wait_until(elected, "see a leader")

    def create_grant(self, user: str, servers: list[str]) -> str:
        """Each server has the policy of its name. Returns the token."""
        self.provision(f"{user}@example.com")
        first, *more = ({"server": server, "policy": server} for server in servers)
        grant = {"name": user, "owner": f"{user}@example.com", **first, "more_servers": more}
        return str(self.api(self.nodes[0], "grants", grant)["token"])

    def sign_in(self, user: str, endpoint: str) -> str:
        """Signs in through the browser, as an AI client does. Returns the access token."""
        self.provision(f"{user}@example.com")
        codes = []

        def receive_code(request: Request) -> Response:
            codes.append(parse_qs(urlsplit(request.path).query)["code"][0])
            return Response("signed in")

        callback = serve(self.stack, receive_code) + "/callback"
        registration = json.dumps({"redirect_uris": [callback]})
        client_id = fetch(f"{SSO_URL}/register", registration, {"Content-Type": "application/json"})["client_id"]
        client = {"client_id": client_id, "redirect_uri": callback, "resource": endpoint}
        verifier = secrets.token_urlsafe(32)
        challenge = base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest()).decode().rstrip("=")
        query = client | {"response_type": "code", "code_challenge": challenge, "code_challenge_method": "S256"}
        browser = [sys.executable, str(TUTORIAL_HELPERS / "browser")]
        run(*browser, f"{SSO_URL}/authorize?{urlencode(query)}", env={"SIGN_IN_AS": user})
        form = client | {"grant_type": "authorization_code", "code": codes[0], "code_verifier": verifier}
        return str(fetch(f"{SSO_URL}/token", urlencode(form), {})["access_token"])


def with_questions(policy: str) -> str:
    """A recommended policy does not let its server ask the user anything."""
    document = json.loads(policy)
    document.setdefault("methods", {}).setdefault("allow", []).append("elicitation/create")
    return json.dumps(document)


def write_config(name: str, document: Json) -> None:
    (CONFIG / name).write_text(json.dumps(document, indent=2))


def fetch(url: str, body: str | None, headers: dict[str, str]) -> Any:
    """A POST, or without a body a GET. Raises `OSError` unless the response is a success."""
    request = urllib.request.Request(url, None if body is None else body.encode(), headers)
    with urllib.request.urlopen(request, timeout=API_SECONDS) as response:
        return json.load(response)
