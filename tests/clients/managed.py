"""A client that has only the files of `client config --managed`, in the namespaces' own /etc."""

import shutil
from contextlib import ExitStack
from pathlib import Path

from clients import Client, write_json
from http_kit import Response, serve
from model import Json, Tool
from tollbook_kit import Node, run
from window import Window

# No other check gives this user a label.
USER = "carla@example.com"
MARKER = "text-of-the-written-file"
FORBIDDEN = "This command is forbidden."


def command_has(word: str) -> Json:
    return {"conditions": [{"path": "args.command", "op": "contains", "value": word}]}


BUILT_IN_RULES = {
    "shell": {"deny_if": [command_has("forbidden") | {"on_deny": FORBIDDEN}, command_has("risky") | {"ask": "1h"}]},
    "write": {"require": [{"conditions": [{"path": "args.workspace_paths[*]", "op": "path_in", "value": ["docs"]}]}]},
    "fetch": {"labels": ["untrusted"]},
    "mcp": {},
}
MCP_RULES = {
    "report": {},
    "send": {"deny_if": [{"conditions": [{"path": "seen.untrusted", "op": "gt", "value": 0}], "ask": "1h"}]},
}


def add_managed_servers(node: Node) -> None:
    node.run("server", "add", "agents", "--hooks")
    for server, rules in (("agents", BUILT_IN_RULES), ("shop", MCP_RULES)):
        node.apply_policy(f"managed-{server}", {"version": "1", "default": "deny", "tools": rules})


class ManagedMachine:
    """Its user has static tokens, or signs in through SSO if there is no `node`."""

    def __init__(self, stack: ExitStack, node: Node | None, gateway: str, client: Client, direct_url: str) -> None:
        self.stack, self.gateway, self.client = stack, gateway, client
        self.running = stack.enter_context(ExitStack())
        for variable, server in (("HOOK_TOKEN", "agents"), ("TOKEN", "shop")):
            if node:
                name = f"managed-{server}"
                client.env[f"TOLLBOOK_{variable}"] = node.create_grant(name, server, name, "--user", USER)["token"]
        self.page = serve(stack, lambda _: Response("A page.", headers={"Content-Type": "text/plain"}))
        (client.project / "docs").mkdir()
        client.add("direct", client.http_entry(direct_url))
        if client.name == "copilot":
            # An administrator can restrict its servers, but not add one.
            headers = {"Authorization": "Bearer ${TOLLBOOK_TOKEN}"} if node else None
            client.add("tollbook", client.http_entry(f"{gateway}/mcp/", headers))
            # Offline, it has no `web_fetch`.
            del client.env["COPILOT_OFFLINE"]
        # With this variable, Gemini CLI removes nearly all others from a hook's environment.
        client.env["SURFACE"] = "Github"
        # Claude Code would ask its vendor about each host.
        write_json(client.home / ".claude/settings.json", {"skipWebFetchPreflight": True})

    def install(self, *more: str, stage: str = "enforce") -> None:
        """Ends the client, and replaces all managed files."""
        self.running.close()
        for folder in ("claude-code", "codex", "gemini-cli", "github-copilot"):
            shutil.rmtree(f"/etc/{folder}", ignore_errors=True)
        flags = ["--managed", f"--gateway={self.gateway}", f"--for={self.client.snippet_name}", f"--stage={stage}"]
        # The build's own path and permissions may not pass the check.
        binary = Path("/etc/tollbook-binary")
        binary.write_text('#!/bin/sh\nexec tollbook-client "$@"\n')
        binary.chmod(0o755)
        run("tollbook-client", "client", "config", *flags, "--out=/etc", f"--binary={binary}", *more)
        run("tollbook-client", "client", "check", *flags)

    def start(self) -> None:
        self.window = Window(self.running, self.client, *self.client.built_in_flags)

    def restart(self, *flags: str, stage: str = "enforce") -> None:
        self.install(*flags, stage=stage)
        self.start()

    def shell(self, command: str, description: str = "A test", folder: str = "") -> str:
        tool, arguments = {
            "claude": ("Bash", {"command": command, "description": description}),
            "codex": ("exec_command", {"cmd": command, "workdir": folder or "."}),
            "copilot": ("bash", {"command": command, "description": description}),
            "gemini": ("run_shell_command", {"command": command, "description": description, "dir_path": folder}),
        }[self.client.name]
        return self.window.run(Tool(tool), arguments)

    def write(self, name: str) -> str:
        if self.client.name == "codex":
            return self.shell(f"apply_patch <<'E'\n*** Begin Patch\n*** Add File: {name}\n+{MARKER}\n*** End Patch\nE")
        if self.client.name == "copilot":
            return self.window.run(Tool("create"), {"path": str(self.client.project / name), "file_text": MARKER})
        tool = Tool("Write" if self.client.name == "claude" else "write_file")
        return self.window.run(tool, {"file_path": str(self.client.project / name), "content": MARKER})

    def fetch(self) -> str:
        if self.client.name == "claude":
            return self.window.run(Tool("WebFetch"), {"url": self.page, "prompt": "Summarise it."})
        if self.client.name == "copilot":
            return self.window.run(Tool("web_fetch"), {"url": self.page})
        return self.window.run(Tool("web_fetch"), {"prompt": f"Summarise {self.page}"})

    def has(self, name: str) -> bool:
        return (self.client.project / name).exists()
