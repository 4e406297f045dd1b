"""Compares the tools that a client declares with those whose mapping the hooks' tests state."""

import re
import shutil
from pathlib import Path

from clients import Client
from model import Tool
from tollbook_kit import Failure

TOOL_ROWS = Path(__file__).resolve().parents[2] / "node/protocol/hooks/tests/data/tools.txt"
# The tools that have another name in a hook message.
HOOK_NAMES = {
    "FileEdit": "Edit",
    "FileRead": "Read",
    "FileWrite": "Write",
    "ListMcpResources": "ListMcpResourcesTool",
    "ReadMcpResource": "ReadMcpResourceTool",
    "ReadMcpResourceDir": "ReadMcpResourceDirTool",
    "exec_command": "Bash",
}


def types_of_claude() -> set[str]:
    """Its package also declares the tools that it offers only with an account."""
    package = Path(shutil.which("claude") or "").parent.parent / "@anthropic-ai/claude-code"
    names = set(re.findall(r"(?m)^ *\| (\w+)Input;?$", (package / "sdk-tools.d.ts").read_text()))
    if "Bash" not in names:
        raise Failure("`sdk-tools.d.ts` has another format")
    return names - {"Mcp"}


def unlisted_tools(client: Client, offered: list[Tool]) -> list[str]:
    # The gateway's own tools are not built in.
    names = {tool.namespace + tool.name for tool in offered if "tollbook" not in tool.full_name}
    if client.name == "claude":
        names |= types_of_claude()
    rows = [line.split() for line in TOOL_ROWS.read_text().splitlines() if line.startswith(client.snippet_name)]
    listed = {name for row in rows for name in row[1].split("|")}
    return sorted({HOOK_NAMES.get(name, name) for name in names} - listed)
