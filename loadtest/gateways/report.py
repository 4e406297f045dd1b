"""Prints the results as Markdown tables, and draws them as SVG bar charts."""

import statistics
from collections.abc import Sequence
from html import escape
from pathlib import Path

from machine import progress
from results import FIGURE_NAMES, OWN_ENDPOINT, UNMONITORED, WITHOUT_CAPTURE, Results
from workloads import WORKLOADS

# Description, workload, figure, the peer that it is divided by, and the target. Rates and shares of
# them must reach the target, and all other figures must stay below it.
TARGETS = [
    ("recommended set-up: CPU ÷ Envoy's, result of 1 KB", "recommended", "cpu_us", "envoy", 0.5),
    ("recommended set-up: CPU ÷ Envoy's, 8 connections", "recommended-c8", "cpu_us", "envoy", 0.9),
    ("recommended set-up: CPU ÷ Envoy's, beside 300 idle connections", "recommended-crowd", "cpu_us", "envoy", 0.6),
    ("recommended set-up: CPU ÷ Envoy's, result of 8 KB", "recommended-8k", "cpu_us", "envoy", 0.7),
    ("recommended set-up: CPU ÷ Envoy's, result of 32 KB", "recommended-32k", "cpu_us", "envoy", 1),
    ("recommended set-up: CPU ÷ Envoy's, call of 8 KB", "recommended-write", "cpu_us", "envoy", 0.7),
    ("recommended set-up: CPU ÷ Envoy's, a session's start", "recommended-start", "session_cpu_us", "envoy", 1),
    ("2,000 clients of a 1 s tool, none failing: median, ms", "slow-tool", "p50_ms", None, 1300),
    ("CPU a call ÷ the yardstick, 64 connections", "c64", "cpu_us", "yardstick", 1.4),
    ("calls a second ÷ Envoy, 64 connections", "c64", "rate", "envoy", 2.5),
    ("calls a second ÷ Envoy, 16 connections", "c16", "rate", "envoy", 2),
    ("calls a second ÷ Envoy, call of 64 KB", "call-64k", "rate", "envoy", 1.4),
    ("calls a second ÷ Envoy, result of 32 KB", "result-32k", "rate", "envoy", 1.4),
    ("one client: p50 ÷ the yardstick's", "one-client", "p50_us", "yardstick", 1.3),
    ("half of Envoy's highest rate: p99 ÷ Envoy's", "half-rate", "p99_us", "envoy", 3),
    ("calls a second ÷ the first build without capture", "capture", "rate", WITHOUT_CAPTURE, 0.9),
    ("calls a second ÷ the first build unmonitored", "monitoring", "rate", UNMONITORED, 0.85),
    ("calls a second at /mcp/ ÷ own endpoint", "one-endpoint", "rate", OWN_ENDPOINT, 0.9),
    ("throughput kept at twice the highest rate, %", "overload", "kept_percent", None, 60),
    ("pause after `kill -9` of the leader, ms", "failover", "pause_ms", None, 600),
    ("`audit recheck`, calls a second on one core", "recheck", "one_core_rate", None, 200_000),
]
HIGHER_IS_BETTER = ("rate", "kept_percent", "one_core_rate")
# The leader's consensus thread, as a share of its CPU time for a call that it receives itself.
SERIAL_SHARE_MAX = 0.15
# Of the gateway's CPU time.
GENERATOR_SHARE_MAX = 0.9
# Each chart's file name, and the workload and figure of each of its panels.
CHARTS = {
    "gateways-recommended": [
        (name, workload.figures[0]) for name, workload in WORKLOADS.items() if workload.recommended
    ],
    "gateways-throughput": [("c64", "rate"), ("tls", "rate"), ("slow-server", "rate")],
    "gateways-sizes": [("call-64k", "rate"), ("result-32k", "rate"), ("sse", "rate")],
    "gateways-latency": [
        ("one-client", "p50_us"),
        ("rate-2000", "p99_us"),
        ("half-rate", "p99_us"),
    ],
    "gateways-cpu": [("c64", "cpu_us")],
}
# The same pixels and colours as `bench/src/chart.rs`.
WIDTH, ROW, LABELS, LONGEST = 760, 26, 210, 350
OURS, OTHERS = "#1f6f54", "#b8bec6"


def print_table(lines: Sequence[Sequence[str]]) -> None:
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    rule = ["-" * widths[0], *("-" * (width - 1) + ":" for width in widths[1:])]
    print()
    for first, *others in (lines[0], rule, *lines[1:]):
        cells = [first.ljust(widths[0]), *map(str.rjust, others, widths[1:])]
        print(f"| {' | '.join(cells)} |")


def shown(results: Results, workload: str, gateway: str, figure: str) -> str:
    """The median and half the range of the rounds, or the reason why there is no figure."""
    row = results.rows[workload]
    values = row.values(gateway, figure)
    if not values:
        return (row.cells[gateway].missing or "") if gateway in row.cells else ""
    median = statistics.median(values)
    spread = f" ±{(max(values) - min(values)) / 2 / median:.0%}" if len(values) > 1 and median else ""
    return f"{median:,.0f}{spread}"


def ratio(results: Results, build: str, workload: str, figure: str, peer: str | None) -> float | None:
    if peer is None:
        return results.median(workload, build, figure)
    ours, theirs = (results.median(workload, gateway, figure) for gateway in (build, peer))
    if not ours or not theirs:
        return None
    return ours / theirs


def print_targets(results: Results) -> None:
    lines = []
    for title, workload, figure, peer, target in TARGETS:
        cells = []
        for build in results.builds:
            if value := ratio(results, build, workload, figure, peer):
                met = value >= target if figure in HIGHER_IS_BETTER else value <= target
                cells.append(f"{value:,.{2 if peer else 0}f}, {'met' if met else 'missed'}")
        if cells:
            cells += [""] * (len(results.builds) - len(cells))
            lines.append([title, f"{'≥' if figure in HIGHER_IS_BETTER else '≤'} {target:,}", *cells])
    shares = []
    for build in results.builds:
        serial = results.median("serial", build, "leader_serial_us")
        if serial and (whole := results.median("three-nodes", build, "leader_cpu_us")):
            met = serial / whole <= SERIAL_SHARE_MAX
            shares.append(f"{serial / whole:.2f}, {'met' if met else 'missed'}")
    if shares:
        lines.append(["share of a call's CPU on the leader's consensus thread", f"≤ {SERIAL_SHARE_MAX}", *shares])
    if lines:
        print_table([["figure", "target", *results.builds], *lines])


def print_generator_limits(results: Results) -> None:
    """Names the rates that may show the limit of wrk and the upstream server, not the gateway's."""
    limited = []
    for name, row in results.rows.items():
        for gateway in row.cells if "rate" in row.figures else ():
            figures = ("cpu_us", "wrk_cpu_us", "upstream_cpu_us")
            own, *others = (results.median(name, gateway, figure) for figure in figures)
            if own and sum(filter(None, others)) > own * GENERATOR_SHARE_MAX:
                limited.append(f"{gateway} ({name})")
    if limited:
        print(f"\nwrk and the upstream server may limit these rates: {', '.join(limited)}.")


def print_results(results: Results) -> None:
    print(f"\n{results.started}; {results.machine}")
    for build, version in results.builds.items():
        print(f"{build}: {version}")
    print(f"Rounds: {results.rounds} of {results.seconds} s. Figures: median ± half the range.")
    print("Each gateway has one core. `direct` is the same load without a gateway.")
    if results.sync_us:
        print(f"One write and fdatasync takes {statistics.median(results.sync_us):,.0f} µs.")
    columns = results.gateways + ([WITHOUT_CAPTURE] if "capture" in results.rows else [])
    columns += [UNMONITORED] if "monitoring" in results.rows else []
    columns += [OWN_ENDPOINT] if "one-endpoint" in results.rows else []
    lines = [["workload", *columns]]
    for name, row in results.rows.items():
        for figure in row.figures:
            cells = [shown(results, name, gateway, figure) for gateway in columns]
            lines.append([f"{row.title}: {FIGURE_NAMES[figure]}", *cells])
    print_table(lines)
    print_targets(results)
    print_generator_limits(results)
    for row in results.rows.values():
        for gateway, cell in row.cells.items():
            if cell.error:
                print(f"\n{gateway} failed ({row.title}): {cell.error}")


def panel(results: Results, workload: str, figure: str, top: int) -> tuple[str, list[str]]:
    """Returns the title, and one line of SVG for each row: the title first, then the bars."""
    row = results.rows[workload]
    better = "longer" if figure == "rate" else "shorter"
    title = escape(f"{row.title[0].upper()}{row.title[1:]}: {FIGURE_NAMES[figure]}")
    lines = [f'<text x="12" y="{top + 20}" font-weight="bold">{title} ({better} is better)</text>']
    values = {name: results.median(workload, name, figure) for name in row.cells}
    values.pop("direct", None)
    most = max(filter(None, values.values()), default=1)
    for place, (gateway, value) in enumerate(values.items(), start=1):
        y = top + 12 + ROW * place
        length = max(round(value * LONGEST / most), 1) if value else 0
        colour = OURS if gateway in results.builds else OTHERS
        text = f"{value:,.0f}" if value else shown(results, workload, gateway, figure)
        lines.append(
            f'<text x="{LABELS - 8}" y="{y + 14}" text-anchor="end">{escape(gateway)}</text>'
            f'<rect x="{LABELS}" y="{y}" width="{length}" height="18" fill="{colour}"/>'
            f'<text x="{LABELS + length + 6}" y="{y + 14}">{escape(text)}</text>'
        )
    return title, lines


def draw_charts(results: Results, folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for name, panels in CHARTS.items():
        titles, body, height = [], [], 0
        for workload, figure in panels:
            if workload in results.rows:
                title, lines = panel(results, workload, figure, height)
                titles.append(title)
                body += lines
                height += ROW * (len(lines) + 1)
        if not body:
            continue
        head = [
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" '
            f'font-family="sans-serif" font-size="13" role="img" aria-label="{"; ".join(titles)}">',
            f'<rect width="{WIDTH}" height="{height}" fill="#fff"/>',
        ]
        file = folder / f"{name}.svg"
        file.write_text("\n".join([*head, *body, "</svg>\n"]), encoding="utf-8")
        progress(f"drew {file}")
