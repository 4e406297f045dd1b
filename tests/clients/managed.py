"""A client that has only the files of `client config --managed`, in the namespaces' own /etc."""

from contextlib import ExitStack
from pathlib import Path

from clients import Client, write_json
from model import Json, Tool
from servers import Response, serve
from tollbook_kit import Node, run
from window import Window

# No other check gives this user a label.
USER = "carla@example.com"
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


class ManagedMachine:
    def __init__(self, stack: ExitStack, node: Node, gateway: str, client: Client, direct_url: str) -> None:
        self.stack, self.gateway, self.client = stack, gateway, client
        node.run("server", "add", "agents", "--hooks")
        for variable, server, rules in (("HOOK_TOKEN", "agents", BUILT_IN_RULES), ("TOKEN", "shop", MCP_RULES)):
            name = f"managed-{server}"
            node.apply_policy(name, {"version": "1", "default": "deny", "tools": rules})
            client.env[f"TOLLBOOK_{variable}"] = node.create_grant(name, server, name, "--user", USER)["token"]
        self.page = serve(stack, lambda _: Response("A page.", headers={"Content-Type": "text/plain"}))
        (client.project / "docs").mkdir()
        client.add("direct", client.http_entry(direct_url))
        # With this variable, Gemini CLI removes nearly all others from a hook's environment.
        client.env["SURFACE"] = "Github"
        # Claude Code would ask its vendor about each host.
        write_json(client.home / ".claude/settings.json", {"skipWebFetchPreflight": True})
        self.start()

    def start(self, *more: str) -> None:
        """Installs the files, and starts the client."""
        flags = ["--managed", f"--gateway={self.gateway}", f"--for={self.client.snippet_name}"]
        # The build's own path and permissions may not pass the check.
        binary = Path("/etc/tollbook-binary")
        binary.write_text('#!/bin/sh\nexec tollbook "$@"\n')
        binary.chmod(0o755)
        run("tollbook", "client", "config", *flags, "--out=/etc", f"--binary={binary}", *more)
        run("tollbook", "client", "check", *flags)
        self.running = self.stack.enter_context(ExitStack())
        self.window = Window(self.running, self.client, *self.client.built_in_flags)

    def restart(self, *flags: str) -> None:
        self.running.close()
        self.start("--force", *flags)

    def shell(self, command: str, description: str = "A test", folder: str = "") -> str:
        tool, arguments = {
            "claude": ("Bash", {"command": command, "description": description}),
            "codex": ("exec_command", {"cmd": command, "workdir": folder or "."}),
            "gemini": ("run_shell_command", {"command": command, "description": description, "dir_path": folder}),
        }[self.client.name]
        return self.window.run(Tool(tool), arguments)

    def write(self, name: str) -> str:
        if self.client.name == "codex":
            return self.shell(f"apply_patch <<'E'\n*** Begin Patch\n*** Add File: {name}\n+text\n*** End Patch\nE")
        tool = Tool("Write" if self.client.name == "claude" else "write_file")
        return self.window.run(tool, {"file_path": str(self.client.project / name), "content": "text"})

    def fetch(self) -> str:
        if self.client.name == "claude":
            return self.window.run(Tool("WebFetch"), {"url": self.page, "prompt": "Summarise it."})
        return self.window.run(Tool("web_fetch"), {"prompt": f"Summarise {self.page}"})

    def has(self, name: str) -> bool:
        return (self.client.project / name).exists()
