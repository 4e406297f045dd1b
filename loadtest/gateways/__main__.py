"""Benchmarks Tollbook, with default settings on disk, against Envoy, mcp-proxy and nginx."""

import argparse
import math
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

from compare import WARM_UP_SECONDS, Comparison, start_build
from load import measure
from machine import CACHE, TARGET, BenchmarkError, output_of, prepared, progress
from peers import PEERS
from published import LISTS
from report import draw_charts, print_results
from results import FIGURE_NAMES, Results, read_results
from scenarios import SCENARIOS
from slow_disk import run_slow_disk
from tollbook_kit import Failure
from workloads import SATURATING, WORKLOADS

EXAMPLES = """examples:
  %(prog)s compare --figures docs/figures
  %(prog)s compare --workloads c64,one-client --tollbook old=/tmp/old --tollbook new=/tmp/new
  %(prog)s compare --gateways tollbook --rounds 1 --seconds 3   # trains an instrumented build
  %(prog)s hold c64 --seconds 10 --attach 'perf record -g -p {pid}'
"""
RELEASE_BUILD = TARGET / "release/tollbook"


def names_among(known: Iterable[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        for name in text.split(","):
            if name not in known:
                raise argparse.ArgumentTypeError(f"unknown name `{name}`; use {', '.join(known)}")
        return [name for name in known if name in text.split(",")]

    return parse


def seconds(text: str) -> float:
    if not 0 < float(text) < math.inf:
        raise argparse.ArgumentTypeError(f"`{text}` is not a positive number of seconds")
    return float(text)


def count(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError(f"`{text}` is less than 1")
    return int(text)


def binary(path: str | Path) -> Path:
    if not Path(path).is_file() or not os.access(path, os.X_OK):
        raise BenchmarkError(f"`{path}` is not a program; run `make build`, or pass `--tollbook`")
    return Path(path).resolve()


def named_builds(given: list[str]) -> dict[str, Path]:
    builds: dict[str, Path] = {}
    for number, text in enumerate(given, start=1):
        name, _, path = text.rpartition("=")
        name = name or ("tollbook" if len(given) == 1 else f"tollbook {number}")
        if name in builds or name in PEERS:
            raise BenchmarkError(f"two gateways are named `{name}`; give this build another name")
        builds[name] = binary(path)
    return builds


def compare(options: argparse.Namespace) -> None:
    builds = named_builds(options.tollbook or [str(RELEASE_BUILD)])
    generator = binary(options.generator or next(iter(builds.values())))
    if "tollbook" not in options.gateways:
        builds = {}
    workloads = options.workloads
    if "half-rate" in workloads and not set(workloads) & set(SATURATING):
        workloads = ["c64", *workloads]
    if "one-endpoint" in workloads and not LISTS.is_dir():
        remedy = "set TOLLBOOK_TOOL_LISTS to the folder with the unpacked tool lists"
        workloads = [name for name in workloads if name != "one-endpoint"]
        if not workloads:
            raise BenchmarkError(f"cannot run `one-endpoint`; {remedy}")
        progress(f"skipping `one-endpoint`; {remedy}")
    start = time.monotonic()
    with prepared(options.dir) as machine:
        results = Results(
            started=f"{datetime.now(UTC):%Y-%m-%d %H:%M} UTC",
            machine=machine.describe(),
            rounds=options.rounds,
            seconds=options.seconds,
            builds={name: output_of([path, "--version"]) for name, path in builds.items()},
            gateways=[*builds, *(name for name in options.gateways if name in PEERS)],
        )
        comparison = Comparison(machine, builds, generator, results)
        for number, name in enumerate(workloads, start=1):
            progress(f"[{number}/{len(workloads)}, {time.monotonic() - start:.0f} s] {name}")
            (comparison.run_scenario if name in SCENARIOS else comparison.run)(name)
            results.save(options.json)
    progress(f"wrote {options.json} after {time.monotonic() - start:.0f} s")
    show(options)


def show(options: argparse.Namespace) -> None:
    results = read_results(options.json)
    print_results(results)
    if options.figures:
        draw_charts(results, options.figures)


def hold(options: argparse.Namespace) -> None:
    executable, workload = binary(options.tollbook), WORKLOADS[options.workload]
    with prepared(options.dir) as machine, ExitStack() as stack:
        cluster = start_build(stack, machine, workload, executable)
        measure(machine, cluster, workload, WARM_UP_SECONDS, executable)
        pids = [str(process.child.pid) for process in cluster.processes]
        print(*pids, flush=True)
        progress(f"{workload.title} for {options.seconds:g} s; PID {pids[0]} receives the load")
        with ExitStack() as attached:
            if options.attach:
                command = options.attach.replace("{pid}", pids[0]).replace("{follower}", pids[-1])
                profiler = attached.enter_context(subprocess.Popen(shlex.split(command)))
                attached.callback(profiler.send_signal, signal.SIGINT)
            figures = measure(machine, cluster, workload, options.seconds, executable)
        for figure, name in FIGURE_NAMES.items():
            if figure in figures:
                progress(f"  {name}: {figures[figure]:,.0f}")
        cluster.stop_and_verify()


def slow_disk(options: argparse.Namespace) -> None:
    executable = binary(options.tollbook)
    with prepared(options.dir) as machine:
        run_slow_disk(machine, executable, options.seconds, options.stall)


def parser() -> argparse.ArgumentParser:
    root = argparse.ArgumentParser(
        prog="loadtest/gateways/run",
        description=__doc__,
        epilog=EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    commands = root.add_subparsers(required=True, metavar="COMMAND")

    def command(run: Callable[[argparse.Namespace], None], about: str) -> Callable[..., object]:
        sub = commands.add_parser(run.__name__.replace("_", "-"), help=about, description=about)
        sub.set_defaults(run=run)
        add = sub.add_argument
        if run is not show:
            add("--dir", type=Path, default=CACHE, help="scratch space on disk (%(default)s)")
        if run in (compare, show):
            add("--json", type=Path, default=TARGET / "gateways.json", help="raw figures")
            add("--figures", type=Path, metavar="DIR", help="draw the charts into this folder")
        else:
            add("--tollbook", default=RELEASE_BUILD, metavar="PATH", help="default: %(default)s")
            add("--seconds", type=seconds, default=10, help="duration of the load (%(default)s)")
        return add

    add = command(compare, "measure the gateways in interleaved rounds, and print the table")
    add("--tollbook", action="append", metavar="[NAME=]PATH", help="a build; may be repeated")
    add("--generator", metavar="PATH", help="the build that runs `tollbook load` (the first)")
    for flag, known in (("--workloads", [*WORKLOADS, *SCENARIOS]), ("--gateways", ["tollbook", *PEERS])):
        add(flag, type=names_among(known), default=known, help=f"default: {','.join(known)}")
    add("--rounds", type=count, default=5, help="default: %(default)s")
    add("--seconds", type=seconds, default=1.25, help="of one measurement (%(default)s)")

    command(show, "print the table and draw the charts of an earlier run")

    add = command(hold, "keep Tollbook under one workload, and print its PIDs for a profiler")
    add("workload", choices=[n for n, w in WORKLOADS.items() if w.load in ("closed", "fixed", "sessions")])
    add("--attach", metavar="COMMAND", help="runs during the load; may use {pid} and {follower}")

    add = command(slow_disk, "check that nodes respond in time while syncs are slow or stall")
    add("--stall", type=seconds, default=6, metavar="SECONDS", help="default: %(default)s")
    return root


def main() -> None:
    options = parser().parse_args()
    # Settings in the caller's environment would replace the defaults that are being measured.
    for name in [name for name in os.environ if name.startswith("TOLLBOOK_")]:
        del os.environ[name]
    # Like Ctrl-C, SIGTERM stops the child processes and deletes the scratch space.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        options.run(options)
    except (Failure, OSError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
