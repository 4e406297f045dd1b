"""Keeps former terms out of the documentation. `make lint` runs it from the root of the checkout.

docs/reference/cli.md is generated from `--help`, so the check covers the help too.
"""

import re
import sys
from pathlib import Path

# Former terms, each with the one to use.
TERMS = {
    r"books?": "audit log",
    r"gates?": "gateway",
    r"(server|servers) that (is a program|are programs)": "stdio server",
    r"know(s)? only stdio": "stdio client",
    r"confined": "sandboxed",
    r"people|persons?|somebody|nobody|whoever": "user, approver, anyone or no one",
    r"company('s)? (account|provider)": "SSO, or identity provider",
    r"rehears(e|es|ed|ing|al|als)": "replay",
    r"cannot be said": "inconclusive",
    r"in force": "active",
    r"judg(e|es|ed|ing)": "evaluate",
    r"verdicts?": "decision, or verification result",
    r"sealing keys?": "key-encryption key",
    r"admin plane": "admin API",
    r"on (its|their) way": "in flight",
    r"mend(s|ed)?": "repair",
    r"anew": "again",
    r"for good": "permanently",
}
# Former names of commands, flags and settings. The manual shows the current ones.
NAMES = {
    r"tollbook owner": "tollbook user",
    r"tollbook admin (add|list|remove)": "tollbook role",
    r"tollbook sign-in": "tollbook sso",
    r"policy second-person": "two-person",
    r"approval (give|refuse)": "approval approve, or approval reject",
    r"policy rehearse": "policy replay",
    r"renew-authority": "rotate-ca",
    r"--verdict": "--decision",
    r"--owner": "--user",
    r"--gate\b": "--gateway",
    r"\[(programs|people|deadlines|rehearsal)\]": "[stdio], [sso], [timeouts] or [replay]",
    r"TOLLBOOK_(PROGRAMS|PEOPLE|DEADLINES|REHEARSAL)_": "the variable of the new section",
}
# The glossary maps former terms to new ones, and the changelog announces the new names.
GLOSSARY = Path("docs/reference/glossary.md")
CHANGELOG = Path("CHANGELOG.md")
# Frozen names stand in code spans, paths and JSON strings. Hidden tests, records and folder trees are data.
NOT_PROSE = re.compile(
    r"<!--.*?-->|```(json event|rows|text tree)\n.*?```|(?<!`)`[^`\n]+`|\]\([^)]*\)|\"[\w-]+\"", re.DOTALL
)


def findings(text: str, *, check_names: bool = True) -> list[tuple[int, str, str]]:
    """Returns the line, the former term and its replacement for each use in a page."""
    prose = NOT_PROSE.sub(lambda skipped: "\n" * skipped[0].count("\n") + "~", text)
    checks = [(rf"(?i)(?<![\w/.-])({old})(?![\w/]|-\w|\.\w)", new, prose) for old, new in TERMS.items()]
    checks += [(old, new, text) for old, new in NAMES.items() if check_names]
    return sorted(
        (within.count("\n", 0, found.start()) + 1, found[0], new)
        for old, new, within in checks
        for found in re.finditer(old.replace(" ", r"\s+"), within)
    )


def main() -> int:
    sample = "The Book.\n`book`, Tollbook, node/gateway/gate, two-person\n`approval give`, put in\nforce"
    if [(line, old) for line, old, _ in findings(sample)] != [(1, "Book"), (3, "approval give"), (3, "in\nforce")]:
        sys.exit("error: the check of terms fails on its own sample")
    root = Path()
    pages = [*root.glob("*.md"), *root.glob("docs/**/*.md"), *root.glob("*/*/FORMAT.md")]
    problems = [
        f"{page}:{line}: replace `{' '.join(old.split())}` with: {new}"
        for page in sorted(pages)
        if page != GLOSSARY
        for line, old, new in findings(page.read_text(), check_names=page != CHANGELOG)
    ]
    for problem in problems:
        print(problem, file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
