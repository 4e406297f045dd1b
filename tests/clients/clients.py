"""How each client is configured and started: in an empty home, with a made-up key, and without telemetry or updates."""

import json
import os
import shlex
import shutil
import signal
import sys
import time
import tomllib
from abc import ABC, abstractmethod
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from subprocess import DEVNULL

from model import Api, ChatCompletions, GenerateContent, Json, Messages, Responses
from tollbook_kit import Process, free_port

KEY = "not-a-real-key"
# What the manual recommends for calls that take long.
PATIENCE_SECONDS = 600


def write_json(file: Path, value: object) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps(value, indent=2))


def toml(value: object) -> str:
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{json.dumps(key)} = {toml(inner)}" for key, inner in value.items()) + " }"
    return json.dumps(value)


class Client(ABC):
    name: str
    title: str
    api: Api
    # Its name for `client snippet --for`, and the one that it gives in `initialize`.
    snippet_name: str
    own_name: str
    # Whether its calls carry the model's ID of the call, and an ID of the conversation.
    sends_call_id = sends_conversation_id = False
    refreshes_rejected_token = True
    sign_in_command = "login"
    has_hooks = True
    # With these flags, only a hook stops a built-in tool.
    built_in_flags: tuple[str, ...] = ()
    # With these flags, the client asks for no permission of its own. Gemini CLI and opencode always run that way here.
    full_access_flags: tuple[str, ...] = ()
    # The file with the MCP entries, relative to the home, and their key in it.
    file_name: str
    section = "mcpServers"
    # The settings that the manual recommends: fields of an entry, and variables.
    entry_settings: Mapping[str, object] = {}
    env_settings: Mapping[str, str] = {}

    def __init__(self, home: Path) -> None:
        self.home, self.project, self.file = home, home / "project", home / self.file_name
        for folder in (self.project, self.file.parent, home / "tmp"):
            folder.mkdir(parents=True, exist_ok=True)
        self.model_port = free_port()
        self.env = {"HOME": str(home), "TMPDIR": f"{home}/tmp", "PWD": str(self.project), "DO_NOT_TRACK": "1"}
        self.env |= {"SHELL": "/bin/bash", "TERM": "xterm-256color"}
        self.configure(f"http://127.0.0.1:{self.model_port}")

    @classmethod
    def version(cls) -> str:
        """The pinned version, with which the directory of the installation ends."""
        return Path(shutil.which(cls.name) or "").parents[2].name.rpartition("@")[2]

    @abstractmethod
    def configure(self, model_url: str) -> None: ...

    @abstractmethod
    def headless(self, prompt: str) -> list[str]: ...

    def http_entry(self, url: str, headers: Json | None = None) -> Json:
        return {"type": "http", "url": url} | ({"headers": headers} if headers else {})

    def stdio_entry(self, *command: str) -> Json:
        return {"command": command[0], "args": command[1:]}

    def entries(self, text: str) -> Json:
        return dict(json.loads(text).get(self.section, {}))

    def add(self, name: str, entry: Json) -> None:
        document = json.loads(self.file.read_text())
        document.setdefault(self.section, {})[name] = entry
        write_json(self.file, document)

    def start(self, stack: ExitStack, *words: str, stdin: int = DEVNULL, terminal: bool = False) -> Process:
        process = Process(self.home.with_suffix(".log"), self.name, *words, env=self.env)
        wrapper = ["setsid", "env", "-C", str(self.project)]
        if terminal:
            wrapper += ["bash", "-c", 'exec script -qefc "stty cols 200 rows 50; exec $*" /dev/null', "bash"]
        process.start(stack, wrapper, stdin)

        @stack.callback
        def end_children() -> None:
            with suppress(ProcessLookupError):
                os.killpg(process.child.pid, signal.SIGKILL)

        return process

    def on_terminal(self, stack: ExitStack, *words: str) -> tuple[Process, int]:
        """Returns the process, and a file descriptor to type into."""
        keys, keyboard = os.pipe()
        stack.callback(os.close, keys)
        stack.callback(os.close, keyboard)
        return self.start(stack, *words, stdin=keys, terminal=True), keyboard

    def install_browser(self) -> None:
        browser = self.home / "bin/xdg-open"
        browser.parent.mkdir()
        command = shlex.join([sys.executable, str(Path(__file__).with_name("browser.py"))])
        browser.write_text(f'#!/bin/sh\n{command} "$1" >>"$0.log" 2>&1 &\n')
        browser.chmod(0o755)
        self.env |= {"BROWSER": str(browser), "DISPLAY": ":0", "PATH": f"{browser.parent}:{os.environ['PATH']}"}

    def sign_in(self, urls: Mapping[str, str]) -> None:
        """Adds an entry for each URL, and runs the client's own OAuth flow for it."""
        self.install_browser()
        for entry, url in urls.items():
            self.add(entry, self.http_entry(url))
        self.authorize(*urls)

    def authorize(self, *entries: str) -> None:
        for entry in entries:
            with ExitStack() as stack:
                process, _ = self.on_terminal(stack, "mcp", self.sign_in_command, entry)
                if process.wait(process.timeout):
                    raise process.failure("could not sign in")


class ClaudeCode(Client):
    name, title, api = "claude", "Claude Code", Messages()
    snippet_name = own_name = "claude-code"
    sends_call_id = True
    built_in_flags = ("--allowedTools=Bash,Write,WebFetch,mcp__tollbook",)
    full_access_flags = ("--permission-mode=bypassPermissions",)
    file_name = ".claude.json"
    entry_settings: Mapping[str, object] = {"timeout": PATIENCE_SECONDS * 1000}

    def configure(self, model_url: str) -> None:
        write_json(self.file, {})
        self.env |= {"ANTHROPIC_BASE_URL": model_url, "ANTHROPIC_API_KEY": KEY}
        # With its own tool search, its requests would have only the names of the tools.
        self.env |= {"CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC": "1", "ENABLE_TOOL_SEARCH": "false"}

    def headless(self, prompt: str) -> list[str]:
        allowed = ",".join(f"mcp__{entry}" for entry in self.entries(self.file.read_text()))
        return ["--print", prompt, "--permission-mode=default", f"--allowedTools={allowed}"]


class Codex(Client):
    name, title, api = "codex", "Codex", Responses()
    snippet_name, own_name = "codex", "codex-mcp-client"
    sends_call_id = sends_conversation_id = True
    built_in_flags = ("--sandbox=danger-full-access",)
    full_access_flags = ("--config=approval_policy=never", "--config=sandbox_mode=danger-full-access")
    file_name, section = ".codex/config.toml", "mcp_servers"

    def configure(self, model_url: str) -> None:
        self.env["SCRIPT_KEY"] = KEY
        provider = {"name": "script", "base_url": model_url, "env_key": "SCRIPT_KEY", "wire_api": "responses"}
        settings = {"model": "script", "model_provider": "script", "model_providers.script": provider}
        self.append(settings | {"check_for_update_on_startup": False, "analytics.enabled": False})

    def append(self, fields: Mapping[str, object], header: str = "") -> None:
        with self.file.open("a") as file:
            print(header, *(f"{key} = {toml(value)}" for key, value in fields.items()), sep="\n", file=file)

    def headless(self, prompt: str) -> list[str]:
        return ["exec", "--skip-git-repo-check", prompt]

    def http_entry(self, url: str, headers: Json | None = None) -> Json:
        return {"url": url} | ({"http_headers": headers} if headers else {})

    def entries(self, text: str) -> Json:
        return dict(tomllib.loads(text)[self.section])

    def add(self, name: str, entry: Json) -> None:
        self.append(entry, f"[{self.section}.{name}]")


class Gemini(Client):
    name, title, api = "gemini", "Gemini CLI", GenerateContent()
    snippet_name, own_name = "gemini", "gemini-cli-mcp-client"
    refreshes_rejected_token = False
    file_name = ".gemini/settings.json"
    env_settings: Mapping[str, str] = {"GEMINI_API_HEADERS_TIMEOUT_MS": str(PATIENCE_SECONDS * 1000)}

    def configure(self, model_url: str) -> None:
        self.env |= {"GOOGLE_GEMINI_BASE_URL": model_url, "GEMINI_API_KEY": KEY, "GEMINI_CLI_NO_RELAUNCH": "true"}
        settings = {
            "general": {"enableAutoUpdate": False, "enableAutoUpdateNotification": False},
            # In a long conversation, loop detection asks the model for an opinion.
            "model": {"name": "gemini-2.5-pro", "disableLoopDetection": True},
            "privacy": {"usageStatisticsEnabled": False},
            "security": {"auth": {"selectedType": "gemini-api-key"}},
        }
        write_json(self.file, settings)
        write_json(self.file.with_name("trustedFolders.json"), {str(self.project): "TRUST_FOLDER"})

    def headless(self, prompt: str) -> list[str]:
        return ["--approval-mode=yolo", "--prompt", prompt]

    def authorize(self, *entries: str) -> None:
        """Only its interactive screen has a command for this."""
        with ExitStack() as stack:
            process, keyboard = self.on_terminal(stack)
            process.wait_for_output("Type your message")

            def confirm_until(text: str) -> bool:
                # An earlier Enter would choose a suggestion for the text that was there before.
                time.sleep(1)
                os.write(keyboard, b"\r")
                return text in process.output()

            for entry in entries:
                os.write(keyboard, f"/mcp auth {entry}".encode())
                process.wait_for_output(f"> .*/mcp.* auth {entry}")
                process.wait_until(partial(confirm_until, f"reloaded tools for '{entry}'"), "sign in")


class Copilot(Client):
    name, title, api = "copilot", "Copilot CLI", ChatCompletions()
    snippet_name = own_name = "copilot-cli"
    built_in_flags = full_access_flags = ("--allow-all",)
    file_name = ".copilot/mcp-config.json"
    entry_settings: Mapping[str, object] = {"timeout": PATIENCE_SECONDS * 1000}

    def configure(self, model_url: str) -> None:
        write_json(self.file, {self.section: {}})
        self.env |= {"COPILOT_PROVIDER_BASE_URL": model_url, "COPILOT_MODEL": "claude-sonnet-4.5"}
        self.env |= {"COPILOT_OFFLINE": "true", "COPILOT_AUTO_UPDATE": "false"}
        # It unpacks 235 MB into its cache, so all of its homes share one.
        self.env["XDG_CACHE_HOME"] = str(self.home.with_name("cache"))

    def headless(self, prompt: str) -> list[str]:
        return ["--prompt", prompt, *(f"--allow-tool={entry}" for entry in self.entries(self.file.read_text()))]

    def authorize(self, *entries: str) -> None:
        """It signs in when its interactive screen starts."""
        write_json(self.file.with_name("config.json"), {"trustedFolders": [str(self.project)]})
        with ExitStack() as stack:
            process, _ = self.on_terminal(stack)
            folder = self.file.with_name("mcp-oauth-config")
            process.wait_until(lambda: len(list(folder.glob("*.tokens.json"))) >= len(entries), "sign in")


class Opencode(Client):
    name, title, api = "opencode", "opencode", ChatCompletions()
    snippet_name = own_name = "opencode"
    sign_in_command = "auth"
    has_hooks = False
    file_name, section = ".config/opencode/opencode.json", "mcp"
    entry_settings: Mapping[str, object] = {"timeout": PATIENCE_SECONDS * 1000}

    def configure(self, model_url: str) -> None:
        for feature in ("AUTOUPDATE", "DEFAULT_PLUGINS", "LSP_DOWNLOAD", "MODELS_FETCH"):
            self.env[f"OPENCODE_DISABLE_{feature}"] = "1"
        # It tries to install this library for a minute, unless the library seems to be there.
        package = {"dependencies": {"@opencode-ai/plugin": "*"}}
        write_json(self.file.with_name("package.json"), package)
        write_json(self.file.with_name("package-lock.json"), {"packages": {"": package}})
        self.file.with_name("node_modules").mkdir()
        self.env["npm_config_offline"] = "true"
        provider = {
            "npm": "@ai-sdk/openai-compatible",
            "options": {"baseURL": model_url},
            "models": {"script": {"modalities": {"input": ["text", "image"], "output": ["text"]}}},
        }
        write_json(self.file, {"model": "script/script", "provider": {"script": provider}, "snapshot": False})

    def headless(self, prompt: str) -> list[str]:
        return ["run", prompt]

    def http_entry(self, url: str, headers: Json | None = None) -> Json:
        return super().http_entry(url, headers) | {"type": "remote"}

    def stdio_entry(self, *command: str) -> Json:
        return {"type": "local", "command": command}


CLIENTS: dict[str, type[Client]] = {kind.name: kind for kind in (ClaudeCode, Codex, Gemini, Copilot, Opencode)}
