"""Runs an image under runc, each container in its own network namespace on a shared bridge."""

import itertools
import json
import os
import re
import shutil
import socket
import struct
import subprocess
import threading
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from harness import TEST_BINARIES, Completed, attempt, released, run, succeeded, version, wait_until

BRIDGE = "10.99.0.1"
SECCOMP_PROFILE = Path("/usr/share/containers/seccomp.json")


def unpack(source: str = "") -> Path:
    """Unpacks an image, by default the released one, into a runtime bundle."""
    run("skopeo", "copy", source or f"oci-archive:{released('*.oci.tar')}:{version()}", "oci:layout:test")
    run("umoci", "unpack", "--image", "layout:test", "bundle")
    if TEST_BINARIES:
        for library in re.findall(r"(/\S+) \(0x", run("ldd", "bundle/rootfs/usr/bin/tollbook")):
            target = Path(f"bundle/rootfs{library}")
            assert target.parent.resolve().is_relative_to(Path.cwd()), target
            # The image's loader is an absolute link, which would lead out of the bundle.
            target.unlink(missing_ok=True)
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(library, target)
    return Path("bundle").resolve()


def volume(name: str, owner: int, group: int, mode: int) -> Path:
    path = Path(name).resolve()
    path.mkdir(parents=True)
    os.chown(path, owner, group)
    path.chmod(mode)
    return path


def default_seccomp() -> dict[str, Any]:
    """The default profile of Podman and CRI-O, for a container without capabilities."""
    profile = json.loads(SECCOMP_PROFILE.read_text())
    machine = {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine]
    rules = [
        {"names": rule["names"], "action": rule["action"], "args": rule.get("args") or []}
        for rule in profile["syscalls"]
        if rule["action"] == "SCMP_ACT_ALLOW"
        and not rule.get("includes", {}).get("caps")
        and machine in rule.get("includes", {}).get("arches", [machine])
    ]
    return {"defaultAction": profile["defaultAction"], "defaultErrnoRet": profile["defaultErrnoRet"], "syscalls": rules}


class Network:
    """A bridge with a DNS server. As in Kubernetes, a name resolves only while its host runs."""

    def __init__(self) -> None:
        self.names: dict[str, str] = {}
        self.numbers = itertools.count(2)
        run("ip", "link", "add", "bridge0", "address", "02:00:00:00:00:01", "type", "bridge")
        run("ip", "address", "add", f"{BRIDGE}/24", "dev", "bridge0")
        run("ip", "link", "set", "bridge0", "up")
        self.resolv_conf = Path("resolv.conf").resolve()
        self.resolv_conf.write_text(f"nameserver {BRIDGE}\n")
        self.resolv_conf.chmod(0o644)
        self.dns = socket.socket(type=socket.SOCK_DGRAM)
        self.dns.bind((BRIDGE, 53))
        threading.Thread(target=self.serve_dns, daemon=True).start()

    def serve_dns(self) -> None:
        while True:
            query, sender = self.dns.recvfrom(512)
            labels, at = [], 12
            while length := query[at]:
                labels.append(query[at + 1 : at + 1 + length].decode())
                at += 1 + length
            address = self.names.get(".".join(labels))
            answer = b""
            if address and query[at + 1 : at + 3] == b"\0\1":  # Type A.
                answer = struct.pack("!HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(address)
            flags = 0x8580 if address else 0x8583  # No error, or no such name.
            header = query[:2] + struct.pack("!5H", flags, 1, bool(answer), 0, 0)
            self.dns.sendto(header + query[12 : at + 5] + answer, sender)

    def add_host(self) -> tuple[str, str]:
        """Returns the path of a new network namespace, and its address."""
        number = next(self.numbers)
        name, address = f"host{number}", f"10.99.0.{number}"
        run("ip", "netns", "add", name)
        run("ip", "link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "link", "set", name, "master", "bridge0", "up")
        run("ip", "-n", name, "address", "add", f"{address}/24", "dev", "eth0")
        for link in ("lo", "eth0"):
            run("ip", "-n", name, "link", "set", link, "up")
        return f"/run/netns/{name}", address


@dataclass
class Container:
    """Always has a read-only root and no capabilities."""

    name: str
    bundle: Path
    network: Network
    dns_name: str = ""
    # None leaves the image's own command or user in place.
    command: list[str] | None = None
    user: tuple[int, int] | None = None
    environment: dict[str, str] = field(default_factory=dict)
    read_only: dict[str, Path] = field(default_factory=dict)
    writable: dict[str, Path] = field(default_factory=dict)
    seccomp: dict[str, Any] = field(default_factory=default_seccomp)
    address: str = field(init=False)
    namespace: str = field(init=False)
    process: subprocess.Popen[bytes] = field(init=False)

    def specification(self) -> dict[str, Any]:
        spec: dict[str, Any] = json.loads((self.bundle / "config.json").read_text())
        spec["root"] = {"path": str(self.bundle / "rootfs"), "readonly": True}
        spec["hostname"] = self.name
        process = spec["process"]
        process |= {"terminal": False, "capabilities": {}, "noNewPrivileges": True, "rlimits": []}
        process["args"] = self.command or process["args"]
        if self.user:
            process["user"] = {"uid": self.user[0], "gid": self.user[1]}
        environment = dict(each.split("=", 1) for each in process["env"]) | self.environment
        process["env"] = [f"{key}={value}" for key, value in environment.items()]
        # umoci puts a tmpfs on each of the image's volumes.
        spec["mounts"] = [each for each in spec["mounts"] if each["destination"].startswith(("/proc", "/dev"))]
        read_only = self.read_only | {"/etc/resolv.conf": self.network.resolv_conf}
        for access, mounts in (("rw", self.writable), ("ro", read_only)):
            for target, source in mounts.items():
                spec["mounts"].append({"destination": target, "source": str(source), "options": ["bind", access]})
        spec["linux"]["namespaces"] = [{"type": kind} for kind in ("pid", "ipc", "uts", "mount")]
        spec["linux"]["namespaces"].append({"type": "network", "path": self.namespace})
        spec["linux"]["seccomp"] = self.seccomp
        return spec

    def start(self) -> None:
        """Each start gets a new address, as a pod that is replaced does."""
        self.namespace, self.address = self.network.add_host()
        self.network.names[self.dns_name or self.name] = self.address
        directory = Path(f"{self.name}.bundle")
        directory.mkdir(exist_ok=True)
        (directory / "config.json").write_text(json.dumps(self.specification()))
        with Path(f"{self.name}.log").open("ab") as log:
            command = ["runc", "run", "--bundle", str(directory), self.name]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        STARTED.append(self)

    def stop(self, signal: str = "TERM") -> int:
        attempt("runc", "kill", self.name, signal)
        status = self.process.wait(90)
        self.network.names.pop(self.dns_name or self.name, None)
        return status

    def log(self) -> str:
        return Path(f"{self.name}.log").read_text()

    def attempt(self, *command: str, stdin: str = "") -> Completed:
        return attempt("runc", "exec", self.name, *command, stdin=stdin)

    def tollbook(self, *arguments: str, stdin: str = "") -> str:
        return succeeded(self.attempt("tollbook", *arguments, stdin=stdin))

    def is_healthy(self) -> bool:
        assert self.process.poll() is None, f"{self.name} exited with {self.process.returncode}"
        return self.attempt("tollbook", "status").returncode == 0

    def members(self) -> list[dict[str, Any]]:
        return list(json.loads(self.tollbook("cluster", "status", "--output", "json"))["nodes"])

    def voters(self) -> list[str]:
        return sorted(member["name"] for member in self.members() if member["role"] != "learner")


STARTED: list[Container] = []


def remove_all() -> None:
    """Lets runc remove the control groups, which would outlive the suite's namespaces."""
    for container in STARTED:
        attempt("runc", "delete", "--force", container.name)


def wait_for_cluster(nodes: list[Container]) -> None:
    wait_until("every node is healthy", lambda: all(node.is_healthy() for node in nodes))
    names = sorted(node.name for node in nodes)
    wait_until("every node is a voter", lambda: all(node.voters() == names for node in nodes))
