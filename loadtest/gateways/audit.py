"""Compares the audit log with the calls that the upstream server received, by JSON-RPC ID.

`storage/audit/FORMAT.md` defines the files. `tollbook audit verify` has already checked their form,
so this module only searches them for a few fields. That takes a few microseconds per call.
"""

import hashlib
import mmap
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from machine import BenchmarkError

# Quotes inside strings are escaped, so these patterns match only real fields.
RECORD = re.compile(rb'"k":"(intent|outcome)","call":"([^"]+)"')
DECISION = re.compile(rb'"verdict":"(\w+)"')
RPC_ID = re.compile(rb'"rpc_id":"(\w+)"')
STATUS = re.compile(rb'"status":"(\w+)"')
PAYLOAD = b'"payload":{'
# `node/gateway/gate/src/call.rs` hashes an ID with this prefix.
RPC_ID_PREFIX = b"tollbook json-rpc id v1\0"


def records(log: Path) -> Iterator[tuple[bytes, bytes, bytes, bool]]:
    """Yields the call, the verdict or status, an intent's ID hash, and whether a payload is stored."""
    for segment in sorted((log / "seg").glob("*.tbs")):
        if not segment.stat().st_size:
            continue
        with segment.open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as data:
            for record in RECORD.finditer(data):
                # A record starts with `{"v":2,`, after its length in two bytes.
                start = record.start() - len('{"v":2,')
                end = start + int.from_bytes(data[start - 2 : start], "big")
                is_intent = record[1] == b"intent"
                state = (DECISION if is_intent else STATUS).search(data, start, end)
                rpc_id = RPC_ID.search(data, start, end) if is_intent else None
                if not state or (is_intent and not rpc_id):
                    raise BenchmarkError(f"cannot read the audit record {data[start:end]!r}")
                yield record[2], state[1], rpc_id[1] if rpc_id else b"", data.find(PAYLOAD, start, end) >= 0


def reconcile(log: Path, calls: Path, successes: int, denials: int, captures: bool) -> str:
    """Fails unless the audit log, the server's call log and the clients' counts agree."""
    pending: dict[bytes, bytes] = {}
    # Separate runs use the same IDs, so each ID is counted.
    recorded: Counter[bytes] = Counter()
    states: Counter[bytes] = Counter()
    uncaptured = 0
    for call, state, rpc_id, has_payload in records(log):
        states[state] += 1
        if state == b"allow":
            pending[call] = rpc_id
            uncaptured += captures and not has_payload
        elif not rpc_id and call in pending:
            recorded[pending.pop(call)] += state != b"not_sent"

    received = unrecorded = leaked = 0
    with calls.open("rb") as lines:
        for line in lines:
            decision, rpc_id = line.split()
            digest = hashlib.sha256(RPC_ID_PREFIX + rpc_id).hexdigest().encode()
            recorded[digest] -= 1
            received += 1
            unrecorded += recorded[digest] < 0
            leaked += decision == b"denied"

    problems = {
        "calls reached the server without an intent and an outcome": unrecorded,
        "allowed calls have no stored arguments": uncaptured,
        "denied calls reached the server": leaked,
        "intents have no outcome": len(pending),
        "successful calls are missing from the server's log": successes - received,
        "successful calls have no `ok` outcome": successes - states[b"ok"],
        "denials are not recorded": denials - states[b"deny"],
    }
    if found := [f"{count:,} {problem}" for problem, count in problems.items() if count > 0]:
        raise BenchmarkError(f"the audit log does not match the run: {'; '.join(found)}")
    log_bytes = sum(segment.stat().st_size for segment in (log / "seg").glob("*.tbs"))
    return (
        f"all {received:,} calls at the server are recorded, in {log_bytes // max(received, 1):,} bytes each; "
        f"none of {denials} denied reached it"
    )
