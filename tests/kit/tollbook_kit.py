"""Tollbook nodes, clusters and other child processes, for the Python test suites and benchmarks."""

import json
import os
import re
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from subprocess import DEVNULL
from typing import Any, Self, TypeVar

T = TypeVar("T")
Argument = str | Path
Variables = Mapping[str, str] | None
TIMEOUT_SECONDS = 60
ISSUED_PORTS: set[int] = set()


class Failure(Exception):
    """A command failed, or a process did not do in time what was expected."""


def run(*command: Argument, code: int = 0, env: Variables = None, timeout: float | None = None) -> str:
    """Returns the standard output of a command that must exit with `code`. `env` adds variables."""
    env = {**os.environ, **(env or {})}
    done = subprocess.run(command, stdin=DEVNULL, capture_output=True, text=True, env=env, timeout=timeout)
    if done.returncode != code:
        raise Failure(f"`{' '.join(map(str, command))}` exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


def wait_until(attempt: Callable[[], T | None], seconds: float = TIMEOUT_SECONDS) -> T:
    """Returns the first result that is true."""
    deadline = time.monotonic() + seconds
    while not (result := attempt()):
        if time.monotonic() > deadline:
            raise Failure(f"a condition was still not true after {seconds} s")
        time.sleep(0.1)
    return result


def free_port(kind: socket.SocketKind = socket.SOCK_STREAM) -> int:
    """A loopback port that is free now, and that no earlier call has returned."""
    with socket.socket(type=kind) as probe:
        probe.bind(("127.0.0.1", 0))
        port = int(probe.getsockname()[1])
        if port in ISSUED_PORTS:
            return free_port(kind)
    ISSUED_PORTS.add(port)
    return port


def secret_file(path: Path, value: str) -> Path:
    path.touch(0o600)
    path.write_text(value)
    return path.absolute()


class Process:
    """A child process that can be started again. It appends its output to `log`, and `env` adds variables."""

    timeout: float = TIMEOUT_SECONDS

    def __init__(self, log: Path, *command: Argument, env: Variables = None) -> None:
        self.log, self.command, self.env = log, command, dict(env or {})

    def start(self, stack: ExitStack | None = None, wrapper: Sequence[Argument] = (), stdin: int = DEVNULL) -> Self:
        """Runs the command, under `wrapper` if there is one. Closing `stack` kills the process."""
        command, env = [*wrapper, *self.command], os.environ | self.env
        with self.log.open("ab") as log:
            self.log_offset = log.tell()
            self.child = subprocess.Popen(command, stdin=stdin, stdout=log, stderr=log, env=env)
        if stack:
            stack.callback(self.kill)
        return self

    def output(self) -> str:
        """The output since the last start."""
        return self.log.read_bytes()[self.log_offset :].decode(errors="replace")

    def failure(self, what: str) -> Failure:
        return Failure(f"{Path(self.command[0]).name} {what}; its last output: {self.output()[-2000:] or 'none'}")

    def has_exited(self) -> bool:
        return self.child.poll() is not None

    def wait_until(self, attempt: Callable[[], T | None], what: str = "become ready") -> T:
        """Returns the first result that is true. Fails if the process exits before that."""
        deadline = time.monotonic() + self.timeout
        while True:
            has_exited = self.has_exited()
            if result := attempt():
                return result
            if has_exited:
                raise self.failure(f"exited with {self.child.returncode}, and did not {what}")
            if time.monotonic() > deadline:
                raise self.failure(f"did not {what} within {self.timeout} s")
            time.sleep(0.01)

    def wait_for_output(self, pattern: str) -> str:
        return self.wait_until(lambda: re.search(pattern, self.output()), f"print `{pattern}`")[0]

    def wait_for_port(self, port: int) -> None:
        def is_listening() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        self.wait_until(is_listening, f"listen on port {port}")

    def wait(self, seconds: float) -> int:
        try:
            return self.child.wait(seconds)
        except subprocess.TimeoutExpired:
            raise self.failure(f"did not exit within {seconds} s") from None

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        """Requires a normal exit."""
        self.child.send_signal(how)
        if code := self.wait(self.timeout):
            raise self.failure(f"exited with {code}")

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()


class Node(Process):
    """Creates a data directory for free loopback ports: as a new cluster, or as a learner that joins `first`.

    The node is named after its log, which is beside the directory by default. `env` is only for `serve`.
    """

    READY = "ready data="
    command_env: Variables = None

    def __init__(
        self, binary: Argument, folder: Path, first: Self | None = None, env: Variables = None, log: Path | None = None
    ) -> None:
        self.binary, self.dir = binary, folder.absolute()
        super().__init__(log or self.dir.with_suffix(".log"), binary, "serve", "--dir", self.dir, env=env)
        self.name, self.data_port, self.admin_port = self.log.stem, free_port(), free_port()
        self.data, self.admin = f"127.0.0.1:{self.data_port}", f"127.0.0.1:{self.admin_port}"
        self.peer = f"127.0.0.1:{free_port(socket.SOCK_DGRAM)}"
        listeners = ["--listen", self.data, "--admin", self.admin, "--peer", self.peer]
        if first:
            token = secret_file(self.log.with_suffix(".token"), first.run("cluster", "token"))
            self.run("join", first.peer, "--name", self.name, "--token-file", token, *listeners)
        else:
            self.run("init", *listeners)

    def serve(self, stack: ExitStack | None = None) -> Self:
        """Starts the node, and waits until it is ready."""
        self.start(stack).wait_for_output(self.READY)
        return self

    def run(self, *words: Argument, code: int = 0) -> str:
        """Runs a `tollbook` command at this node."""
        at = words.index("--") if "--" in words else len(words)
        command = [self.binary, *words[:at], "--dir", self.dir, *words[at:]]
        return run(*command, code=code, env=self.command_env, timeout=self.timeout)

    def json(self, *words: Argument) -> Any:
        return json.loads(self.run(*words, "--output=json"))

    def configure(self, settings: str) -> None:
        """Appends TOML to the node's configuration file."""
        with (self.dir / "tollbook.toml").open("a") as file:
            file.write(f"\n{settings}\n")

    def apply_policy(self, name: str, policy: object) -> None:
        file = self.log.with_name(f"{name}.json")
        file.write_text(json.dumps(policy))
        self.run("policy", "apply", name, file)

    def create_grant(self, name: str, server: str, policy: str, *flags: str) -> Any:
        return self.json("grant", "create", name, "--server", server, "--policy", policy, *flags)

    def verify(self) -> str:
        """Requires a valid audit log, and returns the report as JSON text."""
        return run(self.binary, "audit", "verify", self.dir, "--json", env=self.command_env)


def start_cluster(
    stack: ExitStack,
    binary: Argument,
    work: Path,
    size: int = 3,
    env: Callable[[int], Variables] = lambda _: None,
    settings: Callable[[int], str] = lambda _: "",
) -> list[Node]:
    """Starts the voters `n0`, `n1` and so on. `env` and `settings` give the variables and the TOML for each number.

    A data directory is `n0/data` below `work`, so that a test can mount a file system at `n0`.
    """
    nodes: list[Node] = []
    for number in range(size):
        home = work / f"n{number}"
        home.mkdir(exist_ok=True)
        first = nodes[0] if nodes else None
        node = Node(binary, home / "data", first, env(number), home.with_suffix(".log"))
        node.configure(settings(number))
        nodes.append(node.serve(stack))
        if first:
            first.run("cluster", "promote", node.name)
    return nodes
