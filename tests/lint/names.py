"""Keeps former terms out of file names, identifiers and test titles. `make lint` runs it.

It reads Rust, Python, JavaScript and shell files.
tests/docs/terms.py does the same for the manual, and the glossary has the terms to use.
"""

import functools
import io
import re
import subprocess
import sys
import tokenize
from collections.abc import Callable, Iterator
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
# name `tollbook_gate`, and the Makefile exports `PROGRAMS`. `get_program` belongs to the standard
# library, `Program` to the shell parser, and `ControlPlane` is Kubernetes' term.
FROZEN_NAMES = {"verdict", "Verdict", "NotInForce", "not_in_force", "tollbook_gate"}
FROZEN_NAMES |= {"PROGRAMS", "get_program", "Program", "ControlPlane"}
# The same crate and field, golden files, which are never changed, and mdBook's configuration.
FROZEN_PATHS = re.compile(r"^node/gateway/gate/|^node/program/|/verdict\.rs$|.*/golden/.*|^docs/book\.toml$")
# Users search the process log by its fields, so the names before `=` stay.
LOG_FIELD = re.compile(r"\b(?:trace|debug|info|warn|error)!\([^\"]*")
RUST_TEXT = re.compile(r"""//[^\n]*|\bb?r(\#*)".*?"\1|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])'""", re.DOTALL)
# The admin API has these fields. JavaScript may use them as properties, but not as variables.
JSON_FIELDS = "person|is_person|second_person|people|program"
JAVASCRIPT_TOKEN = re.compile(
    rf"""\b(?:test|it|describe)\(\s*(?P<title>"(?:\\.|[^"\\])*"|`[^`]*`)
    | //[^\n]* | /\*.*?\*/ | "(?:\\.|[^"\\])*" | '(?:\\.|[^'\\])*'
    | (?:[(,=:\[!&|?]|=>|\breturn)\s*/(?![/*])(?:\\.|\[(?:\\.|[^\]\\])*\]|[^/\\\n])+/  # regular expression
    | \.(?<!\.\.)(?:{JSON_FIELDS})\b | \b(?:{JSON_FIELDS}):
    | (?P<name>[A-Za-z_]\w*) | [`{{}}]""",
    re.DOTALL | re.VERBOSE,
)
TEMPLATE_TEXT = re.compile(r"(?:\\.|[^`\\])*?(`|\$\{)", re.DOTALL)
# A variable that is read or assigned, or a function that is defined.
SHELL_NAME = re.compile(r"\$\{?[#!]?(\w+)|(?<![\w./-])(\w+)(?:\+?=|\(\))")

# Each name with its line.
Names = Iterator[tuple[int, str]]


@functools.cache
def replacement(name: str) -> str | None:
    """Returns the term to use if a name has a former term as one of its words."""
    words = "_".join(re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+", name)).lower()
    for former, term in TERMS.items():
        if re.search(rf"(?<![a-z])(?:{former})(?![a-z])", words):
            return term
    return None


def rust_names(source: str) -> Names:
    code = RUST_TEXT.sub(lambda text: "\n" * text[0].count("\n") + '""', source)
    code = LOG_FIELD.sub(lambda fields: re.sub(r"\w+ =", "", fields[0]), code)
    for number, line in enumerate(code.split("\n"), 1):
        yield from ((number, name) for name in re.findall(r"[A-Za-z_]\w*", line))


def python_names(source: str) -> Names:
    tokens = tokenize.generate_tokens(io.StringIO(source).readline)
    return ((token.start[0], token.string) for token in tokens if token.type == tokenize.NAME)


def javascript_names(source: str) -> Names:
    """Includes the titles of tests, and the code inside template literals."""
    position, line, braces = 0, 1, []
    while token := JAVASCRIPT_TOKEN.search(source, position):
        end = token.end()
        if name := token["name"] or token["title"]:
            yield line + source.count("\n", position, token.start()), name
        elif token[0] == "{":
            braces.append("{")
        elif token[0] == "`" or (token[0] == "}" and braces.pop() == "${"):
            text = TEMPLATE_TEXT.match(source, end)
            assert text, f"the template literal near line {line} does not end"
            braces += ["${"] * (text[1] == "${")
            end = text.end()
        position, line = end, line + source.count("\n", position, end)


def shell_names(source: str) -> Names:
    for number, line in enumerate(source.split("\n"), 1):
        if not line.lstrip().startswith("#"):
            yield from ((number, read or defined) for read, defined in SHELL_NAME.findall(line))


def reader(path: Path) -> Callable[[str], Names] | None:
    """Chooses by the file's suffix, or by its first line if it has no suffix."""
    if path.suffix:
        return READERS.get(path.suffix)
    first_line = path.read_bytes().partition(b"\n")[0]
    if re.match(rb"#!.*python", first_line):
        return python_names
    return shell_names if re.match(rb"#(!.*\b(ba)?sh\b| shellcheck shell=)", first_line) else None


def findings(names: Names) -> list[tuple[int, str, str]]:
    """Returns the first line, the name and the term to use for each name with a former term."""
    lines: dict[str, int] = {}
    for line, name in names:
        lines.setdefault(name, line)
    return [(lines[name], name, term) for name in lines if name not in FROZEN_NAMES and (term := replacement(name))]


READERS = {
    ".rs": rust_names,
    ".py": python_names,
    ".js": javascript_names,
    ".mjs": javascript_names,
    ".sh": shell_names,
}
SAMPLES = {
    ".rs": 'struct BookFile; // book\nfn two_person(aggregate: u8) { info!(person = 1, "gate"); }\nconst IN_FORCE',
    ".py": 'class BookFile:  # book\n    aggregate = "gate"\nIN_FORCE = 1\n',
    ".js": 'f(/"/, BookFile, { person: a.person }); // book\n`gate ${{ a: "`" }.a} gate\n${IN_FORCE}`; /* gate */',
    ".sh": 'BookFile() { :; }\n# book=1\necho --gate=1 "gate ${IN_FORCE}"',
}


def main() -> int:
    for suffix, sample in SAMPLES.items():
        if [found[:2] for found in findings(READERS[suffix](sample))] != [(1, "BookFile"), (3, "IN_FORCE")]:
            sys.exit(f"error: the check of names fails on its own {suffix} sample")
    if not findings(javascript_names('test("the book is valid", () => {});')):
        sys.exit("error: the check of names misses a test's title")
    listed = subprocess.run(["git", "ls-files", "-z"], capture_output=True, check=True, text=True)
    problems = []
    for path in filter(Path.is_file, map(Path, listed.stdout.split("\0"))):
        if term := replacement(FROZEN_PATHS.sub("", str(path))):
            problems.append(f"{path}: rename the file, with the term: {term}")
        if names := reader(path):
            found = findings(names(path.read_text(encoding="utf-8")))
            problems += [f"{path}:{line}: rename `{name}`, with the term: {term}" for line, name, term in found]
    for problem in problems:
        print(problem, file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
