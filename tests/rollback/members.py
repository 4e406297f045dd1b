"""The processes that faults hit: nodes, and commands that run in the background."""

import json
import os
import shutil
import signal
import socket
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from checks import Journal, one_line
from tollbook_kit import TIMEOUT_SECONDS, Argument, Failure, Node, Process, free_port

# Outgoing connections use 127.0.0.1, and could take the port of a stopped node there.
HOST = "127.0.77.1"
Done = subprocess.CompletedProcess[str]


def attempt(*command: Argument, typed: str = "") -> Done:
    """Runs a command that may fail."""
    return subprocess.run(command, input=typed, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)


def describe(done: Done) -> str:
    return f"exited with {done.returncode}: {one_line(done.stderr or done.stdout)}"


class Target(Process):
    """A process that can be paused, and that notes each signal in the journal."""

    def __init__(self, journal: Journal, name: str, *command: Argument) -> None:
        super().__init__(journal.file.with_name(f"{name}.log"), *command)
        self.journal = journal
        self.name = name

    def pause(self) -> None:
        self.child.send_signal(signal.SIGSTOP)
        # The signal is asynchronous. A command may have exited before it.
        with suppress(ChildProcessError):
            os.waitid(os.P_PID, self.child.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        self.journal.note(f"paused {self.name}")

    def resume(self) -> None:
        self.child.send_signal(signal.SIGCONT)
        self.journal.note(f"resumed {self.name}")

    def kill(self) -> None:
        if not self.has_exited():
            super().kill()
            self.journal.note(f"killed {self.name}")

    def last_line(self) -> str:
        return one_line(self.output().strip().rpartition("\n")[2])


class Member(Target):
    """A node. Unlike the kit's, it does not create its data directory, so that a step can interrupt `join`."""

    def __init__(self, stack: ExitStack, journal: Journal, binary: Path, name: str) -> None:
        self.stack = stack
        self.binary = binary
        self.dir = journal.file.with_name(name)
        super().__init__(journal, name, binary, "serve", "--dir", self.dir)
        self.config = self.dir / "tollbook.toml"
        self.copy = self.dir.with_suffix(".copy")
        self.data_port = free_port()
        self.peer = f"{HOST}:{free_port(socket.SOCK_DGRAM)}"
        admin = f"{HOST}:{free_port()}"
        self.listeners = ["--listen", f"{HOST}:{self.data_port}", "--admin", admin, "--peer", self.peer]
        # Whether the node was reverted or is being removed, which are the only reasons to exit unasked.
        self.may_exit = False

    def launch(self) -> None:
        """Does not wait, because a node is ready only once it has a quorum."""
        self.journal.note(f"starting {self.name}")
        self.start(self.stack)

    def shut_down(self) -> None:
        self.journal.note(f"stopping {self.name}")
        self.stop()

    def is_serving(self) -> bool:
        return not self.has_exited() and Node.READY in self.output()

    def has_started_or_exited(self) -> bool:
        return self.has_exited() or self.is_serving()

    def command_line(self, *words: Argument) -> list[Argument]:
        return [self.binary, *words, "--dir", self.dir]

    def attempt(self, *words: Argument, typed: str = "") -> Done:
        return attempt(*self.command_line(*words), typed=typed)

    def run(self, *words: Argument, typed: str = "") -> str:
        done = self.attempt(*words, typed=typed)
        if done.returncode:
            raise Failure(f"`{' '.join(map(str, words))}` at {self.name} {describe(done)}")
        return done.stdout

    def json(self, *words: Argument) -> Any:
        return json.loads(self.run(*words, "--output=json"))

    def save_copy(self) -> None:
        """The node must be paused, as for the snapshot of a virtual machine."""
        shutil.copytree(self.dir, self.copy)

    def revert(self) -> None:
        shutil.rmtree(self.dir)
        self.copy.rename(self.dir)
        self.journal.note(f"reverted {self.name}")
