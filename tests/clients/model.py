"""The four model APIs that the clients speak, reduced to offering tools, calling them and returning results."""

import json
from abc import ABC, abstractmethod
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

Json = dict[str, Any]
TOKENS = {"input_tokens": 1, "output_tokens": 1}


@dataclass
class Tool:
    name: str
    description: str = ""
    namespace: str = ""

    @property
    def full_name(self) -> str:
        return f"{self.namespace}__{self.name}" if self.namespace else self.name


@dataclass
class Call:
    id: str
    tool: Tool
    arguments: Json


def strings(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict):
        yield from strings([inner for key, inner in value.items() if key != "type"])
    elif isinstance(value, list):
        for inner in value:
            yield from strings(inner)


class Api(ABC):
    # A part of the path of requests for a completion.
    path: str

    @abstractmethod
    def tools(self, request: Json) -> list[Tool]: ...

    @abstractmethod
    def result(self, request: Json, call: Call) -> object:
        """The part of the request that has the call's result, or something false."""

    @abstractmethod
    def events(self, calls: list[Call]) -> list[Json]:
        """A response that makes the calls. Without calls, it ends the turn."""

    def stream(self, calls: list[Call]) -> str:
        named = ((f"event: {event['type']}\n" if "type" in event else "", event) for event in self.events(calls))
        return "".join(f"{name}data: {json.dumps(event)}\n\n" for name, event in named)


class Messages(Api):
    """Anthropic's."""

    path = "/v1/messages?"

    def tools(self, request: Json) -> list[Tool]:
        return [Tool(tool["name"], tool.get("description", "")) for tool in request.get("tools", [])]

    def result(self, request: Json, call: Call) -> object:
        blocks = [block for message in request["messages"] for block in message["content"] if isinstance(block, dict)]
        return [block["content"] for block in blocks if block.get("tool_use_id") == call.id]

    def events(self, calls: list[Call]) -> list[Json]:
        blocks: list[tuple[Json, Json]] = [
            (
                {"type": "tool_use", "id": call.id, "name": call.tool.name, "input": {}},
                {"type": "input_json_delta", "partial_json": json.dumps(call.arguments)},
            )
            for call in calls
        ] or [({"type": "text", "text": ""}, {"type": "text_delta", "text": "Done."})]
        message = {"id": f"msg_{calls[0].id if calls else 'end'}", "role": "assistant", "content": [], "usage": TOKENS}
        events: list[Json] = [{"type": "message_start", "message": {"type": "message", "model": "script", **message}}]
        for index, (block, delta) in enumerate(blocks):
            events.append({"type": "content_block_start", "index": index, "content_block": block})
            events.append({"type": "content_block_delta", "index": index, "delta": delta})
            events.append({"type": "content_block_stop", "index": index})
        end = {"stop_reason": "tool_use" if calls else "end_turn"}
        return [*events, {"type": "message_delta", "delta": end, "usage": TOKENS}, {"type": "message_stop"}]


class Responses(Api):
    """OpenAI's, in which Codex makes a namespace of each MCP server."""

    path = "/responses"

    def tools(self, request: Json) -> list[Tool]:
        return [
            Tool(tool.get("name", ""), tool.get("description", ""), "" if tool is group else group["name"])
            for group in request.get("tools", [])
            for tool in group.get("tools", [group])
        ]

    def result(self, request: Json, call: Call) -> object:
        return [item["output"] for item in request["input"] if item.get("call_id") == call.id and "output" in item]

    def events(self, calls: list[Call]) -> list[Json]:
        items: list[Json] = [
            {"type": "function_call", "call_id": call.id, "name": call.tool.name}
            | {"namespace": call.tool.namespace or None, "arguments": json.dumps(call.arguments)}
            for call in calls
        ] or [{"type": "message", "role": "assistant", "content": [{"type": "output_text", "text": "Done."}]}]
        done = [{"type": "response.output_item.done", "item": item} for item in items]
        return [*done, {"type": "response.completed", "response": {"id": "response"}}]


class ChatCompletions(Api):
    """OpenAI's older one."""

    path = "/chat/completions"

    def tools(self, request: Json) -> list[Tool]:
        return [Tool(tool["function"]["name"], tool["function"]["description"]) for tool in request.get("tools", [])]

    def result(self, request: Json, call: Call) -> object:
        messages = request["messages"]
        at = next((at for at, message in enumerate(messages) if message.get("tool_call_id") == call.id), None)
        # A tool's message cannot hold an image, so the image follows in a message of the user.
        return at and [messages[at]["content"], *(each["content"] for each in messages[at:] if each["role"] == "user")]

    def events(self, calls: list[Call]) -> list[Json]:
        functions = [
            {"index": at, "id": call.id, "type": "function"}
            | {"function": {"name": call.tool.name, "arguments": json.dumps(call.arguments)}}
            for at, call in enumerate(calls)
        ]
        delta = {"tool_calls": functions} if calls else {"content": "Done."}
        return [{"choices": [{"index": 0, "delta": delta, "finish_reason": "tool_calls" if calls else "stop"}]}]


class GenerateContent(Api):
    """Google's."""

    path = ":streamGenerateContent"

    def tools(self, request: Json) -> list[Tool]:
        declared = [tool for group in request.get("tools", []) for tool in group.get("functionDeclarations", [])]
        return [Tool(tool["name"], tool.get("description", "")) for tool in declared]

    def result(self, request: Json, call: Call) -> object:
        for turn in reversed(request["contents"]):
            for part in turn["parts"]:
                if (found := part.get("functionResponse", {})).get("id", "").endswith(call.id):
                    # Gemini CLI begins an error with the call's arguments, which a check must not take for the result.
                    texts = [text.rpartition(" with response: ")[2] for text in strings(found["response"])]
                    return [*texts, *(each for each in turn["parts"] if "inlineData" in each)]
        return None

    def events(self, calls: list[Call]) -> list[Json]:
        parts: list[Json] = [
            {"functionCall": {"id": call.id, "name": call.tool.name, "args": call.arguments}} for call in calls
        ]
        content = {"role": "model", "parts": parts or [{"text": "Done."}]}
        return [{"candidates": [{"content": content, "finishReason": "STOP"}]}]
