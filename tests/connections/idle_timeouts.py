"""Calls real HTTP servers through a slow link, with pauses around their default idle timeouts.

    idle_timeouts.py BINARY WORK_FOLDER

Each client has a link of its own. The gateway takes each link for another server, so no client's calls keep
another's connection busy. Every call must succeed, and reach its server exactly once.
"""

import asyncio
import json
import os
import random
import re
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from threading import Thread

from tollbook_kit import Argument, Node, Process, free_port

HERE = Path(__file__).absolute().parent
CALLS = 500
ROUND_TRIP_SECONDS = 0.02
SEED = os.environ.get("PROPTEST_RNG_SEED", "1")


@dataclass
class Server:
    name: str
    port: int
    idle_seconds: float
    # The process that prints the invoices.
    application: Process
    clients: int = 20
    connections: int = 0


@dataclass
class Client:
    name: str
    server: Server
    token: str


def start_servers(work: Path, stack: ExitStack) -> list[Server]:
    ports = {name: free_port() for name in ("gunicorn", "uvicorn", "node", "nginx")}
    env = {"PYTHONPATH": str(HERE), "PYTHONDONTWRITEBYTECODE": "1", "HOME": str(work)}

    def start(name: str, *arguments: Argument) -> Process:
        process = Process(work / f"{name}.log", name, *arguments, env=env).start(stack)
        # A killed gunicorn would leave its worker behind.
        stack.callback(process.wait, process.timeout)
        stack.callback(process.child.terminate)
        process.wait_for_port(ports[name])
        return process

    # The default worker neither runs ASGI, which MCP's Python SDK needs, nor keeps connections open.
    worker = "--worker-class=uvicorn.workers.UvicornWorker"
    gunicorn = start("gunicorn", worker, f"--bind=127.0.0.1:{ports['gunicorn']}", "server:app")
    uvicorn = start("uvicorn", f"--port={ports['uvicorn']}", "server:app")
    node = start("node", HERE / "server.mjs", str(ports["node"]))
    folders = " ".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (work / "nginx.conf").write_text(f"""
        daemon off; pid nginx.pid; events {{}}
        http {{
            access_log off; {folders}
            server {{
                listen 127.0.0.1:{ports["nginx"]};
                location / {{ proxy_pass http://127.0.0.1:{ports["node"]}; }}
            }}
        }}""")
    start("nginx", "-p", work, "-c", "nginx.conf", "-e", "stderr")
    return [
        Server("gunicorn", ports["gunicorn"], idle_seconds=2, application=gunicorn),
        Server("uvicorn", ports["uvicorn"], idle_seconds=5, application=uvicorn),
        Server("node", ports["node"], idle_seconds=5, application=node),
        Server("nginx", ports["nginx"], idle_seconds=75, application=node, clients=125),
    ]


async def copy_delayed(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
    """Delays the end of the stream too, so that a request can cross it."""
    with suppress(ConnectionError):
        while data := await source.read(1 << 16):
            asyncio.get_running_loop().call_later(ROUND_TRIP_SECONDS / 2, sink.write, data)
    await asyncio.sleep(ROUND_TRIP_SECONDS / 2)
    sink.close()


async def open_link(server: Server) -> int:
    async def relay(from_gateway: asyncio.StreamReader, to_gateway: asyncio.StreamWriter) -> None:
        server.connections += 1
        from_server, to_server = await asyncio.open_connection("127.0.0.1", server.port)
        await asyncio.gather(copy_delayed(from_gateway, to_server), copy_delayed(from_server, to_gateway))

    listener = await asyncio.start_server(relay, "127.0.0.1", 0)
    return int(listener.sockets[0].getsockname()[1])


def add_clients(node: Node, server: Server, links: asyncio.AbstractEventLoop) -> list[Client]:
    clients = []
    for number in range(server.clients):
        name = f"{server.name}-{number}"
        port = asyncio.run_coroutine_threadsafe(open_link(server), links).result()
        node.run("server", "add", name, f"--url=http://127.0.0.1:{port}/mcp")
        clients.append(Client(name, server, node.create_grant(name, name, "all")["token"]))
    return clients


def request(node: Node, client: Client, method: str, params: object) -> str:
    headers = {"Authorization": f"Bearer {client.token}", "Content-Type": "application/json"}
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
    with closing(HTTPConnection(node.data, timeout=node.timeout)) as connection:
        connection.request("POST", f"/mcp/{client.name}/", body, headers)
        return connection.getresponse().read().decode()


def make_calls(node: Node, client: Client) -> int:
    """Returns the number of calls that failed."""
    generator = random.Random(f"{SEED} {client.name}")
    time.sleep(generator.uniform(0, 10))
    # The first pause needs an idle connection too.
    request(node, client, "ping", {})
    failed = 0
    for number in range(CALLS // client.server.clients):
        if number % 2 == 0:
            # A request is at risk if the gateway sends it within a round trip before it sees the close.
            time.sleep(client.server.idle_seconds + generator.uniform(-3, 1) * ROUND_TRIP_SECONDS)
        else:
            # These pauses fall on both sides of the gateway's own limits for reuse.
            time.sleep(generator.uniform(0, min(client.server.idle_seconds, 5) + 1))
        invoice = f"{client.name}-{number}"
        response = request(node, client, "tools/call", {"name": "pay", "arguments": {"invoice": invoice}})
        if '"paid"' not in response:
            print(f"{invoice}: {response}", file=sys.stderr)
            failed += 1
    return failed


def report(server: Server, failed: int) -> bool:
    invoices = re.findall(rf"paid ({server.name}-\S+)", server.application.output())
    arrived = len(set(invoices))
    repeated = len(invoices) - arrived
    has_passed = arrived == CALLS and not failed and not repeated
    print(
        f"{'ok' if has_passed else 'FAILED'}: {server.name}: {arrived} of {CALLS} calls arrived, {failed} failed, "
        f"{repeated} repeated, {server.connections} connections"
    )
    return has_passed


def main(binary: str, work: Path) -> int:
    links = asyncio.new_event_loop()
    Thread(target=links.run_forever, daemon=True).start()
    with ExitStack() as stack:
        servers = start_servers(work, stack)
        node = Node(binary, work / "gateway").serve(stack)
        node.apply_policy("all", {"version": "1", "default": "allow"})
        clients = [client for server in servers for client in add_clients(node, server, links)]
        failed: Counter[str] = Counter()
        with ThreadPoolExecutor(len(clients)) as threads:
            results = [threads.submit(make_calls, node, client) for client in clients]
            for client, result in zip(clients, results, strict=True):
                failed[client.server.name] += result.result()
        passed = [report(server, failed[server.name]) for server in servers]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], Path(sys.argv[2])))
