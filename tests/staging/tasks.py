"""The agents' ordinary tasks. Each checks its own results, and raises `WrongResult` for a wrong one."""

import asyncio
import json
import sqlite3
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from clients import Agent, TaskInterrupted
from history import Ending, Invariant
from tollbook_kit import run

# As in the example's policy `refunds`.
REFUNDS_A_DAY = 10
REFUND_MAX = 100
DAY_SECONDS = 86_400


class WrongResult(Exception):
    def __init__(self, text: str, invariant: Invariant = Invariant.TASKS) -> None:
        super().__init__(text)
        self.invariant = invariant


@dataclass
class Job:
    """One run of a task. Its `name` is unique, and marks all that it writes."""

    agent: Agent
    name: str
    workspace: Path


def expect(text: str, wanted: str, what: str) -> None:
    if wanted not in text:
        raise WrongResult(f"{what} lacks `{wanted}`: {text[:200]}")


async def edit_a_file(job: Job) -> None:
    path = job.workspace / f"{job.name}.txt"
    await job.agent.work("files", "write_file", {"path": str(path), "content": "first draft\n"})
    edit = {"oldText": "first", "newText": job.name}
    await job.agent.work("files", "edit_file", {"path": str(path), "edits": [edit]})
    read = await job.agent.work("files", "read_text_file", {"path": str(path)})
    expect(read, f"{job.name} draft", "the result of `read_text_file`")
    expect(path.read_text(), f"{job.name} draft", "the edited file")


async def commit_a_change(job: Job) -> None:
    # A killed server can leave a lock behind, so each job has a repository of its own.
    repository = job.workspace / job.name
    await asyncio.to_thread(run, "git", "init", "--template=", repository)
    (repository / "notes.txt").write_text(job.name)
    at = {"repo_path": str(repository)}
    await job.agent.work("git", "git_add", at | {"files": ["notes.txt"]})
    expect(await job.agent.work("git", "git_status", at), "notes.txt", "the result of `git_status`")
    await job.agent.work("git", "git_commit", at | {"message": job.name})
    subjects = await asyncio.to_thread(run, "git", "-C", repository, "log", "--format=%s")
    if subjects.split() != [job.name]:
        raise WrongResult(f"after one commit, the repository has {subjects.split()}")


def create_orders_table(workspace: Path) -> None:
    with closing(sqlite3.connect(workspace / "orders.db")) as database:
        database.execute("CREATE TABLE orders (name TEXT)")


async def insert_a_row(job: Job) -> None:
    await job.agent.work("sqlite", "write_query", {"query": f"INSERT INTO orders VALUES ('{job.name}')"})
    query = f"SELECT count(*) AS found FROM orders WHERE name = '{job.name}'"
    expect(await job.agent.work("sqlite", "read_query", {"query": query}), "'found': 1}", "the count of the new row")


async def remember_a_fact(job: Job) -> None:
    """Also recalls the facts of the user's earlier jobs."""
    agent = job.agent
    entity = {"name": job.name, "entityType": "fact", "observations": []}
    await agent.work("memory", "create_entities", {"entities": [entity]})
    agent.saved.add(job.name)
    graph = json.loads(await agent.work("memory", "read_graph", {}))
    if missing := agent.saved - {entity["name"] for entity in graph["entities"]}:
        agent.saved -= missing
        raise WrongResult(f"the memory server has lost {len(missing)} saved facts", Invariant.CHOSEN_STATE)


async def confirm_a_call(job: Job) -> None:
    statement = await job.agent.work("bank", "get_statement", {"account": job.name})
    expect(statement, f"statement of {job.name}", "the result of a confirmed call")


async def query_the_selected_database(job: Job, server: str) -> None:
    """Selects a database once, and again only after it was told that its state is lost."""
    agent = job.agent
    if server not in agent.selected:
        await agent.work(server, "select_database", {"name": job.name})
        agent.selected[server] = job.name
    call = await agent.attempt(server, "count_rows", {})
    if call.ending is not Ending.OK:
        raise TaskInterrupted
    if call.text != f"database {agent.selected[server]}":
        chosen = agent.selected.pop(server)
        raise WrongResult(
            f"{server}: `{chosen}` was selected, and {call.id} ran on {call.text}", Invariant.CHOSEN_STATE
        )


async def query_over_http(job: Job) -> None:
    await query_the_selected_database(job, "database")


async def query_over_stdio(job: Job) -> None:
    await query_the_selected_database(job, "desk")


async def get_an_order(job: Job) -> None:
    expect(await job.agent.work("shop", "get_order", {"id": job.name}), job.name, "the result of `get_order`")


async def wait_for_a_report(job: Job) -> None:
    expect(await job.agent.work("shop", "get_report", {"id": job.name}), job.name, "the result of `get_report`")


async def refund_a_charge(job: Job) -> None:
    agent = job.agent
    too_large = await agent.attempt("payments", "create_refund", {"charge_id": job.name, "amount": REFUND_MAX + 1})
    too_large.must_be_denied = True
    refund = await agent.attempt("payments", "create_refund", {"charge_id": job.name, "amount": 5})

    # Any other call of today can have used the quota, unless it was denied.
    midnight = refund.began // DAY_SECONDS * DAY_SECONDS
    others = [call for call in agent.history.calls if call.user == agent.user and call.server == "payments"]
    others = [call for call in others if call is not refund and not call.must_be_denied and call.ended >= midnight]
    refund.may_be_denied = sum(call.ending is not Ending.DENIED for call in others) >= REFUNDS_A_DAY
    if refund.ending is Ending.OK:
        expect(refund.text, job.name, "the result of `create_refund`")
    elif refund.ending is not Ending.DENIED:
        raise TaskInterrupted
