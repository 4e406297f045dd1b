"""The workloads, the policy, and the requests that the benchmark sends."""

import json
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from traffic import records

TOOL = "create_refund"
# The recommended policy allows these two without an approval.
READING_TOOL, WRITING_TOOL = "get_order", "create_note"
# Each has a session, if the workload has sessions.
USERS = 64
# What the guardrail `no-secrets` denies.
URL_WITH_PASSWORD = "postgres://app:Zq8vL2mWx7Rt@db.example.com/shop"
STATELESS_REVISION = "2026-07-28"
SESSION_REVISION = "2025-11-25"
CALL_BYTES = 414
# The part of a call that is not its arguments.
ENVELOPE_BYTES = 215
AMOUNT_MAX = 100_000
DENIED_AMOUNT = 999_999
# Every successful result contains this text.
SUCCESS_MARK = '"text":"refunded'
# Has as many digits as the IDs that replace it.
ID_PLACEHOLDER = 1_111_111_111
# Fills large calls and results. It has one JSON escape per line, as real text does.
FILLER = "The customer returned the goods in time, and asked for a refund to the same card.\\n"

ARGUMENTS = {
    "charge": "ch_105",
    "amount": 50,
    "currency": "eur",
    "reason": "damaged",
    "meta": {"region": "eu"},
}
REQUIRED = [
    {"path": "args.charge", "op": "regex", "value": "^ch_[0-9a-z]+$"},
    {"path": "args.currency", "op": "in", "value": ["eur", "usd"]},
    {"path": "args.amount", "op": "gte", "value": 1},
    {"path": "args.meta.region", "op": "eq", "value": "eu"},
]
FORBIDDEN = [
    {"path": "args.amount", "op": "gt", "value": AMOUNT_MAX},
    {"path": "args.reason", "op": "not_in", "value": ["damaged", "duplicate"]},
]
RULES = {
    "require": [{"conditions": REQUIRED}],
    "deny_if": [{"conditions": [condition]} for condition in FORBIDDEN],
}
POLICY = {"version": "1", "default": "deny", "tools": {TOOL: RULES}}


@dataclass(frozen=True)
class Workload:
    title: str
    load: Literal["closed", "fixed", "half", "sessions", "none"] = "closed"
    connections: int = 64
    # These are opened first and send nothing, as on a node with many users.
    idle_connections: int = 0
    # Calls a second, unless the loop is closed.
    rate: int = 0
    call_bytes: int = CALL_BYTES
    result_bytes: int = 0
    events: bool = False
    delay_seconds: float = 0
    # Whether the clients of a closed loop start one after another during the ramp-up.
    staggered: bool = False
    tls: bool = False
    # Whether Tollbook sends a stored credential, and so searches each response for it. The other gateways send none.
    credential: bool = False
    nodes: int = 1
    # Whether a follower receives the load in place of the leader.
    at_follower: bool = False
    # Whether Tollbook is also measured without payload capture, in place of the other gateways.
    compares_capture: bool = False
    # Whether Tollbook runs with metrics, traces and an export, and is also measured without them.
    compares_monitoring: bool = False
    # Whether calls go to `/mcp/` with 39 servers, and for comparison to the server's own endpoint.
    compares_endpoints: bool = False
    # Whether Tollbook is set up as in `recommended.py`, and all gateways get records as text, in sessions.
    recommended: bool = False
    tool: str = TOOL
    # The figures that the table shows.
    figures: tuple[str, ...] = ("rate",)
    # Whether it is also measured without a gateway.
    direct: bool = False


LATENCY = ("p50_us", "p99_us")
# `half-rate` takes its rate from these.
SATURATING = ("c16", "c64")
RECOMMENDED = Workload("", events=True, recommended=True, tool=READING_TOOL, figures=("cpu_us", "rate"))
WORKLOADS = {
    "recommended": replace(RECOMMENDED, title="recommended set-up, result of 1 KB", result_bytes=1 << 10),
    "recommended-c8": replace(
        RECOMMENDED, title="recommended set-up, 8 connections", result_bytes=1 << 10, connections=8
    ),
    "recommended-crowd": replace(
        RECOMMENDED, title="recommended set-up, beside 300 idle connections", result_bytes=1 << 10, idle_connections=300
    ),
    "recommended-8k": replace(RECOMMENDED, title="recommended set-up, result of 8 KB", result_bytes=8 << 10),
    "recommended-32k": replace(RECOMMENDED, title="recommended set-up, result of 32 KB", result_bytes=32 << 10),
    "recommended-write": replace(
        RECOMMENDED, title="recommended set-up, call of 8 KB", tool=WRITING_TOOL, call_bytes=8 << 10
    ),
    "recommended-start": replace(
        RECOMMENDED, title="recommended set-up, a session's start", load="sessions", figures=("session_cpu_us",)
    ),
    "idle": Workload("idle", load="none", figures=("memory_mb",)),
    "c16": Workload("16 connections", connections=16),
    "c64": Workload("64 connections", figures=("rate", "cpu_us"), direct=True),
    "sse": Workload("response as a server-sent event", events=True),
    "call-64k": Workload("call of 64 KB", call_bytes=64 << 10),
    "result-32k": Workload("result of 32 KB", result_bytes=32 << 10),
    "credential": Workload("result of 32 KB, with a stored credential", result_bytes=32 << 10, credential=True),
    "slow-server": Workload("server takes 50 ms, 1,000 connections", connections=1000, delay_seconds=0.05),
    "one-client": Workload("one client", connections=1, figures=("p50_us", "cpu_us"), direct=True),
    "rate-2000": Workload("2,000 calls a second", load="fixed", rate=2000, figures=LATENCY, direct=True),
    "half-rate": Workload("half of the highest rate", load="half", figures=LATENCY),
    "tls": Workload("TLS on both sides", tls=True, figures=("rate", "cpu_us")),
    "three-nodes": Workload("three nodes", nodes=3, figures=("rate", "cpu_us", "leader_cpu_us")),
    # The other two nodes then do only the serial part of a call: consensus, state and log.
    "serial": Workload(
        "three nodes, load on a follower",
        nodes=3,
        at_follower=True,
        figures=("rate", "leader_serial_us", "leader_storage_us", "follower_serial_us"),
    ),
    "serial-600": Workload(
        "three nodes, 600 connections to a follower",
        connections=600,
        nodes=3,
        at_follower=True,
        figures=("rate", "leader_serial_us", "leader_storage_us", "follower_serial_us"),
    ),
    "capture": Workload("arguments of 414 bytes", call_bytes=ENVELOPE_BYTES + 414, compares_capture=True),
    "monitoring": Workload("with metrics, traces and an export", compares_monitoring=True, figures=("rate", "cpu_us")),
    "one-endpoint": Workload("39 servers behind one URL", compares_endpoints=True, figures=("rate", "cpu_us")),
}


@dataclass(frozen=True)
class Endpoint:
    """Where and how a client calls the tool."""

    port: int
    path: str = "/mcp"
    token: str = "bench-key"
    tls: bool = False
    tool: str = TOOL
    # Calls rotate through these sessions, each with its token. Without any, they use the stateless revision.
    sessions: dict[str, str] = field(default_factory=dict)
    # Whether calls are padded with records, and are denied for a secret.
    has_records: bool = False

    @property
    def url(self) -> str:
        return f"{'https' if self.tls else 'http'}://127.0.0.1:{self.port}{self.path}"

    @property
    def revision(self) -> str:
        return SESSION_REVISION if self.sessions else STATELESS_REVISION

    def common_headers(self) -> dict[str, str]:
        return {
            "Host": f"127.0.0.1:{self.port}",
            "Content-Type": "application/json",
            "Accept": "application/json, text/event-stream",
            "Authorization": f"Bearer {self.token}",
        }

    def call_headers(self) -> list[dict[str, str]]:
        """The headers of a call, once for each session."""
        common = self.common_headers() | {"MCP-Protocol-Version": self.revision}
        in_session = [
            common | {"Mcp-Session-Id": session, "Authorization": f"Bearer {token}"}
            for session, token in self.sessions.items()
        ]
        return in_session or [common | {"Mcp-Method": "tools/call", "Mcp-Name": self.tool}]

    def call_body(self, size: int = CALL_BYTES, denied: bool = False) -> str:
        """A call of exactly `size` bytes, padded in the argument `note`."""
        arguments = ARGUMENTS | ({"amount": DENIED_AMOUNT} if denied else {}) | {"note": "*"}
        if denied and self.has_records:
            arguments["source"] = URL_WITH_PASSWORD
        params: dict[str, Any] = {"name": self.tool, "arguments": arguments}
        if not self.sessions:
            params["_meta"] = {
                "io.modelcontextprotocol/protocolVersion": STATELESS_REVISION,
                "io.modelcontextprotocol/clientCapabilities": {},
            }
        call = {"jsonrpc": "2.0", "id": ID_PLACEHOLDER, "method": "tools/call", "params": params}
        body = compact(call)
        return body.replace("*", (records if self.has_records else filler)(size - len(body) + 1))


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def filler(size: int) -> str:
    """Exactly `size` bytes for the inside of a JSON string."""
    lines, rest = divmod(size, len(FILLER))
    return FILLER * lines + FILLER[:rest].replace("\\", " ")
