"""Tollbook nodes with default settings, one upstream server, one policy and one grant."""

import json
import os
import socket
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

import audit
from machine import BenchmarkError, Machine, Process, free_port, output_of, progress
from nginx import Upstream
from peers import Gateway
from workloads import POLICY, Endpoint, Workload, compact


class Cluster(Gateway):
    """The first node leads. `environment` gives a node extra variables."""

    def __init__(
        self,
        stack: ExitStack,
        machine: Machine,
        workload: Workload,
        program: Path,
        environment: Callable[[int], Mapping[str, str]] = lambda _: {},
    ) -> None:
        self.program = program
        self.home = machine.folder(stack)
        self.upstream = Upstream(stack, machine, workload)
        self.nodes = [self.home / f"node-{number + 1}" for number in range(workload.nodes)]
        self.admin_ports: list[int] = []
        self.peer_addresses: list[str] = []
        # What clients have been told, to compare with the audit log.
        self.successes = 0
        self.denials = 0
        self.processes = []
        variables = dict(os.environ)
        if workload.tls:
            variables["TOLLBOOK_TLS_CERTIFICATE"] = str(machine.certificate)
            variables["TOLLBOOK_TLS_KEY"] = str(machine.key)
        for number, core in enumerate(machine.gateway_cores(workload.nodes)):
            self.add_node(stack, number, core, {**variables, **environment(number)})
        self.loaded = int(workload.at_follower)
        self.endpoint = self.grant(machine, workload.tls)

    def command(self, *words: str | Path, node: int = 0) -> str:
        return output_of([self.program, *words, "--dir", self.nodes[node]])

    def add_node(self, stack: ExitStack, number: int, core: int, variables: dict[str, str]) -> None:
        node = self.nodes[number]
        self.admin_ports.append(free_port())
        self.peer_addresses.append(f"127.0.0.1:{free_port(socket.SOCK_DGRAM)}")
        listeners = ["--listen", f"127.0.0.1:{free_port()}", "--peer", self.peer_addresses[-1]]
        listeners += ["--admin", f"127.0.0.1:{self.admin_ports[-1]}"]
        if number == 0:
            self.command("init", *listeners)
        else:
            token = node.with_suffix(".token")
            token.touch(0o600)
            token.write_text(self.command("cluster", "token"))
            join = ["join", self.peer_addresses[0], "--name", node.name, "--token-file", str(token)]
            self.command(*join, *listeners, node=number)
        log = node.with_suffix(".log")
        process = Process(stack, [self.program, "serve", "--dir", node], [core], log, variables)
        self.processes.append(process)
        process.wait_until(lambda: b"ready data=" in log.read_bytes())
        if number:
            self.command("cluster", "promote", node.name)

    def grant(self, machine: Machine, tls: bool) -> Endpoint:
        trust = ["--server-ca-file", str(machine.certificate)] if tls else []
        self.command("server", "add", "bench", "--url", self.upstream.endpoint.url, *trust)
        policy = self.home / "policy.json"
        policy.write_text(compact(POLICY))
        self.command("policy", "apply", "bench", policy)
        create = ["grant", "create", "bench", "--server", "bench", "--policy", "bench"]
        grant = json.loads(self.command(*create, "--output", "json", node=self.loaded))
        url = urlsplit(grant["endpoint"])
        if url.port is None:
            raise BenchmarkError(f"the grant's endpoint `{grant['endpoint']}` has no port")
        return Endpoint(url.port, url.path, grant["token"], tls)

    def term(self) -> int:
        """The Raft term, which rises with every election."""
        return int(json.loads(self.command("cluster", "status", "--output", "json"))["term"])

    def stop_and_verify(self) -> None:
        # The loaded node stops first, while it still has a quorum for its last outcomes.
        self.processes[self.loaded].stop()
        if len(self.nodes) > 1:
            progress("  stopping the nodes; the last one waits about 15 s for a quorum")
        with ThreadPoolExecutor() as threads:
            others = self.processes[: self.loaded] + self.processes[self.loaded + 1 :]
            list(threads.map(Process.stop, others))
        for node in self.nodes:
            output_of([self.program, "audit", "verify", node])
        calls = self.upstream.stop()
        log = self.nodes[self.loaded] / "log"
        summary = audit.reconcile(log, calls, self.successes, self.denials)
        progress(f"  audit log verified: {summary}")
