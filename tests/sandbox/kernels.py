"""Runs the sandbox as kernels with each version of Landlock would, with and without namespaces.

A seccomp filter passes the question for Landlock's version to this script. The sandbox then asks
only for that version's rights, and the real kernel enforces exactly those.
"""

import ctypes
import errno
import fcntl
import json
import os
import platform
import struct
import subprocess
import sys
import threading
from contextlib import suppress
from pathlib import Path

from world import UNPRIVILEGED, Failure

CREATE_RULESET = 444
SECCOMP, UNSHARE = {"x86_64": (317, 272), "aarch64": (277, 97)}[platform.machine()]
RECEIVE, SEND = 0xC0502100, 0xC0182101
libc = ctypes.CDLL(None, use_errno=True)

SERVER = """
import ctypes, json, multiprocessing, os, socket, sys
libc = ctypes.CDLL(None, use_errno=True)

def empty(path):
    how = (ctypes.c_uint64 * 3)(os.O_TRUNC)
    for attempt in (
        lambda: os.truncate(path, 0),
        lambda: os.open(path, os.O_RDONLY | os.O_TRUNC),
        lambda: os.open(path, 3 | os.O_TRUNC),
        lambda: os.open(path, os.O_WRONLY | os.O_TRUNC),
        lambda: libc.syscall(437, -100, path.encode(), how, ctypes.c_size_t(24)),
    ):
        works(attempt)

def works(use):
    try:
        use()
    except OSError:
        return False
    return True

def rewrite():
    for _ in range(2):
        with open("note", "w") as file:
            file.truncate(1)

def move():
    os.mkdir("done")
    os.rename("note", "done/note")

def bind():
    folder = os.environ["TMPDIR"] + "/org.chromium.Chromium.a1B2c3"
    os.mkdir(folder)
    socket.socket(socket.AF_UNIX).bind(folder + "/SingletonSocket")

for path in sys.argv[1:]:
    empty(path)
uses = {"rewrite": rewrite, "move": move, "bind": bind, "lock": multiprocessing.Lock, "terminal": os.openpty}
print(json.dumps([name for name, use in uses.items() if works(use)]))
"""


def report_version(version: int, has_namespaces: bool) -> None:
    """Applies to this thread and to the processes that it starts."""
    load, equals, result = 0x20, 0x15, 0x06
    allow, notify, refuse = 0x7FFF0000, 0x7FC00000, 0x50000 | errno.EPERM
    steps = [
        (load, 0, 0, 0),
        (equals, 0, 1, UNSHARE),
        (result, 0, 0, allow if has_namespaces else refuse),
        (equals, 0, 3, CREATE_RULESET),
        # The flag 1 in the third argument asks for the version.
        (load, 0, 0, 32),
        (equals, 0, 1, 1),
        (result, 0, 0, notify),
        (result, 0, 0, allow),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    listener = libc.syscall(SECCOMP, 1, 8, struct.pack("HP", len(steps), ctypes.addressof(code)))
    if listener < 0:
        raise Failure(f"cannot install the filter: {os.strerror(ctypes.get_errno())}")

    def respond() -> None:
        while True:
            with suppress(OSError):
                request = fcntl.ioctl(listener, RECEIVE, bytes(80))
                fcntl.ioctl(listener, SEND, request[:8] + struct.pack("qiI", version, 0, 0))

    threading.Thread(target=respond, daemon=True).start()


def check(binary: str, root: Path, version: int, has_namespaces: bool) -> None:
    data = root / "data"
    home = data / "programs" / ("long" * 20)
    (home / "tmp").mkdir(parents=True)
    files = [data / "segment", root / "readable"]
    for file in files:
        file.write_text("records")
    report_version(version, has_namespaces)
    command: list[str | Path] = [*(UNPRIVILEGED if has_namespaces else [])]
    command += [binary, "confine", "--own", home, "--private", data]
    command += ["--memory", str(1 << 30), "--", os.path.realpath(sys.executable), "-c", SERVER, *files]
    done = subprocess.run(command, cwd=home, env={"TMPDIR": str(home / "tmp"), "PATH": os.defpath}, capture_output=True)
    if done.returncode:
        raise Failure(f"the server failed: {done.stderr.decode()}")
    if emptied := [file.name for file in files if file.read_text() != "records"]:
        raise Failure(f"the server emptied {emptied}")
    wanted = {"rewrite", "bind"} | ({"move"} if version > 1 else set())
    wanted |= {"lock", "terminal"} if has_namespaces else set()
    if missing := wanted - set(json.loads(done.stdout)):
        raise Failure(f"these uses fail: {sorted(missing)}")


def main(binary: str, root: Path) -> None:
    newest = libc.syscall(CREATE_RULESET, None, ctypes.c_size_t(0), 1)
    for version in range(1, newest + 1):
        for namespaces in ("with", "without"):
            # A filter cannot be removed, so each case has a process of its own.
            case = [sys.executable, "-B", __file__, binary, f"{root}/{version}-{namespaces}", str(version), namespaces]
            if subprocess.run(case).returncode:
                raise Failure(f"Landlock version {version}, {namespaces} namespaces")
    print(f"Landlock versions 1 to {newest}, with and without namespaces: no file was emptied, and ordinary uses work")


if __name__ == "__main__":
    if len(sys.argv) > 3:
        check(sys.argv[1], Path(sys.argv[2]), int(sys.argv[3]), sys.argv[4] == "with")
    else:
        main(sys.argv[1], Path(sys.argv[2]))
