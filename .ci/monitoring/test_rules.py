"""Tests every alert rule with promtool: each fault fires its own alert and no other."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import yaml

from cluster import REPOSITORY, run

RULES = REPOSITORY / "deploy/monitoring/alerts.yaml"
RUNBOOK = REPOSITORY / "docs/how-to/alerts.md"
DAY = 86400
# A series is a start value, a step for each minute, or promtool's own notation.
Series = dict[str, float | tuple[float, float] | str]

SYNCS = "tollbook_log_sync_seconds"
ALLOWED, DENIED = (f'tollbook_decisions_total{{server="s",decision="{word}"}}' for word in ("allow", "deny"))
ERRORS = 'tollbook_upstream_errors_total{server="s"}'
TLS, PEER = (f'tollbook_certificate_expiry_timestamp_seconds{{certificate="{word}"}}' for word in ("tls", "peer"))
PEER_UP, LAG = 'tollbook_peer_up{peer="b"}', 'tollbook_replication_lag_entries{peer="b"}'
HEALTHY: Series = {
    "up": 1,
    "tollbook_build_info": 1,
    "tollbook_quorum": 1,
    "tollbook_raft_term": 3,
    PEER_UP: 1,
    LAG: 2,
    f'{SYNCS}_bucket{{le="0.004096"}}': (0, 600),
    f'{SYNCS}_bucket{{le="0.524288"}}': (0, 600),
    f'{SYNCS}_bucket{{le="+Inf"}}': (0, 600),
    f"{SYNCS}_count": (0, 600),
    "tollbook_disk_free_bytes": (30e9, -1e6),
    "tollbook_disk_size_bytes": 100e9,
    "tollbook_disk_reserve_bytes": 1e9,
    TLS: (60 * DAY, 60),
    PEER: (10 * DAY, 60),
    ALLOWED: (0, 100),
    DENIED: (0, 1),
    ERRORS: (0, 2),
    "tollbook_records": (10, 200),
    "tollbook_records_signed": (0, 200),
    "tollbook_backup_timestamp_seconds": (0, 60),
    "tollbook_log_start_timestamp_seconds": 0,
}
# The alert that must fire, if any, the minute at which that is checked, and the series that differ.
CASES: list[tuple[str, int, Series]] = [
    ("", 240, {}),
    ("", 120, {"tollbook_records": 10, "tollbook_records_signed": 10}),
    ("", 120, {"tollbook_backup_timestamp_seconds": 0}),
    ("", 120, {'tollbook_export_lag_seconds{destination="d"}': 6}),
    ("", 120, {"tollbook_break_glass_timestamp_seconds": 60, "tollbook_unknown_outcome_timestamp_seconds": 60}),
    ("NodeDown", 15, {"up": "1x9 0x9", PEER_UP: "1x9 0x9", LAG: 50000}),
    ("PeerUnreachable", 15, {PEER_UP: 0}),
    ("NoQuorum", 15, {"tollbook_quorum": 0, "tollbook_raft_term": (3, 9), "tollbook_records_signed": 0}),
    ("NodeNotReady", 15, {'tollbook_not_ready{reason="sealed"}': 1}),
    ("ReplicationLag", 15, {LAG: 50000}),
    ("FrequentElections", 20, {"tollbook_raft_term": (3, 1)}),
    ("ClockSkew", 15, {'tollbook_peer_clock_offset_seconds{peer="b"}': -3}),
    ("SlowDisk", 30, {f'{SYNCS}_bucket{{le="0.004096"}}': (0, 500)}),
    ("", 120, {"tollbook_disk_free_bytes": (30e9, -1e7)}),
    ("DiskFilling", 240, {"tollbook_disk_free_bytes": (30e9, -1e7)}),
    ("DiskFilling", 30, {"tollbook_disk_free_bytes": 0.5e9, 'tollbook_not_ready{reason="disk_full"}': 1}),
    ("CertificateExpiring", 30, {TLS: 13 * DAY}),
    ("CertificateExpiring", 30, {PEER: 6 * DAY}),
    ("TokensExpiring", 90, {'tollbook_tokens_expiring{kind="grant"}': 2}),
    ("ServerFailing", 15, {ERRORS: (0, 50)}),
    ("DenialSpike", 10200, {DENIED: "0+1x10100 10100+50x100", "tollbook_disk_free_bytes": 50e9}),
    ("UnknownOutcome", 30, {"tollbook_unknown_outcome_timestamp_seconds": 25 * 60}),
    ("BreakGlass", 90, {"tollbook_break_glass_timestamp_seconds": 89 * 60}),
    ("ToolsQuarantined", 90, {"tollbook_tools_held": 1}),
    ("CheckpointsStopped", 15, {"tollbook_records_signed": 5}),
    ("WitnessFailing", 15, {'tollbook_destination_failing{destination="d",type="witness"}': 1}),
    ("ExportBehind", 30, {'tollbook_export_lag_seconds{destination="d"}': (0, 60)}),
    ("WebhookFailing", 15, {'tollbook_destination_failing{destination="d",type="slack"}': 1}),
    ("ArchiveFailing", 30, {"tollbook_archive_failing": 1}),
    ("BackupOverdue", 11700, {"tollbook_backup_timestamp_seconds": 0, "tollbook_disk_free_bytes": 50e9}),
]


def all_rules() -> list[dict[str, Any]]:
    return [rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]]


def unit_test(alert: str, minute: int, changes: Series) -> dict[str, Any]:
    series = []
    for name, values in {**HEALTHY, **changes}.items():
        if not isinstance(values, str):
            start, step = values if isinstance(values, tuple) else (values, 0)
            values = f"{start:.0f}{step:+.0f}x{minute}"
        metric, _, labels = name.rstrip("}").partition("{")
        series.append({"series": f'{metric}{{job="j",instance="a",{labels}}}', "values": values})
    expected = [{"labels": f'{{alertname="Tollbook{alert}"}}', "value": 1}] if alert else []
    check = {"expr": 'group by (alertname) (ALERTS{alertstate="firing"})', "eval_time": f"{minute}m"}
    return {"interval": "1m", "input_series": series, "promql_expr_test": [{**check, "exp_samples": expected}]}


def rules(_: ExitStack) -> Iterator[str]:
    run("promtool", "check", "rules", "--lint-fatal", RULES)
    names = {rule["alert"] for rule in all_rules()}
    assert names == {f"Tollbook{alert}" for alert, *_ in CASES if alert}
    Path("tests.yaml").write_text(yaml.safe_dump({"rule_files": [str(RULES)], "tests": [unit_test(*c) for c in CASES]}))
    run("promtool", "test", "rules", "tests.yaml")
    yield f"promtool passes {len(CASES)} cases for {len(names)} rules"
    for rule in all_rules():
        assert rule["annotations"]["runbook"] == f"{RUNBOOK.relative_to(REPOSITORY)}#{rule['alert'].lower()}"
        assert f"\n### {rule['alert']}\n" in RUNBOOK.read_text(), rule["alert"]
    yield "each rule has a runbook section"
