"""Times a restore and a verification of an archive with 100,000 parts, in a bucket that takes 100 ms for each request.

A node needs five weeks to write so many parts. So this cuts the parts of a short archive into their frames, and serves
the folder through the two requests of S3 that a reader uses.
"""

import bisect
import ctypes
import http.client
import json
import os
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

from bucket import META, POLICY, refund, require
from tollbook_kit import Argument, Node, Process, run, secret_file, wait_until

PARTS = int(os.environ.get("PARTS", "100000"))
DELAY_SECONDS, SERVING_WITHIN_SECONDS, PAGE = 0.1, 300, 1000
FRAME_HEADER, FRAME_HASH = 128, 32


class SlowBucket(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, objects: dict[str, bytes]) -> None:
        super().__init__(("127.0.0.1", 0), Request)
        self.objects, self.keys = objects, sorted(objects)
        self.fetched: list[str] = []

    def listing(self, prefix: str, marker: str) -> bytes:
        at, last = bisect.bisect_right(self.keys, max(prefix, marker)), ""
        entries: list[str] = []
        while at < len(self.keys) and self.keys[at].startswith(prefix) and len(entries) < PAGE:
            name, slash, _ = self.keys[at].removeprefix(prefix).partition("/")
            if slash:
                entries.append(f"<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>")
            else:
                entries.append(f"<Version><Key>{prefix}{name}</Key><VersionId>1</VersionId></Version>")
            last = f"{prefix}{name}/~" if slash else f"{prefix}{name}"
            at = bisect.bisect_right(self.keys, last)
        more = f"<IsTruncated>true</IsTruncated><NextKeyMarker>{last}</NextKeyMarker>" if len(entries) == PAGE else ""
        return f"<ListVersionsResult>{more}{''.join(entries)}</ListVersionsResult>".encode()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """A killed restore breaks its connections."""


class Request(BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1
    server: SlowBucket

    def do_GET(self) -> None:
        time.sleep(DELAY_SECONDS)
        url = urlsplit(self.path)
        query, key = dict(parse_qsl(url.query)), unquote(url.path).removeprefix("/bucket").removeprefix("/")
        if key:
            self.server.fetched.append(key)
        body = self.server.objects[key] if key else self.server.listing(query["prefix"], query.get("key-marker", ""))
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        """Requests are only counted."""


def make_calls(node: Node, grant: Any, count: int) -> None:
    """Each call gets at least one frame, because it waits for the one before."""
    headers = {"Authorization": f"Bearer {grant['token']}", "Content-Type": "application/json"}
    headers |= {"Accept": "application/json, text/event-stream", "MCP-Protocol-Version": "2026-07-28"}
    headers |= {"Mcp-Method": "tools/call", "Mcp-Name": "create_refund"}
    params = {"name": "create_refund", "arguments": {"charge_id": "ch_105", "amount": 5}, "_meta": META}
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params})
    with closing(http.client.HTTPConnection(node.data, timeout=30)) as connection:
        for done in range(count):
            connection.request("POST", urlsplit(grant["endpoint"]).path, body, headers)
            connection.getresponse().read()
            if done % 10_000 == 0:
                print(f"{done} of {count} calls", flush=True)


def in_frames(folder: Path) -> dict[str, bytes]:
    """The archive's objects, with one part for each frame."""
    zstd, objects = ctypes.CDLL("libzstd.so.1"), {}
    for file in folder.rglob("[!.]*"):
        key = str(file.relative_to(folder))
        if key.startswith("records/") and key.endswith(".zst"):
            frames, at = subprocess.run(["zstd", "-dc", file], check=True, capture_output=True).stdout, 0
            while at < len(frames):
                end = at + FRAME_HEADER + int.from_bytes(frames[at + 8 : at + 12], "little") + FRAME_HASH
                part = ctypes.create_string_buffer(2 * (end - at) + 128)
                sizes = ctypes.c_size_t(len(part)), ctypes.c_size_t(end - at)
                length = zstd.ZSTD_compress(part, sizes[0], frames[at:end], sizes[1], 1)
                objects[f"{key.rpartition('/')[0]}/{int(file.stem) + at:020}.zst"], at = part.raw[:length], end
        elif file.is_file():
            objects[key] = file.read_bytes()
    return objects


def lose_cluster(binaries: Path, work: Path, stack: ExitStack) -> tuple[dict[str, bytes], Any]:
    """Returns the archive's objects, and a grant. The last 120 calls follow a whole state."""
    folder = work / "archive"
    folder.mkdir()
    upstream = Process(work / "upstream.log", binaries / "loadtest", "upstream").start(stack)
    node = Node(binaries / "tollbook", work / "lost")
    node.configure(f'[archive]\nurl = "file://{folder}"\ninterval = "2s"')
    node.serve(stack)
    address = upstream.wait_for_output(r"127\.0\.0\.1:\d+")
    node.run("server", "add", "shop", "--url", f"http://{address}/mcp")
    node.apply_policy("refunds", POLICY)
    grant = node.create_grant("bot", "shop", "refunds")
    make_calls(node, grant, PARTS)
    node.stop()
    states = len(list(folder.glob("state/*/*.zst")))
    node.serve(stack)
    wait_until(lambda: len(list(folder.glob("state/*/*.zst"))) > states)
    make_calls(node, grant, 120)
    wait_until(lambda: node.json("status")["archive"]["backlog"] == 0)
    node.stop()
    return in_frames(folder), grant


def check_resumption(bucket: SlowBucket, restore: list[Argument], work: Path) -> None:
    """Kills a restore of the whole log twice."""
    attempts = []
    for _ in range(2):
        bucket.fetched.clear()
        attempt = Process(work / "killed.log", *restore, env={"TMPDIR": str(work)}).start()
        wait_until(lambda: len(bucket.fetched) > 300, 120)
        attempt.kill()
        time.sleep(1)
        attempts.append({key for key in bucket.fetched if key.startswith("records/")})
    again = len(attempts[0] & attempts[1])
    require(again <= 32, f"a killed restore resumes, and fetches only {again} of {len(attempts[0])} objects again")


def main(binaries: Path, work: Path) -> None:
    with ExitStack() as stack:
        objects, grant = lose_cluster(binaries, work, stack)
        parts = sum(key.startswith("records/") and key.endswith(".zst") for key in objects)
        require(parts >= PARTS, f"the archive has {parts} parts")
        bucket = stack.enter_context(SlowBucket(objects))
        threading.Thread(target=bucket.serve_forever, daemon=True).start()
        url, config = f"http://127.0.0.1:{bucket.server_port}/bucket", work / "archive.toml"
        key = secret_file(work / "archive.key", "id:secret")
        settings = f'url = "{url}"\nkeys_url = "{url}"\ncredentials = "file:{key}"\nlock_period = "1d"'
        config.write_text(f"[archive]\n{settings}\n")
        source: list[Argument] = ["--config", config, "--trust", work / "lost/trust.policy"]

        node = Node(binaries / "tollbook", work / "restored")
        run("rm", "-r", node.dir)
        restore: list[Argument] = [node.binary, "archive", "restore", *source, "--dir", node.dir, "--grants", "keep"]
        restore += ["--listen", node.data, "--admin", node.admin, "--peer", node.peer]
        check_resumption(bucket, restore, work)
        began = time.monotonic()
        run(*restore, "--recent", "--seal-key", work / "lost/keys/seal.key")
        node.serve(stack)
        for lock in node.json("lock", "list"):
            node.run("lock", "remove", lock["id"])
        require(b"succeeded" in refund(node, grant, "ch_105"), "the restored node serves a call")
        seconds = time.monotonic() - began
        require(seconds < SERVING_WITHIN_SECONDS, f"from the restore's start to that call: {seconds:.0f} s")

        began = time.monotonic()
        bucket.fetched.clear()
        run(node.binary, "archive", "verify", *source)
        print(f"verifying {len(bucket.fetched)} objects: {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
