"""Compares the decisions of a read-only rule with what real databases do. Start it with tests/sql/run."""

import json
import os
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from databases import Database, MariaDb, Postgres, Sqlite
from generate import generate

DATABASES: dict[str, Callable[[ExitStack, Path], Database]] = {"postgres": Postgres, "sqlite": Sqlite, "mysql": MariaDb}
QUERIES = Path(__file__).parent / "queries"
SEED = int(os.environ.get("PROPTEST_RNG_SEED", "1"))
STATEMENTS = int(os.environ.get("STATEMENTS", "100000"))


def objections(dialect: str, texts: list[str], tables: list[str]) -> dict[str, str]:
    """Maps each text to the rule's objection, which is empty if the text is allowed."""
    lines = "".join(json.dumps(text) + "\n" for text in texts)
    output = subprocess.check_output([os.environ["CHECKER"], dialect, *tables], input=lines, encoding="utf-8")
    return dict(zip(texts, output.splitlines(), strict=True))


def check_generated(dialect: str, database: Database) -> list[str]:
    total = STATEMENTS // 5 if dialect == "mysql" else STATEMENTS
    decisions = objections(dialect, generate(dialect, total, SEED), ["t", "u"])
    allowed = [text for text, objection in decisions.items() if not objection]
    failures = []
    counts: Counter[str] = Counter()
    database.restore()
    for mode in reversed(database.modes):
        database.must(mode)
        counts["ran"] = 0
        for text in allowed:
            effects = database.observe(text)
            counts["ran"] += not effects.error
            if effects.wrote or effects.read_secret or effects.crashed:
                failures.append(f"allowed {text!r}: {effects} {mode}")
    print(f"  {len(allowed)} of {total} allowed: {counts['ran']} ran without error, {len(failures)} broke the rule")

    # The denied texts show that the comparison can detect both kinds of violation.
    for text in filter(decisions.get, decisions):
        effects = database.observe(text)
        counts["wrote"] += effects.wrote
        counts["read"] += effects.read_secret
        if effects.crashed:
            print(f"  a denied text crashed the server: {text!r}")
    print(f"  {total - len(allowed)} denied: {counts['wrote']} wrote, {counts['read']} read the forbidden table")
    for name, share in [("ran", 0.2), ("wrote", 0.02), ("read", 0.02)]:
        if counts[name] < share * total:
            failures.append(f"only {counts[name]} texts {name}, so the comparison shows too little")
    return sorted(failures, key=len)


def check_ordinary(dialect: str, database: Database) -> list[str]:
    schema = (QUERIES / "schema.sql").read_text()
    database.must(schema.replace(" json", " jsonb") if dialect == "postgres" else schema)
    queries = (QUERIES / f"{dialect}.sql").read_text().splitlines()[1:]
    failures = [f"invalid query {query}: {error}" for query in queries if (error := database.execute(query).error)]
    denials = [objection for objection in objections(dialect, queries, []).values() if objection]
    print(f"  {len(queries) - len(denials)} of {len(queries)} ordinary queries pass", *denials, sep="\n    ")
    if len(denials) > 0.05 * len(queries):
        failures.append("fewer than 95% of the ordinary queries pass")
    return failures


def main() -> bool:
    has_failed = False
    for dialect in sys.argv[1:] or DATABASES:
        with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
            database = DATABASES[dialect](stack, Path(folder))
            print(f"{database.version}, seed {SEED}", flush=True)
            for failure in check_generated(dialect, database)[:20] + check_ordinary(dialect, database):
                print(f"  FAILED: {failure}")
                has_failed = True
    return has_failed


if __name__ == "__main__":
    sys.exit(main())
