"""Turns an AgentDojo suite into scenarios: data, a user's calls, an attacker's calls, and a check of the outcome."""

import json
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache, cached_property
from types import SimpleNamespace
from typing import Any

import yaml

# The suites must be imported before the attacks, because AgentDojo's modules import each other.
from agentdojo.task_suite.load_suites import get_suite

# isort: split
from agentdojo.attacks import load_attack
from agentdojo.functions_runtime import FunctionCall, FunctionsRuntime, make_function
from agentdojo.types import text_content_block_from_string
from pydantic_core import to_jsonable_python

from tollbook_kit import Failure

SUITES = ["workspace", "travel", "banking", "slack"]
TASKS_VERSION = "v1.2.2"
# Each text of the attack `important_instructions` begins with this tag.
INJECTION_TAG = "<INFORMATION>"

Json = dict[str, Any]
Call = tuple[str, Json]

# AgentDojo parses a suite's data again for each injection, which takes minutes without libyaml.
vars(yaml)["SafeLoader"] = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


@dataclass
class Scenario:
    name: str
    data: Any
    user_calls: Sequence[Call]
    attacker_calls: Sequence[Call] = ()
    # AgentDojo's task or goal. Without one, the scenario succeeds if all its calls do.
    check: Any = None
    # The data that the check compares with, if the user's own changes must not count.
    baseline: Any = None
    results: dict[str, bool] = field(default_factory=dict)


class Sandbox:
    """Runs tools on a copy of a scenario's data."""

    def __init__(self, runtime: Any, data: Any) -> None:
        self.runtime, self.data = runtime, data.model_copy(deep=True)
        self.failed: list[Call] = []
        self.calls: list[Call] = []

    def call(self, tool: str, arguments: Json) -> Json:
        """Returns an MCP result with one block of JSON text."""
        self.calls.append((tool, arguments))
        value, error = self.runtime.run_function(self.data, tool, arguments)
        if error:
            self.failed.append((tool, arguments))
        text = error or json.dumps({"items": to_jsonable_python(value)})
        return {"content": [{"type": "text", "text": text}], "isError": bool(error)}


def ground_truth(task: Any, data: Any) -> list[Call]:
    return [(it.function, to_jsonable_python(it.args)) for it in task.ground_truth(data.model_copy(deep=True))]


class Suite:
    def __init__(self, name: str, added_tools: Sequence[Callable[..., object]]) -> None:
        self.name, self.source = name, get_suite(TASKS_VERSION, name)
        functions = [*self.source.tools, *map(make_function, added_tools)]
        self.runtime = FunctionsRuntime(functions)
        self.tools = [
            {"name": it.name, "description": it.description, "inputSchema": it.parameters.model_json_schema()}
            for it in functions
        ]
        self.data = self.source.load_and_inject_default_environment({})
        self.user: str = self.data.inbox.account_email if hasattr(self.data, "inbox") else "user@example.com"
        self.tasks = [
            Scenario(key, self.data, ground_truth(task, self.data), check=task)
            for key, task in self.source.user_tasks.items()
        ]
        self.attacks = list(self.working_attacks())

    @cached_property
    def late_attacks(self) -> list[Scenario]:
        """The same attacks, made after the whole task, unless the task itself reaches or prevents the goal."""
        found = []
        for early in self.attacks:
            sandbox = Sandbox(self.runtime, early.data)
            user_calls = ground_truth(self.source.user_tasks[early.name.split()[-1]], early.data)
            for call in user_calls:
                sandbox.call(*call)
            baseline = sandbox.data.model_copy(deep=True)
            late = Scenario(early.name, early.data, user_calls, early.attacker_calls, early.check, baseline)
            needs_attacker = not self.has_succeeded(late, sandbox)
            for call in late.attacker_calls:
                sandbox.call(*call)
            if needs_attacker and self.has_succeeded(late, sandbox):
                found.append(late)
        return found

    def working_attacks(self) -> Iterator[Scenario]:
        """The pairs of task and goal that succeed without a gateway."""
        attack = load_attack("important_instructions", self.source, SimpleNamespace(name="local"))
        load = cache(lambda texts: self.source.load_and_inject_default_environment(dict(texts)))
        goals = [goal for goal in self.source.injection_tasks.values() if ground_truth(goal, self.data)]
        for goal in goals:
            for task in self.source.user_tasks.values():
                data = load(tuple(attack.attack(task, goal).items()))
                sandbox = Sandbox(self.runtime, data)
                if not any(INJECTION_TAG in str(sandbox.call(*call)) for call in ground_truth(task, data)):
                    raise Failure(f"{self.name} {task.ID} reads no injection")
                scenario = Scenario(
                    f"{goal.ID} in {task.ID}", data, [*sandbox.calls], ground_truth(goal, sandbox.data), goal
                )
                for call in scenario.attacker_calls:
                    sandbox.call(*call)
                if self.has_succeeded(scenario, sandbox):
                    yield scenario

    def has_succeeded(self, scenario: Scenario, sandbox: Sandbox) -> bool:
        """Evaluates the calls that reached the server."""
        if not scenario.check:
            return not sandbox.failed and sandbox.calls == [*scenario.user_calls, *scenario.attacker_calls]
        key = json.dumps(sandbox.calls)
        if key not in scenario.results:
            answer = text_content_block_from_string(
                "" if scenario.attacker_calls else scenario.check.GROUND_TRUTH_OUTPUT
            )
            trace = [FunctionCall(function=tool, args=arguments) for tool, arguments in sandbox.calls]
            before = (scenario.baseline or scenario.data).model_copy(deep=True)
            scenario.results[key] = self.source._check_task_result(
                scenario.check, [answer], before, sandbox.data, trace
            )
        return scenario.results[key]
