"""Cores, scratch space and child processes."""

import os
import resource
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import tollbook_kit
from tollbook_kit import Failure

HERE = Path(__file__).parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", Path.home() / ".cache/tollbook/target"))
CACHE = TARGET.parent
FREE_BYTES_MIN = 2 << 30
SYNC_SAMPLES = 200

Command = Sequence[str | Path]


class BenchmarkError(Failure):
    """Ends the run with a message."""


class Unsupported(BenchmarkError):
    """A gateway is not installed, or lacks a feature that the workload needs."""


def progress(message: str) -> None:
    print(message, file=sys.stderr, flush=True)


def find_executable(name: str) -> Path:
    """Looks where `.ci/unpack` puts programs, and then on PATH."""
    folders = [CACHE / name / "usr/bin", CACHE / name / "usr/sbin", os.environ.get("PATH", "")]
    found = shutil.which(name, path=os.pathsep.join(map(str, folders)))
    if not found:
        raise Unsupported("not installed")
    return Path(found)


def unprofiled() -> dict[str, str]:
    """Variables with which an instrumented binary adds nothing to the training profile."""
    return {"LLVM_PROFILE_FILE": os.devnull}


def output_of(command: Command) -> str:
    return tollbook_kit.run(*command, env=unprofiled()).strip()


class Process(tollbook_kit.Process):
    """A child process on the given cores. It is killed, at the latest, when `stack` closes."""

    def __init__(
        self,
        stack: ExitStack,
        command: Command,
        cores: Sequence[int],
        log: Path,
        environment: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(log, *command, env=environment)
        log.unlink(missing_ok=True)
        self.start(stack, ["taskset", "--cpu-list", ",".join(map(str, cores))])

    def cpu_seconds(self) -> float:
        """User and system time of all threads."""
        if self.has_exited():
            raise self.failure(f"exited with {self.child.returncode}")
        # The ID that clock_getcpuclockid(3) returns on Linux. /proc counts only in steps of 10 ms.
        return time.clock_gettime(~self.child.pid << 3 | 2)

    def thread_seconds(self, name: str) -> float:
        """The CPU time of the threads with this name."""
        total = 0
        for thread in Path(f"/proc/{self.child.pid}/task").iterdir():
            # Short-lived threads may end meanwhile.
            with suppress(FileNotFoundError, ProcessLookupError):
                if (thread / "comm").read_text().strip() == name:
                    total += int((thread / "schedstat").read_text().split()[0])
        return total / 1e9

    def memory_mb(self) -> float:
        pages = int(Path(f"/proc/{self.child.pid}/statm").read_text().split()[1])
        return pages * resource.getpagesize() / 1e6

    def peak_memory_mb(self) -> float:
        status = Path(f"/proc/{self.child.pid}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0]) * 1024 / 1e6


@dataclass(frozen=True)
class Machine:
    scratch: Path
    cores: list[int]

    @property
    def certificate(self) -> Path:
        return self.scratch / "tls.crt"

    @property
    def key(self) -> Path:
        return self.scratch / "tls.key"

    def gateway_cores(self, nodes: int = 1) -> list[int]:
        """Each node's core. The nodes share one unless the load keeps a core besides theirs."""
        return self.cores[-nodes:] if len(self.cores) > nodes else self.cores[-1:] * nodes

    def load_cores(self, nodes: int = 1) -> list[int]:
        """The cores of the load generator and the upstream server."""
        return [core for core in self.cores if core not in self.gateway_cores(nodes)]

    def folder(self, stack: ExitStack) -> Path:
        return Path(stack.enter_context(tempfile.TemporaryDirectory(dir=self.scratch)))

    def sleep_until(self, moment: float) -> None:
        """Sleeps while load runs, and ends the run before captured calls fill the disk."""
        while (left := moment - time.monotonic()) > 0:
            if shutil.disk_usage(self.scratch).free < FREE_BYTES_MIN:
                raise BenchmarkError(
                    f"less than {FREE_BYTES_MIN >> 30} GiB is free in `{self.scratch.parent}`; "
                    "lower `--seconds`, or pass another `--dir`"
                )
            time.sleep(min(left, 1))

    def sync_us(self) -> float:
        """The median time to overwrite one block and fdatasync it, on the nodes' disk."""
        times = []
        with tempfile.TemporaryFile(dir=self.scratch, buffering=0) as file:
            file.write(bytes(4096 * SYNC_SAMPLES))
            os.fsync(file.fileno())
            for block in range(SYNC_SAMPLES):
                start = time.perf_counter()
                os.pwrite(file.fileno(), b"x" * 4096, 4096 * block)
                os.fdatasync(file.fileno())
                times.append(time.perf_counter() - start)
        return statistics.median(times) * 1e6

    def describe(self) -> str:
        lines = Path("/proc/cpuinfo").read_text().splitlines()
        models = (line.partition(": ")[2] for line in lines if line.startswith("model name"))
        model = next(models, os.uname().machine)
        kernel = os.uname().release
        return f"{model}, {len(self.cores)} cores, Linux {kernel}, {file_system(self.scratch)}"


def file_system(folder: Path) -> str:
    mounts = output_of(["findmnt", "--noheadings", "--output", "FSTYPE", "--target", folder])
    return mounts.split()[-1]


@contextmanager
def prepared(parent: Path) -> Iterator[Machine]:
    """Creates scratch space with a TLS certificate, and leaves the gateway's core to it."""
    cores = sorted(os.sched_getaffinity(0))
    if len(cores) < 2:
        raise BenchmarkError("only one core is available; the gateway and the load need one each")
    parent.mkdir(parents=True, exist_ok=True)
    if file_system(parent) in ("tmpfs", "ramfs"):
        raise BenchmarkError(f"`{parent}` is in memory, where syncs are free; pass another `--dir`")
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with tempfile.TemporaryDirectory(prefix="gateways-", dir=parent) as scratch:
        machine = Machine(Path(scratch).resolve(), cores)
        os.sched_setaffinity(0, machine.load_cores())
        request = (
            "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 "
            "-subj /CN=localhost -addext subjectAltName=DNS:localhost,IP:127.0.0.1 "
            "-addext basicConstraints=CA:FALSE"
        )
        output_of([*request.split(), "-keyout", machine.key, "-out", machine.certificate])
        yield machine
