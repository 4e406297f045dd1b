"""The gateways that Tollbook is compared with. Only the yardstick records anything."""

import os
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from client import Client, open_session
from machine import TARGET, BenchmarkError, Machine, Process, Unsupported, find_executable
from nginx import Upstream, listen, start_nginx
from tollbook_kit import free_port
from workloads import AMOUNT_MAX, TOOL, USERS, Endpoint, Workload, compact

YARDSTICK = Path(os.environ.get("PROGRAMS") or TARGET / "release") / "yardstick"
Json = dict[str, Any]


@dataclass
class Gateway:
    endpoint: Endpoint
    # The first one receives the load.
    processes: list[Process]
    upstream: Upstream


def proxy_endpoint(workload: Workload) -> Endpoint:
    """A proxy passes session IDs on, and the upstream server accepts any."""
    endpoint = Endpoint(free_port(), tls=workload.tls, tool=workload.tool)
    if not workload.recommended:
        return endpoint
    return replace(endpoint, sessions={f"{user:032x}": endpoint.token for user in range(USERS)}, has_records=True)


def direct(stack: ExitStack, machine: Machine, workload: Workload) -> Gateway:
    """No gateway: the limit of the load generator and the upstream server."""
    upstream = Upstream(stack, machine, workload)
    return Gateway(upstream.endpoint, [], upstream)


def nginx(stack: ExitStack, machine: Machine, workload: Workload) -> Gateway:
    """A reverse proxy without authentication or rules."""
    upstream = Upstream(stack, machine, workload)
    endpoint = proxy_endpoint(workload)
    http = f"""
        upstream bench {{
            server 127.0.0.1:{upstream.endpoint.port};
            keepalive 2048; keepalive_requests 1000000000;
        }}
        server {{
            {listen(machine, endpoint.port, workload.tls)}
            location / {{
                proxy_pass {"https" if workload.tls else "http"}://bench;
                proxy_http_version 1.1; proxy_set_header Connection "";
                proxy_buffer_size 64k; proxy_buffers 4 64k;
                proxy_ssl_protocols TLSv1.3; proxy_ssl_verify on; proxy_ssl_name localhost;
                proxy_ssl_trusted_certificate "{machine.certificate}";
            }}
        }}"""
    process = start_nginx(stack, machine.folder(stack), machine.gateway_cores(), http)
    process.wait_for_port(endpoint.port)
    return Gateway(endpoint, [process], upstream)


def yardstick(stack: ExitStack, machine: Machine, workload: Workload) -> Gateway:
    """Only the hashing, encryption and syncs that a call's guarantees require."""
    if workload.tls:
        raise Unsupported("no TLS listener")
    if workload.load == "sessions":
        raise Unsupported("only calls")
    if not YARDSTICK.is_file():
        raise Unsupported("not built")
    upstream = Upstream(stack, machine, workload)
    endpoint, folder = proxy_endpoint(workload), machine.folder(stack)
    command = [str(YARDSTICK), "--listen", f"127.0.0.1:{endpoint.port}", "--dir", str(folder)]
    command += ["--upstream", f"127.0.0.1:{upstream.endpoint.port}"]
    process = Process(stack, command, machine.gateway_cores(), folder / "yardstick.log")
    process.wait_for_port(endpoint.port)
    return Gateway(endpoint, [process], upstream)


def extension(name: str, message: str, **settings: object) -> Json:
    kind = f"type.googleapis.com/envoy.extensions.{name}.v3.{message}"
    return {"name": f"envoy.{name}", "typed_config": {"@type": kind, **settings}}


def envoy_filters(token: str) -> list[Json]:
    """Checks the token, parses the request as MCP, and denies a large amount."""
    amount = ["params", "arguments", "amount"]
    extracted = [{"path": "params.name"}, {"path": ".".join(amount)}]
    too_large = {
        "filter": "envoy.filters.http.mcp",
        "path": [{"key": key} for key in amount],
        "value": {"double_match": {"range": {"start": AMOUNT_MAX + 0.01, "end": 1e300}}},
    }
    rule = {
        "principals": [{"any": True}],
        "permissions": [{"sourced_metadata": {"metadata_matcher": too_large}}],
    }
    return [
        extension(
            "filters.http.api_key_auth",
            "ApiKeyAuth",
            credentials=[{"key": token, "client": "agent"}],
            key_sources=[{"header": "authorization"}],
        ),
        extension(
            "filters.http.mcp",
            "Mcp",
            traffic_mode="REJECT_NO_MCP",
            max_request_body_size=1 << 20,
            parser_config={"methods": [{"method": "tools/call", "extraction_rules": extracted}]},
        ),
        extension("filters.http.rbac", "RBAC", rules={"action": "DENY", "policies": {"a": rule}}),
        extension("filters.http.router", "Router"),
    ]


def envoy_configuration(machine: Machine, endpoint: Endpoint, upstream: Endpoint) -> Json:
    def address(port: int) -> Json:
        return {"address": {"socket_address": {"address": "127.0.0.1", "port_value": port}}}

    def tls(message: str, **context: object) -> Json:
        context["tls_params"] = {"tls_maximum_protocol_version": "TLSv1_3"}
        return extension("transport_sockets.tls", message, common_tls_context=context)

    route = {"match": {"prefix": "/"}, "route": {"cluster": "bench", "timeout": "0s"}}
    manager = extension(
        "filters.network.http_connection_manager",
        "HttpConnectionManager",
        stat_prefix="mcp",
        generate_request_id=False,
        route_config={"virtual_hosts": [{"name": "mcp", "domains": ["*"], "routes": [route]}]},
        http_filters=envoy_filters(endpoint.token),
    )
    chain: Json = {"filters": [manager]}
    limits = dict.fromkeys(("max_connections", "max_pending_requests", "max_requests"), 4096)
    servers = [{"lb_endpoints": [{"endpoint": address(upstream.port)}]}]
    cluster: Json = {
        "name": "bench",
        "type": "STATIC",
        "circuit_breakers": {"thresholds": [limits]},
        "load_assignment": {"cluster_name": "bench", "endpoints": servers},
    }
    if endpoint.tls:
        certificate = {"filename": str(machine.certificate)}
        pair = {"certificate_chain": certificate, "private_key": {"filename": str(machine.key)}}
        chain["transport_socket"] = tls("DownstreamTlsContext", tls_certificates=[pair])
        trusted = {"trusted_ca": certificate}
        cluster["transport_socket"] = tls("UpstreamTlsContext", validation_context=trusted)
    listener = address(endpoint.port) | {"filter_chains": [chain]}
    return {"static_resources": {"clusters": [cluster], "listeners": [listener]}}


def envoy(stack: ExitStack, machine: Machine, workload: Workload) -> Gateway:
    executable = find_executable("envoy")
    upstream = Upstream(stack, machine, workload)
    endpoint = proxy_endpoint(workload)
    file = machine.folder(stack) / "envoy.json"
    file.write_text(compact(envoy_configuration(machine, endpoint, upstream.endpoint)))
    options = ["--concurrency", "1", "--disable-hot-restart", "--log-level", "error"]
    command = [str(executable), *options, "--config-path", str(file)]
    process = Process(stack, command, machine.gateway_cores(), file.with_suffix(".log"))
    process.wait_for_port(endpoint.port)
    client = Client(machine, endpoint)
    stack.callback(client.connection.close)
    if (response := client.call(denied=True)).status != 403:
        raise BenchmarkError(f"Envoy does not enforce its rule: {response}")
    return Gateway(endpoint, [process], upstream)


def mcp_proxy(stack: ExitStack, machine: Machine, workload: Workload) -> Gateway:
    """Checks the token and filters tools by name."""
    executable = find_executable("mcp-proxy")
    if workload.recommended:
        raise Unsupported("not set up")
    if workload.tls:
        raise Unsupported("no TLS listener")
    upstream = Upstream(stack, machine, workload)
    endpoint = Endpoint(free_port(), path="/", tool=f"bench/{TOOL}")
    file = machine.folder(stack) / "proxy.toml"
    file.write_text(f"""
        proxy = {{ name = "bench", listen = {{ host = "127.0.0.1", port = {endpoint.port} }} }}
        auth = {{ type = "bearer", tokens = ["{endpoint.token}"] }}
        observability = {{ audit = false, log_level = "error" }}
        [[backends]]
        name = "bench"
        transport = "http"
        url = "{upstream.endpoint.url}"
        expose_tools = ["{TOOL}"]
    """)
    command = [str(executable), "--config", str(file)]
    process = Process(stack, command, machine.gateway_cores(), file.with_suffix(".log"))
    process.wait_for_port(endpoint.port)
    client = Client(machine, endpoint)
    stack.callback(client.connection.close)
    sessions = {open_session(client): endpoint.token for _ in range(min(workload.connections, USERS))}
    return Gateway(replace(endpoint, sessions=sessions), [process], upstream)


PEERS = {"yardstick": yardstick, "envoy": envoy, "mcp-proxy": mcp_proxy, "nginx": nginx, "direct": direct}
