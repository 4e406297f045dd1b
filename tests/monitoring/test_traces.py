"""A call from the official SDK's client, through the gateway, to its server arrives as one trace."""

import base64
import json
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from google.protobuf import json_format
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.trace.v1.trace_pb2 import Span

from cluster import Cluster
from http_kit import Request, Response, serve
from tollbook_kit import Process, free_port, run, secret_file, wait_until

PEER = Path(__file__).with_name("traced_peer.py")


def ids_as_base64(members: dict[str, Any]) -> dict[str, Any]:
    """OTLP differs from the JSON mapping of protobuf in that IDs are hexadecimal."""
    for name in members.keys() & {"traceId", "spanId", "parentSpanId"}:
        members[name] = base64.b64encode(bytes.fromhex(members[name])).decode()
    return members


class Collector:
    """Reads requests with the official protobuf definitions, which reject unknown fields."""

    def __init__(self) -> None:
        self.spans: list[tuple[str, Any]] = []

    def respond(self, request: Request) -> Response:
        export = ExportTraceServiceRequest()
        if request.headers["Content-Type"] == "application/json":
            assert b"CANARY" not in request.body and request.headers["Authorization"] == "Bearer otlp"
            json_format.ParseDict(json.loads(request.body, object_hook=ids_as_base64), export)
        else:
            export.ParseFromString(request.body)
        assert request.path == "/v1/traces"
        for each in export.resource_spans:
            service = attributes(each.resource)["service.name"]
            self.spans += [(service, span) for scope in each.scope_spans for span in scope.spans]
        return Response()

    def find(self, service: str, kind: int, name: str) -> Any:
        def matches() -> list[Any]:
            return [span for of, span in self.spans if (of, span.kind) == (service, kind) and span.name.endswith(name)]

        return wait_until(matches, seconds=20)[0]


def attributes(owner: Any) -> dict[str, Any]:
    return {each.key: getattr(each.value, each.value.WhichOneof("value")) for each in owner.attributes}


def traces(stack: ExitStack) -> Iterator[str]:
    collector, port = Collector(), free_port()
    endpoint = serve(stack, collector.respond)
    env = {"OTEL_EXPORTER_OTLP_ENDPOINT": endpoint}
    Process(Path("server.out"), sys.executable, PEER, "server", str(port), env=env).start(stack).wait_for_port(port)
    header = f"Authorization: Bearer {{file:{secret_file(Path('otlp.secret'), 'otlp')}}}"
    settings = {"TOLLBOOK_TRACES_ENDPOINT": endpoint, "TOLLBOOK_TRACES_HEADERS": header}
    cluster = Cluster(stack, 1, f"http://127.0.0.1:{port}/mcp", lambda _: settings)
    url = f"http://{cluster.nodes[0].data}/mcp/shop/"
    run(sys.executable, PEER, "client", url, cluster.token, env=env)

    turn = collector.find("client", Span.SPAN_KIND_INTERNAL, "agent turn")
    client, inbound, outbound, server = (
        collector.find(service, kind, "tools/call echo")
        for service, kind in [
            ("client", Span.SPAN_KIND_CLIENT),
            ("tollbook", Span.SPAN_KIND_SERVER),
            ("tollbook", Span.SPAN_KIND_CLIENT),
            ("server", Span.SPAN_KIND_SERVER),
        ]
    )
    for child, parent in [(client, turn), (inbound, client), (outbound, inbound), (server, client)]:
        assert (child.trace_id, child.parent_span_id) == (turn.trace_id, parent.span_id), (child, parent)
    assert client.start_time_unix_nano < inbound.start_time_unix_nano < outbound.start_time_unix_nano
    assert outbound.start_time_unix_nano < server.start_time_unix_nano < inbound.end_time_unix_nano
    for name in ("mcp.method.name", "gen_ai.tool.name", "jsonrpc.request.id", "mcp.protocol.version"):
        assert attributes(inbound)[name] == attributes(server)[name], name
    assert attributes(outbound)["server.port"] == port and attributes(inbound)["tollbook.decision"] == "allow"
    yield "one trace has the client's span, the gateway's two and the server's, with the SDK's attribute names"

    cluster.call("other")
    denied = collector.find("tollbook", Span.SPAN_KIND_SERVER, "tools/call other")
    assert attributes(denied)["tollbook.decision"] == "deny" and denied.status.code == 2 and not denied.parent_span_id
    assert denied.trace_id.hex() == attributes(denied)["tollbook.call_id"].replace("-", "")
    yield "a denied call without a traceparent begins a trace, whose ID is the call's"
