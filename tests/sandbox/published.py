"""Runs published servers with `npx` and `uvx` under the strictest settings.

`install` starts each for one user, which downloads it. `call` then runs in a network namespace
without a registry, where a second user starts each, and calls it.
"""

import json
import pickle
import socket
import ssl
import sys
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from world import (
    STRICT,
    UNPRIVILEGED,
    Failure,
    Node,
    Session,
    connections,
    create_certificate,
    create_network,
    run,
    serve,
    start,
    wait_until,
)

REFERENCE = "npx -y @modelcontextprotocol/server-"
REGISTRIES = ["registry.npmjs.org", "pypi.org", "files.pythonhosted.org"]
STAND_IN, MARK = "11.1.1.1", "from the stand-in"
# One response that each server's client can read.
BODY = {
    "ok": True,
    "channels": [{"name": MARK}],
    "web": {"results": [{"title": MARK, "description": "", "url": ""}]},
    "status": "OK",
    "results": [{"formatted_address": MARK, "geometry": {"location": {}}, "title": MARK, "content": ""}],
    "items": [{"title": MARK}],
}


@dataclass
class Published:
    """`%` stands for a folder with documents. Without a `tool`, the server only lists its tools."""

    command: str
    tool: str = ""
    arguments: dict[str, object] = field(default_factory=dict)
    wanted: str = MARK
    host: str = "none"
    variables: str = ""


THOUGHT = {"thought": "a", "thoughtNumber": 1, "totalThoughts": 1, "nextThoughtNeeded": False}
ENTITIES: dict[str, object] = {"entities": [{"name": "ledger", "entityType": "a", "observations": []}]}
SERVERS = {
    "filesystem": Published(f"{REFERENCE}filesystem@2026.8.31 %", "read_text_file", {"path": "%/note"}, "a note"),
    "memory": Published(
        f"{REFERENCE}memory@2026.8.31", "create_entities", ENTITIES, "ledger", variables="MEMORY_FILE_PATH=%/work/m"
    ),
    "everything": Published(f"{REFERENCE}everything@2026.8.31", "echo", {"message": "hello"}, "hello"),
    "thinking": Published(f"{REFERENCE}sequential-thinking@2026.8.31", "sequentialthinking", THOUGHT, "thoughtNumber"),
    "github": Published(f"{REFERENCE}github@2025.4.8", "search_issues", {"q": "a"}, host="api.github.com"),
    "slack": Published(
        f"{REFERENCE}slack@2025.4.25",
        "slack_list_channels",
        host="slack.com",
        variables="SLACK_BOT_TOKEN=a SLACK_TEAM_ID=a",
    ),
    "brave": Published(
        f"{REFERENCE}brave-search@0.6.2",
        "brave_web_search",
        {"query": "a"},
        host="api.search.brave.com",
        variables="BRAVE_API_KEY=a",
    ),
    "maps": Published(
        f"{REFERENCE}google-maps@0.6.2",
        "maps_geocode",
        {"address": "a"},
        host="maps.googleapis.com",
        variables="GOOGLE_MAPS_API_KEY=a",
    ),
    "tavily": Published(
        "npx -y tavily-mcp@0.2.22", "tavily_search", {"query": "a"}, host="api.tavily.com", variables="TAVILY_API_KEY=a"
    ),
    "notion": Published("npx -y @notionhq/notion-mcp-server@2.5.2", "API-get-self", host="api.notion.com"),
    "context7": Published("npx -y @upstash/context7-mcp@4.7.1"),
    "time": Published("uvx mcp-server-time@2026.10.19", "get_current_time", {"timezone": "Asia/Tokyo"}, "+09:00"),
    "git": Published("uvx mcp-server-git@2026.10.19", "git_status", {"repo_path": "%"}, "note"),
    "fetch": Published("uvx mcp-server-fetch==2026.10.24", "fetch", {"url": "https://docs.test/"}, host="docs.test"),
    "sqlite": Published(
        "uvx --with mcp<2 mcp-server-sqlite@2025.4.25 --db-path data.db", "read_query", {"query": "SELECT 6 * 7"}, "42"
    ),
    "calculator": Published("uvx --with mcp<2 mcp-server-calculator@0.2.1", "calculate", {"expression": "6*7"}, "42"),
    "duckduckgo": Published("uvx --from duckduckgo-mcp-server==0.7.0 duckduckgo-mcp-server"),
    "aws": Published("uvx awslabs.aws-documentation-mcp-server@1.2.3"),
}
HOSTS = [server.host for server in SERVERS.values() if server.host != "none"]


def install(node: Node, root: Path) -> None:
    documents, bundle = root / "documents", root / "bundle.pem"
    (documents / "work").mkdir(parents=True)
    (documents / "note").write_text("a note")
    run("git", "init", documents)
    create_certificate(root / "tls", HOSTS)
    trusted = [ssl.get_default_verify_paths().cafile, str(root / "tls/ca.pem")]
    bundle.write_text("".join(Path(file).read_text() for file in trusted if file))
    # A site's registries may be mirrors with private addresses.
    mirrors = {f"{found[4][0]}/32" for name in REGISTRIES for found in socket.getaddrinfo(name, 443, socket.AF_INET)}
    # The stand-in is an address of this machine.
    networks = mirrors | {f"{STAND_IN}/32"}
    for name, server in SERVERS.items():
        flags = [f"--network={server.host}", *(f"--private-network={it}" for it in networks), "--home-per-user"]
        flags += [f"--read={documents}", f"--read={bundle}", f"--write={documents / 'work'}", "--on-change=note"]
        variables = f"NODE_EXTRA_CA_CERTS={bundle} SSL_CERT_FILE={bundle} {server.variables}"
        flags += [f"--env={it.replace('=', ': text:')}" for it in variables.replace("%", str(documents)).split()]
        node.run("server", "add", name, "--stdio", *flags, "--", *server.command.replace("%", str(documents)).split())
        print(f"{name}: installed, {len(Session(node, name, 'ann').ask('tools/list')['tools'])} tools", flush=True)


def call(node: Node, root: Path) -> None:
    context = create_certificate(root / "tls", HOSTS)
    body = json.dumps(BODY).encode()

    def respond(connection: socket.socket) -> None:
        with context.wrap_socket(connection, server_side=True) as secured, secured.makefile("rb") as request:
            lines = [line.lower().split() for line in iter(lambda: request.readline().strip(), b"")]
            request.read(sum(int(line[1]) for line in lines if line[0] == b"content-length:"))
            head = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n"
            head += b"Connection: close\r\nContent-Length: %d\r\n\r\n"
            secured.sendall(head % len(body) + body)

    serve(socket.create_server((STAND_IN, 443)), respond)
    for name, server in SERVERS.items():
        session = Session(node, name, "ben")
        if not session.ask("tools/list")["tools"]:
            raise Failure(f"{name} lists no tools")
        arguments = json.loads(json.dumps(server.arguments).replace("%", str(root / "documents")))
        if server.tool and server.wanted not in (result := session.call(server.tool, arguments)):
            raise Failure(f"{name} returned: {result[:1000]}")
    calls = sum(bool(server.tool) for server in SERVERS.values())
    print(f"{len(SERVERS)} servers start for a second user without a registry, and {calls} answer a call")
    print(f"{len(HOSTS)} of them reach a stand-in through their host list")
    print("denied:", sorted({record["host"] for record in connections(node)}))

    def packages() -> list[str]:
        current = [(it["server"], version) for it in node.json("server", "versions") for version in it["versions"]]
        found = [(name, version.get("package") or {}) for name, version in current]
        return sorted({name for name, it in found if it.get("version") and it["version"] in SERVERS[name].command})

    wait_until(lambda: packages() == sorted(SERVERS), 20)
    print("the inventory has the package and version of each")
    node.verify()


def main(phase: str, binary: str, root: Path) -> None:
    saved = root / "node.pickle"
    if phase == "install":
        root.mkdir()
        node = Node(binary, root / "node")
        node.configure(STRICT)
        saved.write_bytes(pickle.dumps(node))
    else:
        create_network(root, dict.fromkeys(HOSTS, STAND_IN), STAND_IN)
        node = pickle.loads(saved.read_bytes())
    with ExitStack() as stack:
        {"install": install, "call": call}[phase](start(node, stack, UNPRIVILEGED), root)
        node.stop()


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], Path(sys.argv[3]))
