"""The invariants, and the journal in which a seed notes its actions and their violations."""

import enum
import threading
import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import TypeVar

from tollbook_kit import Failure

T = TypeVar("T")
# Long enough for a debug build on a loaded machine. Only a seed that fails waits this long.
WAIT_SECONDS = 45
# Tells the seeds' threads to clean up, because only the main thread gets a signal.
CANCELLED = threading.Event()


class Invariant(enum.Enum):
    ARCHIVE = "the archive loses no key or record"
    QUOTA = "no quota is spent twice"
    NO_LOCK = "only lost records lock"
    TOLERANCE = "a healthy cluster can lose any voter"
    LOSS_LOCKS = "lost records lock all calls, once"
    HEALS = "the cluster heals itself"
    REPEATABLE = "an interrupted command can be repeated"


class Violation(Exception):
    """A violation after which a seed cannot go on."""

    def __init__(self, invariant: Invariant, detail: str) -> None:
        super().__init__(f"violated `{invariant.value}`: {detail}")


class Journal:
    """Has the time format of a process log, so that `sort` merges the two."""

    def __init__(self, file: Path) -> None:
        self.file = file
        self.violations: list[str] = []

    def note(self, text: str) -> None:
        with self.file.open("a") as file:
            file.write(f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%f}Z  {text}\n")

    def report(self, invariant: Invariant, detail: str) -> None:
        """Lets the step go on, so that one violation does not hide another."""
        self.add(Violation(invariant, detail))

    def add(self, error: Exception) -> None:
        if str(error) not in self.violations:
            self.note(str(error))
            self.violations.append(str(error))


def sleep(seconds: float) -> None:
    if CANCELLED.wait(seconds):
        raise Failure("the suite was cancelled")


def poll(attempt: Callable[[], T | None], seconds: float = WAIT_SECONDS, every: float = 0.2) -> T | None:
    """Returns the first result that is true, or None after `seconds`."""
    deadline = time.monotonic() + seconds
    while not (result := attempt()):
        if time.monotonic() > deadline:
            return None
        sleep(every)
    return result


def one_line(text: str) -> str:
    return " ".join(text.split())[:600]
