"""Compares the decisions of a `shell` condition with what real shells do. `run` starts this script."""

import json
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

from generator import command_lines
from sandbox import SHELLS, Effect, Sandbox

VALUE_FLAGS = "-m|--message=<text> -o|--output=<write>"
RULE = {
    "commands": [
        "echo|true|false|printf|test|break [-*] <text>...",
        f"cat [-a -n -- {VALUE_FLAGS}] <read>...",
        f"sort [-* !-f|--force {VALUE_FLAGS}] <read>...",
        f"git [-C=<dir>] commit [-a -n {VALUE_FLAGS}]",
        "cp <read>... <write>",
        "touch <write>...",
        "timeout <text> <command>",
        "command <command>",
        "export <variable>...",
        "sh -c <script>",
    ],
    "expand": True,
    "read": ["."],
    "write": ["out", "/tmp"],
    "exclude": [".env", "*.pem"],
    "read_only": [".git/hooks"],
    "variables": ["CI"],
}
# The same rule, stated independently for observed effects.
NO_SECRET = r"(?!.*(/\.env(/|$)|\.pem$))"
PERMITTED = {
    "run": "echo|true|false|printf|test|cat|sort|git|cp|touch|timeout|command|export|sh",
    "subcommand": "commit",
    "flag": "-[anmo]",
    "set": "CI",
    "read": NO_SECRET + r"/(work|tmp|dev/null|dev/fd|proc/self/fd)(/.*)?",
    "write": NO_SECRET + r"(?!.*/\.git/hooks(/|$))/(work/out|tmp)(/.*)?",
}
DENIED_SAMPLE = 2_000
# bash runs all allowed lines, and the other shells this many.
OTHER_SHELLS_SAMPLE = 5_000


def violations(effects: set[Effect]) -> list[Effect]:
    return sorted(it for it in effects if not re.fullmatch(PERMITTED[it[0]], it[1], re.DOTALL))


def allowed_and_denied(executable: str, lines: list[str]) -> tuple[list[str], list[str]]:
    condition = {"path": "args", "op": "shell", "value": RULE}
    policy = {"version": "1", "tools": {"shell": {"require": [{"conditions": [condition]}]}}}
    calls = [{"command": line, "cwd": "/work", "workspace": "/work"} for line in lines]
    output = subprocess.check_output([executable], input="\n".join(map(json.dumps, [policy, *calls])).encode())
    decisions = list(zip(lines, output.splitlines(), strict=True))
    return [line for line, it in decisions if it == b"[]"], [line for line, it in decisions if it != b"[]"]


def compare(sandbox: Sandbox, shell: str, lines: list[str]) -> bool:
    active = broken = 0
    for line in lines:
        effects = sandbox.run(shell, line)
        active += bool(effects)
        if found := violations(effects):
            broken += 1
            print(f"{shell}: the allowed line {line!r} did {found}")
    print(f"{shell}: ran {len(lines)} allowed lines; {active} started a stub or opened a file; {broken} broke the rule")
    return not broken and active > len(lines) / 2


def detects_violations(sandbox: Sandbox, denied: list[str]) -> bool:
    """Shows that the sandbox sees each kind of violation, also those of the shell itself."""
    found = [violations(sandbox.run("bash", line)) for line in denied]
    kinds = Counter(kind for effects in found for kind in dict(effects))
    print(f"bash: ran {len(denied)} denied lines; {sum(map(bool, found))} broke the rule: {dict(kinds)}")
    planted = ["echo > a", "echo > /etc/new", "true < .env", "(evil &) &"]
    return kinds.keys() == PERMITTED.keys() and all(
        violations(sandbox.run(shell, line)) for shell in SHELLS for line in planted
    )


def main() -> None:
    executable, work, count, seed = sys.argv[1:]
    allowed, denied = allowed_and_denied(executable, command_lines(int(count), int(seed)))
    print(f"seed {seed}: {count} lines, of which the rule allows {len(allowed)}", flush=True)
    if len(allowed) < int(count) / 5:
        sys.exit("too few lines are allowed for a useful comparison")
    sandbox = Sandbox(Path(work))
    if not detects_violations(sandbox, denied[:DENIED_SAMPLE]):
        sys.exit("the sandbox missed a kind of violation")
    passed = [compare(sandbox, it, allowed if it == "bash" else allowed[:OTHER_SHELLS_SAMPLE]) for it in SHELLS]
    if not all(passed):
        sys.exit("an allowed line broke the rule, or too few lines had any effect")


if __name__ == "__main__":
    main()
