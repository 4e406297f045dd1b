"""Starts nginx, and configures it as a minimal MCP server that logs each call."""

import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from machine import CACHE, BenchmarkError, Machine, Process, find_executable
from tollbook_kit import free_port
from traffic import records
from workloads import (
    ARGUMENTS,
    READING_TOOL,
    SESSION_REVISION,
    STATELESS_REVISION,
    TOOL,
    WRITING_TOOL,
    Endpoint,
    Workload,
    compact,
    filler,
)

ECHO_MODULE = "usr/lib/nginx/modules/ngx_http_echo_module.so"
# nginx limits a configuration parameter to 4 KB, so a large result joins variables.
PIECE_BYTES = 2048
# A request's ID, method and amount are within its first bytes.
HEAD_BYTES = 512
# Otherwise glibc returns each large buffer to the kernel, and page faults dominate large calls.
KEEP_MEMORY = {"MALLOC_TRIM_THRESHOLD_": str(256 << 20), "MALLOC_MMAP_THRESHOLD_": str(1 << 20)}

INITIALIZE_RESULT = {
    "protocolVersion": SESSION_REVISION,
    "capabilities": {"tools": {}},
    "serverInfo": {"name": "bench", "version": "1"},
}
LIST_RESULT = {
    "resultType": "complete",
    "tools": [{"name": TOOL, "description": "Refund a charge", "inputSchema": {"type": "object"}}],
}
RECOMMENDED_LIST_RESULT = {
    "tools": [
        {"name": READING_TOOL, "description": "Get the details of an order.", "inputSchema": {"type": "object"}},
        {"name": WRITING_TOOL, "description": "Create a private note.", "inputSchema": {"type": "object"}},
    ]
}
CALL_RESULT = {"resultType": "complete", "content": [{"type": "text", "text": "refunded @"}]}


def start_nginx(stack: ExitStack, folder: Path, cores: Sequence[int], http: str, main: str = "") -> Process:
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    temporary = " ".join(f"{kind}_temp_path {kind};" for kind in kinds)
    (folder / "nginx.conf").write_text(f"""
        {main}
        daemon off; master_process off; pid pid; pcre_jit on; error_log stderr error;
        events {{ worker_connections 8192; }}
        http {{
            {temporary}
            access_log off; keepalive_requests 1000000000; keepalive_timeout 1h;
            client_body_buffer_size 128k;
            {http}
        }}""")
    command = [str(find_executable("nginx")), "-p", str(folder), "-c", "nginx.conf", "-e", "stderr"]
    return Process(stack, command, cores, folder / "nginx.log", KEEP_MEMORY)


def listen(machine: Machine, port: int, tls: bool) -> str:
    if not tls:
        return f"listen 127.0.0.1:{port} backlog=4096;"
    return f"""listen 127.0.0.1:{port} backlog=4096 ssl; ssl_protocols TLSv1.3;
        ssl_certificate "{machine.certificate}"; ssl_certificate_key "{machine.key}";"""


def echo_module() -> Path:
    for root in (CACHE / "nginx-echo", Path("/")):
        if (root / ECHO_MODULE).exists():
            return root / ECHO_MODULE
    raise BenchmarkError("nginx's echo module is missing; `loadtest/gateways/run` installs it")


def server_configuration(listener: str, workload: Workload) -> str:
    """`map` hashes its whole input, so it gets only the beginning of the body, as `$head`."""

    def response(member: str, value: object) -> str:
        message = f'{{"jsonrpc":"2.0","id":$id,"{member}":{compact(value)}}}'
        return f"event: message\\ndata: {message}\\n\\n" if workload.events else message

    text = (records if workload.recommended else filler)(workload.result_bytes)
    pieces = [text[start : start + PIECE_BYTES].replace("\\", "\\\\") for start in range(0, len(text), PIECE_BYTES)]
    variables = "\n".join(f"map '' $piece{number} {{ default '{piece}'; }}" for number, piece in enumerate(pieces))
    result = response("result", CALL_RESULT).replace("@", "".join(f"${{piece{at}}}" for at in range(len(pieces))))
    listed = response("result", RECOMMENDED_LIST_RESULT if workload.recommended else LIST_RESULT)
    session = "add_header Mcp-Session-Id $request_id;" if workload.recommended else ""
    delay = f"echo_sleep {workload.delay_seconds};" if workload.delay_seconds else ""
    initialized = response("result", INITIALIZE_RESULT)
    unknown = response("error", {"code": -32601, "message": "Method not found"})
    # Without it, `/mcp/` would take the server for an older one, and translate each call.
    discovered = response("result", {"supportedVersions": [STATELESS_REVISION]})
    discover = f"if ($method = server/discover) {{ return 200 '{discovered}'; }}"
    return rf"""
        variables_hash_max_size 2048; variables_hash_bucket_size 128;
        {variables}
        map $head $id {{ '~"id":\s*("[^"]*"|\d+)' $1; }}
        map $head $method {{ '~"method":\s*"([^"]*)"' $1; }}
        map $head $verdict {{ '~"amount":\s*{ARGUMENTS["amount"]}\b' allowed; default denied; }}
        map $method $is_call {{ tools/call 1; default 0; }}
        log_format calls escape=none '$verdict $id';
        server {{
            {listener}
            access_log calls calls buffer=256k if=$is_call;
            client_body_in_single_buffer on;
            default_type {"text/event-stream" if workload.events else "application/json"};
            location / {{
                if ($request_method != POST) {{ return 405; }}
                echo_read_request_body; {delay} echo_exec @respond;
            }}
            location @respond {{
                if ($request_body ~ '(?s)^(?<head>.{{0,{HEAD_BYTES}}})') {{ }}
                if ($is_call) {{ return 200 '{result}'; }}
                if ($method = tools/list) {{ return 200 '{listed}'; }}
                if ($method = initialize) {{ {session} return 200 '{initialized}'; }}
                {discover if workload.compares_endpoints else ""}
                if ($id != "") {{ return 200 '{unknown}'; }}
                return 202;
            }}
        }}"""


class Upstream:
    """Each gateway has its own upstream server, so that the call log is that gateway's alone."""

    def __init__(self, stack: ExitStack, machine: Machine, workload: Workload) -> None:
        self.folder = machine.folder(stack)
        self.delay_seconds = workload.delay_seconds
        self.endpoint = Endpoint(free_port(), tls=workload.tls)
        http = server_configuration(listen(machine, self.endpoint.port, workload.tls), workload)
        cores = machine.load_cores(workload.nodes)
        self.process = start_nginx(stack, self.folder, cores, http, f'load_module "{echo_module()}";')
        self.process.wait_for_port(self.endpoint.port)

    def stop(self) -> Path:
        """Returns the call log, which has a line `allowed ID` or `denied ID` for each call."""
        # nginx logs a call when it has responded.
        time.sleep(2 * self.delay_seconds)
        self.process.stop()
        return self.folder / "calls"
