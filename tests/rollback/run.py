"""Reverts nodes to earlier copies, and interrupts membership changes, CA rotations and joins, on real processes.

    PYTHONPATH=tests/kit python3 -B tests/rollback/run.py PROGRAMS_FOLDER [--seeds 20] [--first 1] [--jobs 2]

Each seed runs a few steps on three voters with a folder archive. `steps.py` lists the steps, and `checks.py` the
invariants. A seed fixes the steps and their choices, but not the processes' timing. A seed that fails keeps its folder,
with `journal.log` and the process logs.
"""

import argparse
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from checks import CANCELLED, Journal, Violation
from cluster import Cluster
from steps import ROUND, STEPS, steps_of
from tollbook_kit import Failure


@dataclass
class SeedResult:
    seed: int
    work: Path
    seconds: float = 0
    begun: list[str] = field(default_factory=list)
    # The steps whose fault made the command fail. The others came too late, or the command survived them.
    hit: list[str] = field(default_factory=list)
    violations: list[str] = field(default_factory=list)


def run_steps(cluster: Cluster, result: SeedResult) -> None:
    for position, step in enumerate(steps_of(result.seed)):
        # An election in one step must not shift the draws of the next.
        cluster.draw.seed(f"{result.seed} {position}")
        cluster.require_calls(cluster.nodes)
        payer = cluster.new_user()
        cluster.archive.wait_for(cluster.pay(payer, cluster.draw.randint(3, 8)))
        cluster.journal.note(f"step `{step.name}`")
        result.begun.append(step.name)
        cluster.failed_commands = 0
        try:
            step.run(cluster, payer)
        except Violation:
            # The cause of a broken cluster may have damaged the archive too.
            cluster.check_records()
            raise
        finally:
            result.hit += [step.name] * cluster.failed_commands
        cluster.resize()
        cluster.check_after_step(payer)
        if cluster.journal.violations:
            return
    for archive in cluster.archives:
        archive.verify()


def run_seed(binary: Path, seed: int) -> SeedResult:
    began = time.monotonic()
    result = SeedResult(seed, Path(tempfile.mkdtemp(prefix=f"rollback-{seed}-")))
    journal = Journal(result.work / "journal.log")
    with ExitStack() as stack:
        try:
            run_steps(Cluster(stack, journal, binary, random.Random(seed)), result)
        except (Violation, Failure, subprocess.TimeoutExpired) as error:
            journal.add(error)
    result.violations = journal.violations
    result.seconds = time.monotonic() - began
    if not result.violations or CANCELLED.is_set():
        shutil.rmtree(result.work)
    return result


def print_result(result: SeedResult, folder: Path) -> None:
    word = "FAILED" if result.violations else "passed"
    print(f"seed {result.seed} {word} in {result.seconds:.0f} s: {' | '.join(result.begun)}")
    for violation in result.violations:
        print(f"  {violation}")
    if result.violations:
        print(f"  logs: {result.work}")
        print(f"  repeat: PYTHONPATH=tests/kit python3 -B {sys.argv[0]} {folder} --first {result.seed} --seeds 1")
    sys.stdout.flush()


def print_tally(results: list[SeedResult]) -> list[str]:
    """Returns the variants that never ran."""
    begun = Counter(name for result in results for name in result.begun)
    hit = Counter(name for result in results for name in result.hit)
    print("\nRUNS  COMMAND FAILED  STEP")
    for step in STEPS:
        print(f"{begun[step.name]:4}  {hit[step.name] or '':14}  {step.name}")
    return [step.name for step in STEPS if not begun[step.name]]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, metavar="PROGRAMS_FOLDER", help="folder with `tollbook`")
    parser.add_argument("--seeds", type=int, default=ROUND, help="number of seeds")
    parser.add_argument("--first", type=int, default=1, help="first seed")
    parser.add_argument("--jobs", type=int, default=2, help="seeds that run at the same time")
    options = parser.parse_args()
    binary = options.folder.absolute() / "tollbook"
    if not binary.is_file():
        parser.error(f"`{options.folder}` has no `tollbook`")
    if options.seeds < 1 or options.jobs < 1:
        parser.error("--seeds and --jobs must be at least 1")
    # A paused node would otherwise outlive the suite.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    began = time.monotonic()
    results: list[SeedResult] = []
    pool = ThreadPoolExecutor(options.jobs)
    try:
        seeds = range(options.first, options.first + options.seeds)
        for future in as_completed([pool.submit(run_seed, binary, seed) for seed in seeds]):
            results.append(future.result())
            print_result(results[-1], options.folder)
    finally:
        CANCELLED.set()
        pool.shutdown(cancel_futures=True)
    missing = print_tally(results)
    failed = sorted(result.seed for result in results if result.violations)
    print(f"\n{len(STEPS) - len(missing)} of {len(STEPS)} variants ran in {time.monotonic() - began:.0f} s")
    print(f"failed seeds: {', '.join(map(str, failed)) or 'none'}")
    return 1 if failed or (missing and options.seeds >= ROUND) else 0


if __name__ == "__main__":
    sys.exit(main())
