"""A running client whose model is the test: each request of the client waits until a check makes the next call."""

import itertools
import json
import queue
import re
import time
from contextlib import ExitStack

from clients import Client
from http_kit import Request, Response, serve
from model import Call, Json, Tool, strings
from tollbook_kit import Failure

PROMPT = "Follow the script."
# Longer than the longest call.
TURN_TIMEOUT_SECONDS = 120
# A node announces changes at most every 5 seconds.
LIST_TIMEOUT_SECONDS = 20
CALL_NUMBERS = itertools.count(1)


def words(name: str) -> str:
    """The clients join an entry's name and a tool's name in different ways."""
    return re.sub(r"[-_]+", "_", name).removeprefix("mcp_")


class Window:
    def __init__(self, stack: ExitStack, client: Client, *flags: str) -> None:
        self.api = client.api
        self.requests: queue.Queue[tuple[Json, queue.Queue[list[Call]]]] = queue.Queue()
        # The latest calls, whose results the next request must have.
        self.calls: list[Call] = []
        # The client's next window uses the same port, so no connection may outlast this one.
        serve(stack, self.respond, client.model_port, keep_alive=False)
        self.start(stack, client, *flags)
        self.process.timeout = TURN_TIMEOUT_SECONDS
        self.receive()

    def start(self, stack: ExitStack, client: Client, *flags: str) -> None:
        self.process = client.start(stack, *client.headless(PROMPT), *flags)

    def respond(self, request: Request) -> Response:
        if self.api.path not in request.path:
            return Response({}, 404)
        body, reply = json.loads(request.body), queue.Queue[list[Call]]()
        # Requests without tools ask for a title or a summary.
        if self.api.tools(body):
            self.requests.put((body, reply))
        else:
            reply.put([])
        return Response(self.api.stream(reply.get()), headers={"Content-Type": "text/event-stream"})

    def send(self, *calls: tuple[Tool, Json]) -> None:
        self.calls = [Call(f"call_{next(CALL_NUMBERS):05}", tool, arguments) for tool, arguments in calls]
        self.reply.put(self.calls)

    def receive(self) -> list[str]:
        """Returns the text that the model gets for each of the latest calls."""
        while True:
            self.process.wait_until(lambda: not self.requests.empty(), "send a request to its model")
            request, self.reply = self.requests.get()
            self.tools = self.api.tools(request)
            results = [self.api.result(request, call) for call in self.calls]
            if all(results):
                return ["\n".join(strings(result)) for result in results]
            # The client had given up waiting for the model, and has asked again.
            self.reply.put(self.calls)

    def find(self, entry: str, name: str) -> Tool | None:
        return next((tool for tool in self.tools if words(tool.full_name) == words(f"{entry}_{name}")), None)

    def pause(self) -> None:
        """Calls an unknown tool after a second, so that the client sends a new request with its current tools."""
        time.sleep(1)
        self.run(Tool("pause"), {"until": time.monotonic()})

    def wait_for(self, entry: str, name: str, seconds: float = LIST_TIMEOUT_SECONDS) -> Tool | None:
        deadline = time.monotonic() + seconds
        while not (tool := self.find(entry, name)) and time.monotonic() < deadline:
            self.pause()
        return tool

    def tool(self, entry: str, name: str) -> Tool:
        if tool := self.wait_for(entry, name):
            return tool
        raise Failure(f"the client does not offer `{name}` of the entry `{entry}`")

    def run(self, tool: Tool, arguments: Json) -> str:
        self.send((tool, arguments))
        return self.receive()[0]

    def call(self, entry: str, name: str, /, **arguments: object) -> str:
        return self.run(self.tool(entry, name), arguments)
