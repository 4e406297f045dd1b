"""Keeps former terms out of Rust identifiers and file names. `make lint` runs it.

tests/docs/terms.py does the same for the manual, and the glossary has the terms to use.
"""

import re
import subprocess
import sys
from pathlib import Path

# Former terms, each with the one to use.
TERMS = {
    r"books?": "audit_log",
    r"gates?": "gateway",
    r"(?<!two_)persons?|people|somebody|nobody|whoever": "user or approver",
    r"programs?": "stdio, plugin or executable",
    r"confine[a-z]*": "sandbox",
    r"company": "sso",
    r"rehears[a-z]+": "replay",
    r"judg[a-z]+": "evaluate",
    r"verdicts?": "decision",
    r"in_force": "active",
    r"plane": "context",
    r"mend(s|ed)?": "repair",
    r"anew": "again",
}
# The audit log's format has the field `verdict` and the check `not_in_force`. Process log filters
# name `tollbook_gate`, and `get_program` belongs to the standard library.
FROZEN_NAMES = {"verdict", "Verdict", "NotInForce", "tollbook_gate", "get_program"}
# The same crate and field, golden files, which are never changed, and mdBook's configuration.
FROZEN_PATHS = re.compile(r"^node/gate/|/verdict\.rs$|.*/golden/.*|^docs/book\.toml$")
# Users search the process log by its fields, so the names before `=` stay.
LOG_FIELD = re.compile(r"\b(?:trace|debug|info|warn|error)!\([^\"]*")
NOT_CODE = re.compile(r"""//[^\n]*|\bb?r(\#*)".*?"\1|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])'""", re.DOTALL)


def replacement(name: str) -> str | None:
    """Returns the term to use if a name has a former term as one of its words."""
    words = "_".join(re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+", name)).lower()
    for former, term in TERMS.items():
        if re.search(rf"(?<![a-z])(?:{former})(?![a-z])", words):
            return term
    return None


def findings(source: str) -> list[tuple[int, str, str]]:
    """Returns the first line, the name and the term to use for each such name in a Rust file."""
    code = NOT_CODE.sub(lambda text: "\n" * text[0].count("\n") + '""', source)
    code = LOG_FIELD.sub(lambda fields: re.sub(r"\w+ =", "", fields[0]), code)
    lines: dict[str, int] = {}
    for number, line in enumerate(code.split("\n"), 1):
        for name in re.findall(r"[A-Za-z_]\w*", line):
            lines.setdefault(name, number)
    names = (name for name in lines if name not in FROZEN_NAMES)
    return [(lines[name], name, term) for name in names if (term := replacement(name))]


def main() -> int:
    sample = 'struct BookFile; // book\nfn two_person(aggregate: u8) { info!(person = 1, "gate"); }\nconst IN_FORCE'
    if [found[:2] for found in findings(sample)] != [(1, "BookFile"), (3, "IN_FORCE")]:
        sys.exit("error: the check of names fails on its own sample")
    listed = subprocess.run(["git", "ls-files", "-z"], capture_output=True, check=True, text=True)
    problems = []
    for path in filter(Path.is_file, map(Path, listed.stdout.split("\0"))):
        if term := replacement(FROZEN_PATHS.sub("", str(path))):
            problems.append(f"{path}: rename the file, with the term: {term}")
        if path.suffix == ".rs":
            found = findings(path.read_text(encoding="utf-8"))
            problems += [f"{path}:{line}: rename `{name}`, with the term: {term}" for line, name, term in found]
    for problem in problems:
        print(problem, file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
