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
from pathlib import Path

from http_kit import Request, Response, serve

# The default `max_content_length` of older releases.
REQUEST_BYTES_MAX = 1_000_000


class Collector:
    def __init__(self, token: str) -> None:
        self.token = token
        # Splunk counts from 0 for each channel, and again after a restart.
        self.ids: dict[str, itertools.count[int]] = defaultdict(itertools.count)
        self.accepted: queue.Queue[tuple[str, int, bytes]] = queue.Queue()
        self.indexed: set[tuple[str, int]] = set()

    def respond(self, request: Request) -> Response:
        if request.headers["Authorization"] != f"Splunk {self.token}":
            return Response({"text": "Invalid token", "code": 4}, 403)
        if not (channel := request.headers["X-Splunk-Request-Channel"]):
            return Response({"text": "Data channel is missing", "code": 10}, 400)
        if len(request.body) > REQUEST_BYTES_MAX:
            return Response(status=413)
        if request.path == "/services/collector/ack":
            acks = {str(each): (channel, each) in self.indexed for each in json.loads(request.body)["acks"]}
            self.indexed -= {(channel, int(each)) for each, is_indexed in acks.items() if is_indexed}
            return Response({"acks": acks})
        if request.path != "/services/collector/event":
            return Response(status=404)
        self.accepted.put((channel, ack := next(self.ids[channel]), request.body))
        return Response({"text": "Success", "code": 0, "ackId": ack})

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
