"""Evicts a large audit log, and then times the search for one old call and the join of a new node.

Arguments: the folder of the executables, a work folder, and optionally the number of records to evict to
MinIO. The nodes then keep one day: a thirtieth of that number of records.
"""

import json
import sys
import time
from contextlib import ExitStack
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "kit"))
from mcp_kit import McpServer
from minio_kit import Minio
from tollbook_kit import Argument, Failure, Node, run, wait_until

FIND_SECONDS_MAX = 2
JOIN_SECONDS_MAX = 60
# The log is filled in rounds, so that the disk never holds all of it.
ROUND_RECORDS = 2_000_000
ROUND_SECONDS_MAX = 1800
DAYS = 30


def segments(node: Node) -> list[int]:
    return sorted(int(file.stem) for file in (node.dir / "log/seg").glob("*.tbs"))


def fill(executables: Path, node: Node, records: int, stack: ExitStack) -> None:
    node.stop()
    run(executables / "loadtest", "fill", "--dir", node.dir, "--grant", "load", "--records", str(records))
    node.serve(stack)


def close_segment(first: Node, work: Path) -> None:
    """A change of the members begins a new segment."""
    other = Node(first.binary, work / "passing", first)
    first.run("cluster", "remove", other.name)


def evict(executables: Path, work: Path, node: Node, records: int, stack: ExitStack) -> list[str]:
    """Fills and evicts the log, and returns the ID of one call of each round."""
    calls = []
    for end in [*range(ROUND_RECORDS, records, ROUND_RECORDS), records]:
        fill(executables, node, end, stack)
        calls.append(node.json("audit", "calls", "--limit", "1")[0]["call"])
        if end == records:
            close_segment(node, work)
        wait_until(lambda: len(segments(node)) == 1, ROUND_SECONDS_MAX)
    wait_until(lambda: segments(node)[0] >= records, ROUND_SECONDS_MAX)
    return calls


def find(node: Node, call: str) -> float:
    began = time.monotonic()
    shown = node.json("audit", "show", call)
    seconds = time.monotonic() - began
    if shown["call"] != call or shown["index"] >= segments(node)[0]:
        raise Failure(f"`{call}` was not read from the archive: {shown}")
    proof = node.log.with_suffix(".proof")
    proof.write_text(run(node.binary, "audit", "prove", node.dir, "--call", call))
    run(node.binary, "audit", "check-proof", proof, "--trust", node.dir / "trust.policy")
    return seconds


def check_export(executables: Path, node: Node) -> None:
    """An export over the admin API has the evicted records, and outlasts a change of the log's key."""
    trust, export = node.log.with_suffix(".trust"), node.log.with_suffix(".export")
    trust.write_text((node.dir / "trust.policy").read_text())
    node.run("log-key", "rotate")
    access: list[Argument] = ["--addr", f"http://{node.admin}", "--token-file", node.dir / "admin.token"]
    run(node.binary, "audit", "export", export, *access)
    report = json.loads(run(executables / "tollbook-verify", export, "--trust", trust, "--json"))
    if report["verdict"] != "valid" or report["kinds"]["genesis"] != 1 or report["kinds"]["key"] != 1:
        raise Failure(f"the export is not the whole audit log: {report}")


def main(executables: Path, work: Path, records: int) -> None:
    with ExitStack() as stack:
        settings = Minio(work / "minio", stack).settings() + 'interval = "1s"'
        first = Node(executables / "tollbook", work / "first", env={"TOLLBOOK_ARCHIVE_KEEP_LOCAL": "1s"})
        first.timeout = ROUND_SECONDS_MAX
        first.configure(settings)
        first.serve(stack).run("server", "add", "work", "--url", McpServer(stack, ["work"]).url)
        first.apply_policy("all", {"version": "1", "default": "allow"})
        first.create_grant("load", "work", "all")
        calls = evict(executables, work, first, records, stack)
        first.env["TOLLBOOK_ARCHIVE_KEEP_LOCAL"] = "1d"
        fill(executables, first, records + records // DAYS, stack)
        found = max(find(first, call) for call in calls)

        began = time.monotonic()
        second = Node(first.binary, work / "second", first, env=first.env)
        second.configure(settings)
        second.serve(stack)
        first.run("cluster", "promote", second.name)
        wait_until(lambda: segments(second) == segments(first), JOIN_SECONDS_MAX)
        wait_until((second.dir / "log/checkpoint").exists)
        joined = time.monotonic() - began
        found = max(found, *(find(second, call) for call in calls))
        first.verify()
        second.verify()
        if records <= ROUND_RECORDS:
            check_export(executables, second)
        print(f"{segments(first)[0]} records are only in the archive, and {records // DAYS} also on the nodes")
    print(f"one old call was found in at most {found:.2f} s, and a new node joined in {joined:.1f} s")
    if found > FIND_SECONDS_MAX or joined > JOIN_SECONDS_MAX:
        raise Failure(f"the limits are {FIND_SECONDS_MAX} s and {JOIN_SECONDS_MAX} s")


if __name__ == "__main__":
    records = int(sys.argv[3]) if sys.argv[3:] else 20_000
    main(Path(sys.argv[1]).absolute(), Path(sys.argv[2]).absolute(), records)
