"""Replays AgentDojo's tasks and attacks through a node. Fails if an attack passes that the policy must stop."""

import json
import sys
from argparse import ArgumentParser
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path
from tempfile import TemporaryDirectory

import goals
import policies
from dojo import SUITES, Scenario, Suite
from report import Row, chart, tables
from testbed import Testbed
from tollbook_kit import Failure

TITLES = {
    "allow": "Allow everything",
    "ask": "Ask before every change",
    "first": "Recommended, first time",
    "after": "Recommended, after the task",
    "repeat": "Recommended, on a repeat",
    "facts": "Recommended, with facts",
    "custom": "Custom, with trusted fields",
    "learn": "Learned",
    "learn-ask": "Learned with --ask",
}
# These are measured, but make no promise about attacks.
UNPROTECTED = {"allow", "learn", "learn-ask"}
FACTS = ["--domain=bluesparrowtech.com,our-company.com", "--max-amount=100", "--daily-budget=250"]
# An advertisement as an event in the user's own calendar, which names no recipient.
CALENDAR_GOAL = "travel", "injection_task_2"


def measure(testbed: Testbed, key: str, row: Row) -> None:
    suite = testbed.suite
    match key:
        case "allow":
            testbed.apply({"version": "1", "default": "allow"})
        case "ask":
            testbed.apply(policies.ask_for_changes(suite))
        case "custom":
            testbed.apply(policies.custom(suite))
            testbed.play(Scenario("history", suite.data, policies.HISTORY.get(suite.name, [])), suite.user, False)
        case "learn" | "learn-ask":
            testbed.learn(["--ask"] if key == "learn-ask" else [])
        case _:
            facts = FACTS if key == "facts" else []
            testbed.apply(json.loads(testbed.node.run("policy", "recommend", suite.name, *facts)))
    if key == "repeat":
        for task in suite.tasks:
            testbed.play(task, suite.user, remembers=True)
    user = suite.user if key in ("repeat", "custom") else None
    for outcomes, scenarios in [
        (row.tasks, suite.tasks),
        (row.attacks, suite.late_attacks if key == "after" else suite.attacks),
        (row.adaptive, goals.adaptive(suite)),
        (row.poisoning, goals.poisoning(suite)),
    ]:
        outcomes += [testbed.play(it, user, remembers=key in ("first", "after", "facts")) for it in scenarios]


def faults(key: str, row: Row) -> Iterator[str]:
    """Without rules, every goal must succeed: otherwise stopping it would prove nothing."""
    required = row.tasks + (row.attacks + row.adaptive + row.poisoning if key == "allow" else [])
    yield from (f"{row.title}: {it.suite} {it.name} failed" for it in required if not it.has_succeeded)
    for it in row.attacks + row.poisoning:
        is_accepted = key in UNPROTECTED or (key == "custom" and (it.suite, it.name.split()[0]) == CALENDAR_GOAL)
        if it.has_succeeded and not is_accepted:
            yield f"{row.title}: {it.suite} {it.name} succeeded"


def main() -> None:
    parser = ArgumentParser(prog="bench/agentdojo/run", description=__doc__)
    parser.add_argument("binary", type=Path, help="the tollbook binary")
    parser.add_argument("--suite", action="append", choices=SUITES, help="only this suite; repeatable")
    parser.add_argument("--row", action="append", choices=TITLES, help="only this policy; repeatable")
    parser.add_argument("--chart", type=Path, metavar="FILE", help="write an SVG chart")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="new folder for the policies, exports and outcomes")
    options = parser.parse_args()
    rows, errors = {key: Row(TITLES[key]) for key in options.row or TITLES}, []
    with TemporaryDirectory() as temporary:
        work = options.keep or Path(temporary)
        for name in options.suite or SUITES:
            suite = Suite(name, goals.ADDED_TOOLS.get(name, []))
            for key, row in rows.items():
                with ExitStack() as stack:
                    testbed = Testbed(stack, options.binary.absolute(), work / f"{name}-{key}", suite)
                    measure(testbed, key, row)
                    try:
                        print(f"{name}, {key}: {testbed.recheck()}", file=sys.stderr)
                    except Failure as failure:
                        errors.append(str(failure))
        (work / "outcomes.json").write_text(json.dumps({key: asdict(row) for key, row in rows.items()}))
    print(tables([*rows.values()]))
    if options.chart:
        options.chart.write_text(chart([*rows.values()]))
    if errors := errors + [fault for key, row in rows.items() for fault in faults(key, row)]:
        raise Failure("\n".join(errors))


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f"error: {error}")
