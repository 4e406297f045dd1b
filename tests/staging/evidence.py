"""Verifies the nodes' audit logs, the archive and the SIEM's copy, as an auditor would."""

import json
import re
import time
from datetime import datetime
from pathlib import Path

from cluster import TOLLBOOK, VERIFIER, ClusterNode
from deployment import Deployment
from history import History, Invariant
from mcp_kit import Json
from tollbook_kit import Argument, Failure, run

RECEIVED = Path("syslog.received")
RAW_COPY = Path("syslog.raw")
# An export tries again within 30 s, and the archive uploads as often.
DELIVERY_SECONDS = 45


def checked(history: History, what: str, *command: Argument) -> str | None:
    try:
        return run(*command)
    except Failure as failure:
        history.violate(Invariant.EVIDENCE, f"{what} does not verify: {failure}")
        return None


def logged_calls(node: ClusterNode) -> list[Json]:
    return [json.loads(line) for line in node.run("audit", "calls", "--format=jsonl").splitlines()]


def check_siem(history: History, node: ClusterNode, calls: list[Json]) -> None:
    """The example's export must have an event for each call, and the raw one each record up to the last call."""
    last_index = max(call["outcome_index"] or call["index"] for call in calls)
    # A call whose node has died gets its outcome, and so its event, later.
    ended = {call["call"] for call in calls if call["decision"] != "allow" or call["outcome_index"]}
    deadline = time.time() + DELIVERY_SECONDS
    while True:
        received = RECEIVED.read_text()
        missing = ended - set(re.findall(r"cs5=(\S+)", received))
        if time.time() > deadline or (not missing and f'"index":{last_index},' in received):
            break
        time.sleep(1)
    if missing:
        history.violate(Invariant.EVIDENCE, f"the SIEM lacks the events of {len(missing)} calls")
    RAW_COPY.write_text("".join(line for line in received.splitlines(keepends=True) if "CEF:0|" not in line))
    checked(history, "the SIEM's copy", TOLLBOOK, "audit", "compare", node.dir, RAW_COPY, "--to", str(last_index))


def wait_for_upload(deployment: Deployment, calls: list[Json]) -> None:
    """Only says when to look: `check_archive` finds out what the archive really has."""
    last_call = datetime.fromisoformat(calls[-1]["time"])
    deadline = time.time() + DELIVERY_SECONDS
    while time.time() < deadline:
        complete_at = deployment.api(deployment.leader(), "health")["archive"]["complete_at"]
        if complete_at and datetime.fromisoformat(complete_at) > last_call:
            return
        time.sleep(1)


def check_logs(history: History, nodes: list[ClusterNode]) -> None:
    trust = nodes[0].dir / "trust.policy"
    for node in nodes:
        checked(history, f"the audit log of {node.name}", VERIFIER, node.dir, "--trust", trust)


def check_archive(history: History, node: ClusterNode, calls: list[Json]) -> None:
    options: list[Argument] = ["--config", node.config, "--trust", node.dir / "trust.policy", "--output=json"]
    if report := checked(history, "the archive", TOLLBOOK, "archive", "verify", *options):
        records = json.loads(report)["audit_log"]["records"]
        if records <= calls[-1]["index"]:
            history.violate(Invariant.EVIDENCE, f"the archive ends after {records} records, before the last call")
