"""The example's three nodes and its load balancer, each on its machine."""

import json
import os
import re
import secrets
import shutil
import signal
import subprocess
from pathlib import Path
from typing import Any

from machines import ETC, Machine, Network
from tollbook_kit import Argument, Failure, Process, run, secret_file

REPOSITORY = Path(__file__).resolve().parents[2]
EXAMPLE = REPOSITORY / "deploy/production"
TOLLBOOK = Path(os.environ["PROGRAMS"], "tollbook")
VERIFIER = TOLLBOOK.with_name("tollbook-verify")
SETTINGS = ETC / "tollbook"
UNPRIVILEGED = ["unshare", "--map-user=1000", "--map-group=1000"]
COMMAND_SECONDS = 60
# `status` and `doctor` exit with 3 if they find a problem.
REPORT_CODES = (0, 3)
ROUND_ROBIN_PORT = 8443


def replaced(text: str, old: str, new: str) -> str:
    if old not in text:
        raise Failure(f"the production example no longer has `{old}`; adapt the suite to it")
    return text.replace(old, new)


class ClusterNode(Process):
    """Runs as the package's service does. Its stderr is a pipe, which `log_reader` copies to its log."""

    def __init__(self, machine: Machine, sync_library: Path) -> None:
        self.machine = machine
        self.name = machine.name
        self.dir = Path(self.name, "data").absolute()
        self.dir.parent.mkdir()
        self.config = SETTINGS / f"{self.name}.toml"
        self.config.write_text(replaced((EXAMPLE / "tollbook.toml").read_text(), "NODE", self.name))
        # The node's syncs block while this file exists.
        self.hung_disk = Path(f"{self.name}.hung").absolute()
        env = {
            "TOLLBOOK_STDIO_MODE": "confined",
            "LD_PRELOAD": str(sync_library),
            "SYNC_STALL_FILE": str(self.hung_disk),
        }
        log = Path(f"{self.name}.log")
        super().__init__(log, TOLLBOOK, "serve", "--dir", self.dir, "--config", self.config, "--init", env=env)

        pipe = Path(f"{self.name}.stderr")
        os.mkfifo(pipe)
        # This end keeps the pipe open while the node restarts.
        self.stderr = os.open(pipe, os.O_RDWR | os.O_NONBLOCK)
        self.log_reader = Process(log, "cat", pipe).start()
        # Many kernels share the CPU fairly between sessions, so the node gets one of its own.
        self.wrapper = ["bash", "-c", f'exec "$@" 2>{pipe}', "bash", "setsid", *machine.enter, *UNPRIVILEGED]

    def launch(self) -> None:
        self.start(wrapper=self.wrapper)

    def is_ready(self) -> bool:
        return "ready data=" in self.output()

    def run(self, *words: Argument) -> str:
        """Runs a command on the node's machine, as its operator would."""
        return run(*self.machine.enter, TOLLBOOK, *words, env={"TOLLBOOK_DIR": str(self.dir)}, timeout=COMMAND_SECONDS)

    def json(self, *words: Argument) -> Any:
        return json.loads(self.run(*words, "--output=json"))

    def report(self, command: str, seconds: float) -> Any:
        """The output of `status` or `doctor`, or `None` if there is none in time."""
        words: list[Argument] = [*self.machine.enter, TOLLBOOK, command, "--dir", self.dir, "--output=json"]
        try:
            done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, timeout=seconds)
        except subprocess.TimeoutExpired:
            return None
        return json.loads(done.stdout) if done.returncode in REPORT_CODES else None

    def memory_mib(self) -> int:
        """Without the pages of files, which the kernel can take back."""
        status = Path(f"/proc/{self.child.pid}/status").read_text()
        return int(re.findall(r"RssAnon:\s+(\d+) kB", status)[0]) // 1024


def start_nodes(network: Network, archive_key: Path) -> list[ClusterNode]:
    for secret in (Path("tls.crt"), Path("tls.key"), archive_key):
        secret_file(SETTINGS / secret.name, secret.read_text())
    secret_file(SETTINGS / "cluster-secret", secrets.token_hex(32))
    sync_library = Path("slow_sync.so").absolute()
    run("cc", "-shared", "-fPIC", "-o", sync_library, REPOSITORY / "loadtest/gateways/slow_sync.c")

    nodes = [ClusterNode(machine, sync_library) for machine in network.nodes]
    for node in nodes:
        node.launch()
    for node in nodes:
        node.wait_until(node.is_ready)

    def has_three_voters() -> bool:
        members = nodes[0].json("cluster", "status")["nodes"]
        return sum(member["up"] and member["role"] != "learner" for member in members) == len(nodes)

    nodes[0].wait_until(has_three_voters, "form a cluster")
    return nodes


def with_round_robin(settings: str) -> str:
    """The same balancer on another port, without whatever keeps a session on its node."""
    settings = re.sub(r"(?m)^\s*(stick|use-server|hash-type).*\n", "", settings)
    settings = re.sub(r"(?m)^(\s*balance) .*", r"\1 roundrobin", settings)
    settings = replaced(settings, "bind :443", f"bind :{ROUND_ROBIN_PORT}")
    return replaced(settings, "abns@tollbook-router", "abns@tollbook-round-robin")


class Balancers:
    """The example's HAProxy, and a second one with plain round robin."""

    def __init__(self, machine: Machine) -> None:
        for name in ("tls.crt", "tls.key"):
            shutil.copy(name, ETC / "haproxy")
        example = (EXAMPLE / "haproxy.cfg").read_text()
        self.processes = []
        for name, settings in {"haproxy": example, "round-robin": with_round_robin(example)}.items():
            file = ETC / f"haproxy/{name}.cfg"
            file.write_text(settings)
            self.processes.append(Process(Path(f"{name}.log"), "haproxy", "-W", "-db", "-f", file))
        for process in self.processes:
            process.start(wrapper=machine.enter)
        for process in self.processes:
            process.wait_for_output("Loading success")

    def reload(self) -> None:
        """As `systemctl reload haproxy`, which looks the nodes' names up again."""
        for process in self.processes:
            process.child.send_signal(signal.SIGUSR2)
