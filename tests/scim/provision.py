"""Runs scim2-tester against three nodes, and then times an initial sync while a client makes calls."""

import http.client
import json
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

from httpx2 import Client
from scim2_client.engines.httpx2 import SyncSCIMClient
from scim2_tester import check_server

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "kit"))
from mcp_kit import McpServer
from tollbook_kit import Failure, Node, free_port, start_cluster

SYNC_SECONDS_MAX = 120
CONNECTIONS = 12
CALLERS = 3
GROUPS_OF_EACH_USER = 5
MEMBERS_PER_REQUEST = 50
PASSED = {"SUCCESS", "COMPLIANT", "ACCEPTABLE", "SKIPPED"}
# Removing `active` must not reactivate a user. scim2-tester reports that as an error whenever its
# random user is inactive.
STAYS_INACTIVE = {"urn": "active", "initial_value": False, "modify_actual": False}
META = {
    "io.modelcontextprotocol/protocolVersion": "2026-07-28",
    "io.modelcontextprotocol/clientCapabilities": {},
}


class Provider:
    """A SCIM client with one connection for each thread. The connections go to the nodes in turn."""

    def __init__(self, ports: list[int], token: str) -> None:
        self.ports, self.own = iter(ports * (CONNECTIONS + 1)), threading.local()
        self.headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/scim+json"}

    def send(self, method: str, path: str, body: object = None) -> Any:
        if not hasattr(self.own, "connection"):
            self.own.connection = http.client.HTTPConnection("127.0.0.1", next(self.ports), timeout=60)
        self.own.connection.request(method, f"/scim/v2{path}", json.dumps(body) if body else None, self.headers)
        response = self.own.connection.getresponse()
        text = response.read()
        if response.status >= 300:
            raise Failure(f"{method} {path} returned {response.status}: {text!r}")
        return json.loads(text) if text else None

    def create(self, endpoint: str, key: str, resource: dict[str, Any]) -> str:
        """Looks for the resource first, as identity providers do."""
        query = quote(f'{key} eq "{resource[key]}"')
        if self.send("GET", f"{endpoint}?excludedAttributes=members&filter={query}")["totalResults"]:
            raise Failure(f"{resource[key]} exists before its creation")
        return str(self.send("POST", endpoint, resource)["id"])


def check_conformance(port: int, provider: Provider) -> None:
    with Client(base_url=f"http://127.0.0.1:{port}/scim/v2", headers=provider.headers, timeout=60) as client:
        results = check_server(SyncSCIMClient(client))
    print("scim2-tester:", dict(Counter(result.status.name for result in results)))
    failed = [
        f"{result.title}: {result.reason}"
        for result in results
        if result.status.name not in PASSED and result.data != STAYS_INACTIVE
    ]
    if failed or not any(result.resource_type == "Group" for result in results):
        raise Failure("\n".join(["scim2-tester did not pass:", *failed]))


def synchronize(provider: Provider, users: int, groups: int) -> None:
    def create_user(number: int) -> str:
        name = f"user{number}@example.com"
        emails = [{"type": "work", "value": name, "primary": True}]
        user = {"userName": name, "externalId": str(number), "active": True, "emails": emails}
        return provider.create("/Users", "userName", user)

    def create_group(number: int) -> None:
        group = provider.create("/Groups", "displayName", {"displayName": f"Group {number}"})
        starts = {(number + offset) % groups for offset in range(GROUPS_OF_EACH_USER)}
        members = [{"value": user} for start in starts for user in ids[start::groups]]
        for at in range(0, len(members), MEMBERS_PER_REQUEST):
            add = {"op": "Add", "path": "members", "value": members[at : at + MEMBERS_PER_REQUEST]}
            provider.send("PATCH", f"/Groups/{group}", {"Operations": [add]})

    with ThreadPoolExecutor(CONNECTIONS) as pool:
        ids = list(pool.map(create_user, range(users)))
        list(pool.map(create_group, range(groups)))


def make_calls(node: Node, grant: Any, done: threading.Event) -> list[float]:
    """Calls back to back until `done` is set, and returns each call's duration."""
    connection, durations = http.client.HTTPConnection(node.data, timeout=60), []
    headers = {"Authorization": f"Bearer {grant['token']}", "Content-Type": "application/json"}
    headers |= {"Accept": "application/json, text/event-stream", "MCP-Protocol-Version": "2026-07-28"}
    headers |= {"Mcp-Method": "tools/call", "Mcp-Name": "work"}
    call = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "work", "_meta": META}}
    while not done.is_set():
        began = time.monotonic()
        connection.request("POST", urlsplit(grant["endpoint"]).path, json.dumps(call), headers)
        answer = connection.getresponse().read()
        if json.loads(answer).get("result", {}).get("content") != []:
            raise Failure(f"a call failed during the sync: {answer!r}")
        durations.append(time.monotonic() - began)
    return durations


def check_sync(stack: ExitStack, nodes: list[Node], provider: Provider, users: int) -> None:
    first, groups, done = nodes[0], max(users // 20, 1), threading.Event()
    first.run("server", "add", "work", "--url", McpServer(stack, ["work"]).url)
    first.apply_policy("all", {"version": "1", "default": "allow"})
    grant = first.create_grant("load", "work", "all", "--user", "user0@example.com")
    with ThreadPoolExecutor(CALLERS) as pool:
        callers = [pool.submit(make_calls, node, grant, done) for node in nodes]
        began = time.monotonic()
        try:
            synchronize(provider, users, groups)
        finally:
            done.set()
        seconds = time.monotonic() - began
        calls = sorted(duration for caller in callers for duration in caller.result())
    print(f"synced {users} users and {groups} groups in {seconds:.1f} s")
    print(f"meanwhile {len(calls)} calls passed and none failed; p99 {calls[len(calls) * 99 // 100] * 1000:.0f} ms")
    status = first.json("scim", "show")
    found = (status["active_users"], status["provisioned_groups"], status["groups"][0]["members"])
    if found != (users, groups, users // groups * min(GROUPS_OF_EACH_USER, groups)):
        raise Failure(f"the cluster does not have what was provisioned: {status}")
    if seconds > SYNC_SECONDS_MAX:
        raise Failure(f"the sync took more than {SYNC_SECONDS_MAX} s")


def main(binary: str, work: Path, users: int) -> None:
    ports = [free_port() for _ in range(3)]
    sso = [f'[sso]\nlisten = "127.0.0.1:{port}"\nurl = "http://127.0.0.1:{ports[0]}"' for port in ports]
    with ExitStack() as stack:
        nodes = start_cluster(stack, binary, work, settings=lambda number: sso[number])
        nodes[0].run("scim", "enable", "--group", "Group 0=staff")
        provider = Provider(ports, nodes[0].json("scim", "token")["token"])
        check_conformance(ports[0], provider)
        check_sync(stack, nodes, provider, users)
        nodes[0].verify()


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), int(sys.argv[3]))
