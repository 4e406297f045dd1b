"""Clients whose user is the test: it speaks the protocol through which an editor shows the client's dialogs."""

import json
import os
import time
from abc import ABC, abstractmethod
from contextlib import ExitStack

from clients import Client
from model import Json
from window import PROMPT, Window

UNANSWERED_SECONDS = 3


class DialogWindow(Window, ABC):
    def connect(self, stack: ExitStack, client: Client, *words: str) -> None:
        source, self.input = os.pipe()
        stack.callback(os.close, source)
        stack.callback(os.close, self.input)
        self.process = client.start(stack, *words, stdin=source)
        self.answered: list[Json] = []

    def write(self, message: Json) -> None:
        os.write(self.input, f"{json.dumps(message)}\n".encode())

    def messages(self) -> list[Json]:
        # The last line is incomplete, and standard error is in the same file.
        return [json.loads(line) for line in self.process.output().split("\n")[:-1] if line.startswith('{"')]

    @abstractmethod
    def is_dialog(self, message: Json) -> bool: ...

    @abstractmethod
    def response(self, dialog: Json, answer: Json) -> Json: ...

    def open_dialog(self) -> Json | None:
        return next((each for each in self.messages() if self.is_dialog(each) and each not in self.answered), None)

    def answer(self, dialog: Json, answer: Json) -> None:
        self.answered.append(dialog)
        self.write(self.response(dialog, answer))

    def ignore_dialog(self) -> None:
        """Leaves the dialog open for a while, and then closes it. The client may also answer by itself."""
        self.process.wait_until(lambda: self.open_dialog() or not self.requests.empty(), "show a dialog or continue")
        if dialog := self.open_dialog():
            time.sleep(UNANSWERED_SECONDS)
            self.answer(dialog, {"action": "cancel"})


class ClaudeStream(DialogWindow):
    """Claude Code with the control protocol of its SDK."""

    def start(self, stack: ExitStack, client: Client, *flags: str) -> None:
        formats = ["--input-format=stream-json", "--output-format=stream-json", "--verbose"]
        words = [word for word in client.headless(PROMPT) if word != PROMPT]
        self.connect(stack, client, *words, *formats, *flags)
        self.write({"type": "control_request", "request_id": "start", "request": {"subtype": "initialize"}})
        self.write({"type": "user", "message": {"role": "user", "content": PROMPT}})

    def is_dialog(self, message: Json) -> bool:
        return bool(message["type"] == "control_request" and message["request"]["subtype"] == "elicitation")

    def response(self, dialog: Json, answer: Json) -> Json:
        response = {"subtype": "success", "request_id": dialog["request_id"], "response": answer}
        return {"type": "control_response", "response": response}


class CodexAppServer(DialogWindow):
    def start(self, stack: ExitStack, client: Client, *flags: str) -> None:
        self.connect(stack, client, "app-server", *flags)
        self.request("initialize", {"clientInfo": {"name": "editor", "version": "1"}})
        self.write({"method": "initialized"})
        thread = self.request("thread/start", {})
        self.request("turn/start", {"threadId": thread["thread"]["id"], "input": [{"type": "text", "text": PROMPT}]})

    def request(self, method: str, params: Json) -> Json:
        self.write({"id": method, "method": method, "params": params})
        results = self.process.wait_until(
            lambda: [each["result"] for each in self.messages() if each.get("id") == method], f"respond to `{method}`"
        )
        return dict(results[0])

    def is_dialog(self, message: Json) -> bool:
        return message.get("method") == "mcpServer/elicitation/request"

    def response(self, dialog: Json, answer: Json) -> Json:
        return {"id": dialog["id"], "result": answer}


DIALOG_WINDOWS: dict[str, type[DialogWindow]] = {"claude": ClaudeStream, "codex": CodexAppServer}
