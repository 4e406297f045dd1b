"""Commands, waiting and paths for the deployment tests. A suite's working directory is temporary."""

import os
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
# Test binaries are large, have no debug symbols, and need this machine's libraries.
TEST_BINARIES = bool(os.environ.get("TEST_BINARIES"))

# A suite yields one line for each test that has passed, with the figures that it measured.
Results = Iterator[str]
Argument = str | Path
Completed = subprocess.CompletedProcess[str]


def attempt(*command: Argument, stdin: str = "") -> Completed:
    """Runs a command that may fail."""
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=240, check=False)


def succeeded(result: Completed) -> str:
    assert result.returncode == 0, f"{result.args} exited with {result.returncode}\n{result.stdout}{result.stderr}"
    return result.stdout.strip()


def run(*command: Argument, stdin: str = "") -> str:
    """Runs a command that must succeed, and returns its standard output."""
    return succeeded(attempt(*command, stdin=stdin))


def wait_until(what: str, condition: Callable[[], object], seconds: float = 60) -> float:
    """Returns how long it took for the condition to hold."""
    start = time.monotonic()
    while not condition():
        assert time.monotonic() - start < seconds, f"waited {seconds} s until {what}"
        time.sleep(0.1)
    return time.monotonic() - start


def released(pattern: str) -> Path:
    """The one file in dist/ that matches."""
    (path,) = Path(os.environ["DIST"]).glob(pattern)
    return path


def version() -> str:
    return released("*.deb").name.split("_")[1]


def check_demo(output: str) -> None:
    for word in ("allow", "deny", "valid", "tampered"):
        assert word in output, output
