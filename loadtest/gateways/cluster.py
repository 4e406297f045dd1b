"""Tollbook nodes with default settings, one upstream server, one policy and one grant."""

import secrets
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

import audit
from machine import BenchmarkError, Machine, Process, progress, unprofiled
from nginx import Upstream
from peers import Gateway
from tollbook_kit import Node
from workloads import POLICY, Endpoint, Workload


class UnprofiledNode(Node):
    """Its commands add nothing to the training profile of an instrumented binary."""

    command_env = unprofiled()


class Cluster(Gateway):
    """The first node leads. `environment` gives a node extra variables."""

    def __init__(
        self,
        stack: ExitStack,
        machine: Machine,
        workload: Workload,
        executable: Path,
        environment: Callable[[int], Mapping[str, str]] = lambda _: {},
    ) -> None:
        self.home = machine.folder(stack)
        self.upstream = Upstream(stack, machine, workload)
        self.nodes: list[UnprofiledNode] = []
        # What clients have been told, to compare with the audit log.
        self.successes = 0
        self.denials = 0
        self.captures = True
        self.processes = []
        variables = {}
        if workload.tls:
            variables["TOLLBOOK_TLS_CERTIFICATE"] = str(machine.certificate)
            variables["TOLLBOOK_TLS_KEY"] = str(machine.key)
        for number, core in enumerate(machine.gateway_cores(workload.nodes)):
            first = self.nodes[0] if number else None
            node = UnprofiledNode(executable, self.home / f"node-{number + 1}", first)
            self.nodes.append(node)
            self.processes.append(Process(stack, node.command, [core], node.log, {**variables, **environment(number)}))
            self.processes[-1].wait_for_output(node.READY)
            if first:
                first.run("cluster", "promote", node.name)
        # Commands go to the first node.
        self.command = self.nodes[0].run
        self.loaded = int(workload.at_follower)
        self.endpoint = self.grant(machine, workload)

    def grant(self, machine: Machine, workload: Workload) -> Endpoint:
        options = ["--server-ca-file", str(machine.certificate)] if workload.tls else []
        if workload.credential:
            key = self.home / "key"
            key.touch(0o600)
            key.write_text(f"sk_test_{secrets.token_hex(16)}")
            self.command("credential", "set", "key", "--from", f"file:{key}")
            options += ["--header", "X-Api-Key: stored:key"]
        self.command("server", "add", "bench", "--url", self.upstream.endpoint.url, *options)
        self.nodes[0].apply_policy("bench", POLICY)
        grant = self.nodes[self.loaded].create_grant("bench", "bench", "bench")
        url = urlsplit(grant["endpoint"])
        if url.port is None:
            raise BenchmarkError(f"the grant's endpoint `{grant['endpoint']}` has no port")
        return Endpoint(url.port, url.path, grant["token"], workload.tls)

    def term(self) -> int:
        """The Raft term, which rises with every election."""
        return int(self.nodes[0].json("cluster", "status")["term"])

    def stop_and_verify(self) -> None:
        # The loaded node stops first, while it still has a quorum for its last outcomes.
        self.processes[self.loaded].stop()
        if len(self.nodes) > 1:
            progress("  stopping the nodes; the last one waits about 15 s for a quorum")
        with ThreadPoolExecutor() as threads:
            others = self.processes[: self.loaded] + self.processes[self.loaded + 1 :]
            list(threads.map(Process.stop, others))
        for node in self.nodes:
            node.verify()
        calls = self.upstream.stop()
        log = self.nodes[self.loaded].dir / "log"
        summary = audit.reconcile(log, calls, self.successes, self.denials, self.captures)
        progress(f"  audit log verified: {summary}")
