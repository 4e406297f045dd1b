"""A folder archive as an auditor sees it. No step erases or prunes anything, so every loss is a violation."""

import hashlib
import json
import re
import shutil
from contextlib import suppress
from pathlib import Path

from checks import Invariant, Journal, Violation, poll
from members import attempt, describe
from tollbook_kit import Failure

Digests = dict[Path, bytes]


def digests(folder: Path) -> Digests:
    """Leaves out hidden files, which are unfinished uploads."""
    found: Digests = {}
    for path in folder.rglob("[!.]*"):
        # The leader may delete a replaced key object at any time.
        with suppress(FileNotFoundError, IsADirectoryError):
            found[path] = hashlib.sha256(path.read_bytes()).digest()
    return found


class Archive:
    def __init__(self, journal: Journal, binary: Path, folder: Path, recovery_key: Path) -> None:
        self.journal = journal
        self.binary = binary
        self.folder = folder
        self.recovery_key = recovery_key
        self.write_once = folder / "write-once"
        self.erasable = folder / "erasable"
        self.write_once.mkdir(parents=True)
        self.erasable.mkdir()
        self.settings = (
            f'\n[archive]\nurl = "file://{self.write_once}"\nkeys_url = "file://{self.erasable}"\ninterval = "500ms"\n'
        )
        self.config = folder / "archive.toml"
        self.config.write_text(self.settings)
        self.seen_files: Digests = {}
        self.seen_invoices: set[str] = set()
        self.frozen_files: Digests | None = None
        self.read_error = ""

    def read_invoices(self) -> set[str] | None:
        """The payments whose arguments can be read, or None if the archive could not be read as of one moment."""
        copy = self.folder / "download"
        shutil.rmtree(copy, ignore_errors=True)
        keys_before = digests(self.erasable)
        done = attempt(self.binary, "archive", "download", copy, "--config", self.config)
        if done.returncode == 0:
            search = ["--tool", "pay", "--decision", "allow", "--arguments", "--format", "jsonl"]
            done = attempt(self.binary, "audit", "calls", copy, *search, "--recovery-key", self.recovery_key)
        if done.returncode:
            self.read_error = f"`{done.args[1]} {done.args[2]}` {describe(done)}"
            return None
        if digests(self.erasable) != keys_before:
            self.read_error = "its keys keep changing"
            return None
        calls = map(json.loads, done.stdout.splitlines())
        return {call["arguments"]["invoice"] for call in calls if call["arguments_status"] == "stored"}

    def wait_for(self, invoices: set[str]) -> None:
        if not invoices:
            raise Failure("no payment ran, although the budget allowed it")
        if not poll(lambda: invoices <= (self.read_invoices() or set()), every=0.5):
            raise Violation(Invariant.HEALS, f"payments do not reach {self.folder.name}. {self.read_error}")
        self.seen_invoices |= invoices
        self.check_files()

    def freeze(self) -> None:
        """From now on, no node's log continues this archive, so nothing in it may change."""
        self.frozen_files = self.all_files()

    def all_files(self) -> Digests:
        return digests(self.write_once) | digests(self.erasable)

    def check(self) -> None:
        self.check_files()
        if not poll(self.check_invoices, every=0.5):
            self.journal.report(Invariant.ARCHIVE, f"{self.folder.name} cannot be read: {self.read_error}")

    def check_invoices(self) -> bool:
        readable = self.read_invoices()
        if readable is None:
            return False
        if lost := self.seen_invoices - readable:
            detail = f"the arguments of {len(lost)} of {len(self.seen_invoices)} archived payments cannot be read"
            self.journal.report(Invariant.ARCHIVE, f"{detail} any more from {self.folder.name}")
        self.seen_invoices = readable
        return True

    def check_files(self) -> None:
        files = digests(self.write_once)
        changed = [path for path, digest in self.seen_files.items() if files.get(path) != digest]
        self.report_files("write-once files were changed or deleted", changed)
        self.seen_files = files
        if self.frozen_files is not None:
            files = self.all_files()
            differing = {path for path, _ in files.items() ^ self.frozen_files.items()}
            self.report_files("a node that had lost records added, changed or deleted files", sorted(differing))
            self.frozen_files = files

    def report_files(self, what: str, paths: list[Path]) -> None:
        if paths:
            example = paths[0].relative_to(self.folder.parent)
            self.journal.report(Invariant.ARCHIVE, f"{what}: {len(paths)}, such as {example}")

    def verify(self) -> None:
        command = (self.binary, "archive", "verify", "--config", self.config, "--trust-included")
        # The manual says to repeat a verification that met a deletion of keys.
        if not poll(lambda: attempt(*command).returncode == 0, seconds=10, every=1):
            done = attempt(*command)
            problems = re.findall(r"(?m)^problem +(.*)", done.stdout)
            detail = f"finds {len(problems)} problems, such as: {problems[0]}" if problems else describe(done)
            self.journal.report(Invariant.ARCHIVE, f"`archive verify` of {self.folder.name} {detail}")
