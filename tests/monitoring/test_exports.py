"""Exports and notifications: their formats, and delivery while senders and receivers are killed."""

import base64
import http.client
import json
import os
import random
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from jsonschema import Draft202012Validator
from ocsf_json_schema import OcsfJsonSchemaEmbedded, get_ocsf_schema
from standardwebhooks import Webhook

from cluster import Cluster, Upstream, certificate
from http_kit import Request, Response, serve
from tollbook_kit import Failure, Process, free_port, run, wait_until

CALLS = int(os.environ.get("CALLS", "100000"))
KILLS = int(os.environ.get("KILLS", "20"))
CLIENTS = 24
HOSTILE = 'x\n<13>1 - - - - - - forged | act=allow \\ "<!channel>" [a](http://b) \u202e'
RSYSLOG = """global(maxMessageSize="128k" defaultNetstreamDriverCAFile="{chain}"
  defaultNetstreamDriverCertFile="{chain}" defaultNetstreamDriverKeyFile="{key}")
module(load="imtcp" streamDriver.name="ossl" streamDriver.mode="1" streamDriver.authMode="{mode}")
input(type="imtcp" port="{port}" address="127.0.0.1")
if $app-name == "tollbook" then action(type="omfile" file="{file}") else action(type="omfile" file="{file}.other")
"""


def start_rsyslog(stack: ExitStack, mode: str = "anon") -> tuple[Process, list[str]]:
    """It writes `syslog.log`. Returns the flags of its destination too."""
    (chain, key), port, file = certificate("rsyslog", 30), free_port(), Path("syslog.log").absolute()
    config = file.with_name("rsyslog.conf")
    config.write_text(RSYSLOG.format(chain=chain, key=key, port=port, file=file, mode=mode))
    process = Process(Path("rsyslog.out"), "rsyslogd", "-n", "-f", config, "-i", "NONE").start(stack)
    return process, ["--type=syslog", f"--url=tls://127.0.0.1:{port}", f"--receiver-ca-file={chain}"]


def make_every_event(cluster: Cluster, upstream: Upstream) -> None:
    for tool in ("echo", "other", "refund", HOSTILE):
        cluster.call(tool)
    cluster.send(cluster.connect(), "tools/list", {})
    cluster.send(cluster.connect(), "tools/call", [])
    cluster.send(cluster.connect(), "tools/list", {}, token="wrong")
    cluster.run("audit", "tail")
    upstream.status, upstream.description = 502, "Another tool."
    for _ in range(5):
        cluster.call("echo")
    cluster.send(cluster.connect(), "tools/list", {})


def check_ocsf(events: list[Any]) -> str:
    schema = OcsfJsonSchemaEmbedded(get_ocsf_schema(version="1.8.0"))
    validators = {
        uid: Draft202012Validator(schema.get_class_schema(schema.lookup_class_name_from_uid(uid), ["security_control"]))
        for uid in {event["class_uid"] for event in events}
    }
    for event in events:
        validators[event["class_uid"]].validate(event)
    assert not validators[events[0]["class_uid"]].is_valid({**events[0], "unknown": 1})
    kinds = Counter(event["metadata"]["event_code"] for event in events)
    assert len(validators) == 4 and len(kinds) >= 12, kinds
    return f"{len(events)} OCSF events of {len(kinds)} kinds are valid under schema 1.8.0"


def formats(stack: ExitStack) -> Iterator[str]:
    upstream = Upstream(stack)
    cluster = Cluster(stack, 3, upstream.url, lambda _: {"TOLLBOOK_EXPORT_DIR": str(Path.cwd())})
    cluster.run("destination", "add", "ocsf", "--type=file", "--format=ocsf")
    cluster.run("destination", "add", "cef", *start_rsyslog(stack)[1], "--format=cef")
    key, verified = "whsec_" + base64.b64encode(os.urandom(32)).decode(), list[Any]()

    def receive(request: Request) -> Response:
        verified.append(Webhook(key).verify(request.body, dict(request.headers)))
        return Response()

    cluster.run("destination", "add", "hook", "--type=webhook", "--url", serve(stack, receive), cluster.store("k", key))
    make_every_event(cluster, upstream)
    wanted = {"approval.pending", "server.failing", "tool.quarantined"}
    wait_until(lambda: wanted <= {each["type"] for each in verified})
    assert "CANARY" not in json.dumps(verified)
    yield f"the Standard Webhooks library verifies {len(verified)} notifications"

    (request,) = (each["data"]["request"] for each in verified if each["type"] == "approval.pending")
    Path("bob.token").touch(0o600)
    Path("bob.token").write_text(cluster.json("role", "add", "bob", "--role=approver")["token"])
    cluster.run("approval", "approve", request, "--token-file=bob.token")
    cluster.run("audit", "erase", "--grant=bot", "--day", time.strftime("%F", time.gmtime()))
    wait_until(cluster.is_exported)
    cluster.run("audit", "prune", "--before=2100-01-01", "--yes")
    wait_until(cluster.is_exported)
    events = [json.loads(line) for line in Path("ocsf.log").read_text().splitlines()]
    yield check_ocsf(events)

    lines = Path("syslog.log").read_text().splitlines()
    assert len(set(lines)) == len({event["metadata"]["uid"] for event in events})
    assert all(" tollbook CEF:0|Tollbook|Tollbook|" in line.replace("tollbook: ", "tollbook ") for line in lines), lines
    (hostile,) = {line for line in lines if "forged" in line}
    assert " act=deny" in hostile and " act=allow" not in hostile and "\u202e" not in hostile, hostile
    yield f"rsyslog has one CEF line for each of the {len(events)} events, and a hostile tool name stays text"


def client_certificate(stack: ExitStack) -> Iterator[str]:
    cluster = Cluster(stack, 1, Upstream(stack).url, lambda _: {})
    add = ["destination", "add", "--format=raw", *start_rsyslog(stack, "x509/certvalid")[1]]
    untrusted = cluster.store("client", "".join(file.read_text() for file in certificate("other", 30)))
    cluster.run(*add, "anonymous")
    cluster.run(*add, "siem", untrusted)
    wait_until(lambda: all("`--credential`" in str(each["error"]) for each in cluster.json("destination", "list")))
    assert [each["next_record"] for each in cluster.json("destination", "list")] == [0, 0]
    cluster.run("destination", "remove", "anonymous")
    yield "rsyslog rejects a missing or untrusted client certificate, and the events stay in the backlog"
    # rsyslog's own certificate is the only one that it trusts.
    cluster.store("client", Path("rsyslog.crt").read_text() + Path("rsyslog.key").read_text())
    wait_until(cluster.is_exported)
    compare = ("tollbook", "audit", "compare", cluster.nodes[0].dir, "syslog.log", "--from=0")
    wait_until(lambda: subprocess.run(compare, capture_output=True).returncode == 0)
    yield "with a trusted certificate, rsyslog gets every record"


class Load:
    """Clients that call any node until `allowed` calls have succeeded."""

    def __init__(self, stack: ExitStack, cluster: Cluster) -> None:
        self.cluster, self.allowed, self.stopped = cluster, 0, threading.Event()
        self.successes = [0] * CLIENTS
        for number in range(CLIENTS):
            threading.Thread(target=self.call, args=(number,), daemon=True).start()
        stack.callback(self.stopped.set)

    def call(self, number: int) -> None:
        while not self.stopped.wait(0.2):
            with suppress(OSError, http.client.HTTPException):
                connection = self.cluster.connect(random.randrange(3))
                while sum(self.successes) < self.allowed and not self.stopped.is_set():
                    if '"content"' not in self.cluster.send(connection, "tools/call", {"name": "echo"}):
                        break
                    self.successes[number] += 1


def find_leader(cluster: Cluster) -> int | None:
    """The leader's node ID, which is one more than its number, once all nodes are ready."""
    with suppress(Failure):
        status = cluster.json("cluster", "status")
        return int(status["leader"]) if cluster.json("status") else None
    return None


def failover(stack: ExitStack) -> Iterator[str]:
    cluster = Cluster(stack, 3, Upstream(stack).url, lambda _: {})
    rsyslog, flags = start_rsyslog(stack)
    cluster.run("destination", "add", "syslog", *flags, "--format=raw")
    (chain, key), port = certificate("collector", 30), free_port()
    script = Path(__file__).with_name("collector.py")
    arguments = str(port), chain, key, "hec", "splunk.log"
    collector = Process(Path("collector.out"), sys.executable, "-B", script, *arguments).start(stack)
    flags = [f"--url=https://127.0.0.1:{port}", f"--receiver-ca-file={chain}", cluster.store("hec", "hec")]
    cluster.run("destination", "add", "splunk", "--type=splunk", *flags, "--format=raw")
    load, victims = Load(stack, cluster), ["sender", "sender", "receivers"] * (KILLS // 2)
    for number, victim in enumerate(victims, start=1):
        leader = wait_until(lambda: find_leader(cluster)) - 1
        load.allowed = CALLS * number // len(victims)
        # In the middle of the calls that have just been allowed, so that events are in flight.
        wait_until(lambda: sum(load.successes) > load.allowed - CALLS // len(victims) // 4, seconds=300)
        for process in [cluster.nodes[leader]] if victim == "sender" else [rsyslog, collector]:
            process.kill()
            process.start()
        print(f"      {number} of {len(victims)}: killed the {victim} at call {sum(load.successes)}", flush=True)
        time.sleep(random.uniform(2, 9))
    wait_until(lambda: sum(load.successes) >= CALLS and find_leader(cluster), seconds=300)
    wait_until(cluster.is_exported, seconds=300)
    last = cluster.json("destination", "list")[0]["next_record"] - 1
    cluster.nodes[0].verify()
    for copy in ("syslog.log", "splunk.log"):
        words = ["audit", "compare", str(cluster.nodes[0].dir), copy, "--from=0", f"--to={last}", "--output=json"]
        report = json.loads(run("tollbook", *words))
        assert report["same"] == last + 1 > 2 * CALLS, report
        yield (
            f"{copy} has all {report['same']} records of {sum(load.successes)} calls, with {report['duplicates']} "
            f"duplicates, after {victims.count('sender')} kills of the sender and {KILLS // 2} of the receiver"
        )
