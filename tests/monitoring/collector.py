"""A stand-in for Splunk's HTTP Event Collector, with indexer acknowledgment.

As Splunk does, it responds before it has stored a batch, so killing it loses what it has accepted
but not acknowledged. Usage: collector.py PORT CERTIFICATE KEY TOKEN FILE
"""

import itertools
import json
import queue
import ssl
import sys
import time
from collections import defaultdict
from contextlib import ExitStack
from email.message import Message
from pathlib import Path

from cluster import serve

# The default `max_content_length` of older releases.
REQUEST_BYTES_MAX = 1_000_000


class Collector:
    def __init__(self, token: str) -> None:
        self.token = token
        # Splunk counts from 0 for each channel, and again after a restart.
        self.ids: dict[str, itertools.count[int]] = defaultdict(itertools.count)
        self.accepted: queue.Queue[tuple[str, int, bytes]] = queue.Queue()
        self.indexed: set[tuple[str, int]] = set()

    def respond(self, path: str, headers: Message, body: bytes) -> tuple[int, bytes]:
        if headers["Authorization"] != f"Splunk {self.token}":
            return 403, b'{"text":"Invalid token","code":4}'
        if not (channel := headers["X-Splunk-Request-Channel"]):
            return 400, b'{"text":"Data channel is missing","code":10}'
        if len(body) > REQUEST_BYTES_MAX:
            return 413, b""
        if path == "/services/collector/ack":
            acks = {str(each): (channel, each) in self.indexed for each in json.loads(body)["acks"]}
            self.indexed -= {(channel, int(each)) for each, is_indexed in acks.items() if is_indexed}
            return 200, json.dumps({"acks": acks}).encode()
        if path != "/services/collector/event":
            return 404, b""
        self.accepted.put((channel, ack := next(self.ids[channel]), body))
        return 200, json.dumps({"text": "Success", "code": 0, "ackId": ack}).encode()

    def index(self, file: Path) -> None:
        while True:
            time.sleep(0.5)
            for channel, ack, body in [self.accepted.get() for _ in range(self.accepted.qsize())]:
                with file.open("ab") as events:
                    events.write(b"\n" + body)
                self.indexed.add((channel, ack))


if __name__ == "__main__":
    port, chain, key, token, file = sys.argv[1:]
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(chain, key)
    collector = Collector(token)
    serve(ExitStack(), collector.respond, int(port), tls)
    collector.index(Path(file))
