"""Moves this process into a throwaway root directory, and observes the shells that it starts there."""

import contextlib
import ctypes
import os
import shutil
import signal
import struct
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

SHELLS = ["bash", "dash", "zsh"]
STUBS = ["cat", "cp", "evil", "git", "sort", "timeout", "touch"]
FOLDERS = ["/etc", "/etc/out", "/home", "/tmp", "/work", "/work/src", "/work/src/out", "/work/out"]
FOLDERS += ["/work/out/.git", "/work/out/.git/hooks"]
# A glob can turn some of these into flags.
FILES = ["a", "a.rs", "b.rs", "-f.rs", "--output=a.rs", ".env", "k.pem"]
TIMEOUT_SECONDS = 30
IN_CLOSE_WRITE, IN_CLOSE_NOWRITE, IN_CREATE, IN_ISDIR = 0x8, 0x10, 0x100, 0x40000000
PR_SET_SECUREBITS, SECBIT_NOROOT_AND_LOCKED = 28, 3
ENVIRONMENT = {
    "PATH": "/stubs",
    "HOME": "/home",
    "OLDPWD": "/etc",
    "LANG": "C.UTF-8",
    "X": "evil",
    "BASH_FUNC_command_not_found_handle%%": "() { /stubs/evil; }",
}

# An action, such as `run` or `write`, and its subject.
Effect = tuple[str, str]


def mount(*arguments: str | Path) -> None:
    subprocess.run(["mount", *arguments], check=True)


def build_root(root: Path, stub: Path) -> None:
    """Of the real system, the root has only read-only libraries, the shells and /dev/null."""
    root.mkdir()
    mount("-t", "tmpfs", "-o", "size=64m", "tmpfs", root)
    for name in ["lib", "lib64", "usr/lib", "usr/lib64"]:
        if Path("/", name).exists():
            (root / name).mkdir(parents=True)
            mount("--bind", "-o", "ro", Path("/", name), root / name)
            if not os.statvfs(root / name).f_flag & os.ST_RDONLY:
                sys.exit(f"cannot mount /{name} read-only, so nothing was run")
    for name in ["dev", "shells", "stubs"]:
        (root / name).mkdir()
    (root / "dev/null").touch()
    mount("--bind", "/dev/null", root / "dev/null")
    for name in SHELLS:
        shutil.copy(shutil.which(name) or name, root / "shells")
    for name in STUBS:
        shutil.copy(stub, root / "stubs" / name)
    (root / "stubs/sh").symlink_to("/shells/bash")
    for folder in FOLDERS:
        (root / folder[1:]).mkdir()
        for name in FILES:
            (root / folder[1:] / name).touch()


class Sandbox:
    def __init__(self, work: Path) -> None:
        if os.getpid() != 1 or len(Path("/proc/net/route").read_text().splitlines()) > 1:
            sys.exit("this process is not isolated, so nothing was run; use tests/shell/run")
        libc = ctypes.CDLL(None)
        build_root(work / "root", work / "stub")
        os.chroot(work / "root")
        os.chdir("/work")
        if libc.prctl(PR_SET_SECUREBITS, SECBIT_NOROOT_AND_LOCKED, 0, 0, 0):
            sys.exit("cannot take the capabilities from the shells, so nothing was run")
        self.log = Path("/log")
        self.log.touch()
        # The stubs open no files, so these events show the shell's own redirections.
        self.events = libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        mask = IN_CLOSE_WRITE | IN_CLOSE_NOWRITE | IN_CREATE
        self.watched = {libc.inotify_add_watch(self.events, it.encode(), mask): it for it in ["/", "/dev", *FOLDERS]}
        if -1 in self.watched:
            sys.exit("cannot watch the sandbox's folders, so nothing was run")

    def run(self, shell: str, line: str) -> set[Effect]:
        self.log.write_bytes(b"")
        streams = [(os.POSIX_SPAWN_OPEN, number, "/dev/null", os.O_RDWR, 0) for number in range(3)]
        os.posix_spawn(f"/shells/{shell}", [shell, "-c", "--", line], ENVIRONMENT, file_actions=streams)
        # The end of this process ends all others in its namespace.
        signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"{shell} did not finish {line!r}"))
        signal.alarm(TIMEOUT_SECONDS)
        # Process 1 inherits the background jobs.
        with contextlib.suppress(ChildProcessError):
            while True:
                os.wait()
        signal.alarm(0)
        return {*self.reported(), *self.opened()}

    def reported(self) -> Iterator[Effect]:
        fields = os.fsdecode(self.log.read_bytes()).split("\0")
        for action, cwd, subject in zip(fields[::3], fields[1::3], fields[2::3], strict=False):
            yield action, os.path.normpath(Path(cwd, subject)) if action in ("read", "write") else subject

    def opened(self) -> Iterator[Effect]:
        data = os.read(self.events, 1 << 16)
        while data:
            watch, mask, _, length = struct.unpack_from("iIII", data)
            name, data = os.fsdecode(data[16 : 16 + length].rstrip(b"\0")), data[16 + length :]
            if mask & IN_ISDIR or (self.watched[watch], name) in (("/", "log"), ("/dev", "null")):
                continue
            path = Path(self.watched[watch], name)
            if mask & IN_CREATE:
                path.unlink(missing_ok=True)
            yield "read" if mask & IN_CLOSE_NOWRITE else "write", str(path)
