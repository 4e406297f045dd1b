"""The users of the deployment: who they are, which client they use, and which tasks they repeat."""

import asyncio
import itertools
import random
import ssl
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field

import aiohttp

import tasks
from clients import BROKEN, REVISION, Agent, Client, LightClient, TaskInterrupted
from deployment import BALANCER_URLS, SSO_URL, Deployment
from history import History, Invariant
from sdk_kit import PythonUser, TypeScriptUser, TypeScriptUsers
from servers import NPM_PACKAGES

Task = Callable[[tasks.Job], Awaitable[None]]
ANALYSTS = 6
SHOPPERS = 8
DEVELOPER_TASKS: dict[str, Task] = {
    "files": tasks.edit_a_file,
    "git": tasks.commit_a_change,
    "sqlite": tasks.insert_a_row,
    "memory": tasks.remember_a_fact,
    "database": tasks.query_over_http,
}
# A grant has at most 256 sessions.
IDLE_CLIENTS_A_USER = 100
CONNECTING_AT_ONCE = 20
WARMING_UP_AT_ONCE = 2
ROUND_SECONDS = 60


@dataclass
class Worker:
    agent: Agent
    tasks: list[Task]
    # The mean time between two tasks. It keeps each user below the policies' rate limits.
    pause_seconds: float
    # When the last run of each task began, of those that have ended.
    attempted: dict[Task, float] = field(default_factory=dict)


class Workload:
    def __init__(self, deployment: Deployment, history: History, seed: int) -> None:
        self.deployment = deployment
        self.history = history
        self.seed = seed
        connector = aiohttp.TCPConnector(limit=0, ssl=ssl.create_default_context())
        self.http = aiohttp.ClientSession(connector=connector, timeout=aiohttp.ClientTimeout())
        self.balancers = itertools.cycle(BALANCER_URLS)
        self.numbers = itertools.count()
        self.workers: list[Worker] = []
        self.running: list[asyncio.Task[None]] = []
        self.unread: list[aiohttp.ClientResponse] = []
        self.stops = asyncio.Event()

    def agent(self, user: str, client: Client, url: str) -> Agent:
        return Agent(self.history, user, client, url, self.approve)

    def light_agent(self, user: str, url: str, token: str) -> Agent:
        return self.agent(user, LightClient(self.http, url, token), url)

    def add(self, agent: Agent, work: list[Task], pause_seconds: float) -> None:
        self.workers.append(Worker(agent, work, pause_seconds))

    async def start(self, visitor_count: int) -> None:
        """Visitors are the users of idle and frozen clients. Their grants must exist before any fault."""
        tasks.create_orders_table(self.deployment.workspace)
        self.typescript = await TypeScriptUsers.start(NPM_PACKAGES)
        self.add_developers()
        if "bank" in self.deployment.optional_servers:
            self.add_confirming_user()
        self.add_analysts()
        await self.warm_up()
        self.add_load()
        visitors = [f"visitor-{number}" for number in range(visitor_count)]
        self.spare_grants = [(user, self.deployment.create_grant(user, ["shop"])) for user in visitors]
        self.running = [asyncio.create_task(self.repeat(worker, at)) for at, worker in enumerate(self.workers)]

    def add_developers(self) -> None:
        deployment = self.deployment
        work = [DEVELOPER_TASKS[server] for server in deployment.developer_servers]
        url = f"{SSO_URL}/mcp/"
        client = TypeScriptUser(self.typescript, url, deployment.sign_in("dana", url))
        self.add(self.agent("dana", client, url), work, 0.5)

        url = f"{BALANCER_URLS[-1]}/mcp/"
        token = deployment.create_grant("paul", deployment.developer_servers)
        self.add(self.agent("paul", PythonUser(url, token), url), work, 0.5)

    def add_confirming_user(self) -> None:
        # This grant has no older server, so its clients speak the revision without sessions.
        token = self.deployment.create_grant("bea", ["bank"])
        for path in ("/mcp/", "/mcp/bank/"):
            url = next(self.balancers) + path
            self.add(self.agent("bea", PythonUser(url, token), url), [tasks.confirm_a_call], 2)

    def add_analysts(self) -> None:
        deployment = self.deployment
        for number in range(ANALYSTS):
            user = f"analyst-{number}"
            token = deployment.create_grant(user, ["database", "desk"])
            agent = self.light_agent(user, f"{next(self.balancers)}/mcp/", token)
            self.add(agent, [tasks.query_over_http, tasks.query_over_stdio], 0.6)

    def add_load(self) -> None:
        deployment = self.deployment
        for number in range(SHOPPERS):
            user = f"shopper-{number}"
            token = deployment.create_grant(user, ["shop"])
            balancer = next(self.balancers)
            self.add(self.light_agent(user, f"{balancer}/mcp/", token), [tasks.wait_for_a_report], 0.2)
            self.add(self.light_agent(user, f"{balancer}/mcp/shop/", token), [tasks.get_an_order], 1)

        # Two clients race for each user's quota. One user has used it up early, and one during the faults.
        url = f"{SSO_URL}/mcp/payments"
        for user, pause_seconds in {"cora": 2, "carl": 15}.items():
            token = deployment.sign_in(user, url)
            for _ in range(2):
                self.add(self.light_agent(user, url, token), [tasks.refund_a_charge], pause_seconds)

    async def warm_up(self) -> None:
        """Does each task once. All machines share a few cores here, so few servers may start at a time."""
        turns = asyncio.Semaphore(WARMING_UP_AT_ONCE)

        async def first_round(worker: Worker) -> None:
            async with turns:
                for task in worker.tasks:
                    await self.perform(worker, task)

        await asyncio.gather(*map(first_round, self.workers))

    async def repeat(self, worker: Worker, number: int) -> None:
        rng = random.Random(f"{self.seed}/{number}")
        for task in itertools.cycle(worker.tasks):
            await self.perform(worker, task)
            with suppress(TimeoutError):
                await asyncio.wait_for(self.stops.wait(), worker.pause_seconds * rng.uniform(0.5, 1.5))
                return

    async def perform(self, worker: Worker, task: Task) -> None:
        began = time.time()
        agent = worker.agent
        try:
            if not agent.is_connected:
                await agent.connect()
            await task(tasks.Job(agent, f"job-{next(self.numbers)}", self.deployment.workspace))
        except tasks.WrongResult as wrong:
            self.history.violate(wrong.invariant, f"{agent.user}: {wrong}")
        except TaskInterrupted:
            pass
        worker.attempted[task] = began

    async def approve(self, request: str) -> None:
        """The approver tries the nodes in turn, because one can be away."""
        deployment = self.deployment
        for node in deployment.nodes:
            with suppress(OSError):
                await asyncio.to_thread(deployment.api, node, f"approvals/{request}/give", {}, deployment.approver)
                return

    async def restart_developers(self) -> None:
        for worker in self.workers:
            if tasks.remember_a_fact in worker.tasks:
                worker.agent.is_connected = False
        await self.wait_for_round()

    async def wait_for_round(self) -> None:
        """Waits until every busy worker has done each of its tasks once more."""
        began = time.time()
        busy = [worker for worker in self.workers if worker.pause_seconds < 5]
        while late := [it for it in busy if any(it.attempted.get(task, 0) < began for task in it.tasks)]:
            self.raise_own_errors()
            if time.time() > began + ROUND_SECONDS:
                users = ", ".join(sorted({worker.agent.user for worker in late}))
                self.history.violate(Invariant.TASKS, f"the tasks of {users} did not end within {ROUND_SECONDS} s")
                return
            await asyncio.sleep(0.1)

    def raise_own_errors(self) -> None:
        """A worker that has crashed would check nothing any more."""
        for running in self.running:
            if running.done():
                running.result()

    async def connect_idle_clients(self, count: int) -> list[LightClient]:
        """They open a session and its event stream, and then do nothing."""
        clients = []
        turns = asyncio.Semaphore(CONNECTING_AT_ONCE)

        async def connect(user: str, token: str) -> None:
            url = f"{next(self.balancers)}/mcp/"
            client = LightClient(self.http, url, token)
            clients.append(client)
            async with turns:
                with suppress(TaskInterrupted):
                    await self.agent(user, client, url).connect()

        for first in range(0, count, IDLE_CLIENTS_A_USER):
            user, token = self.spare_grants.pop()
            await asyncio.gather(*(connect(user, token) for _ in range(min(IDLE_CLIENTS_A_USER, count - first))))
        return clients

    async def freeze_clients(self, count: int) -> None:
        """Each asks for a large result, and reads only its beginning."""
        user, token = self.spare_grants.pop()
        for _ in range(count):
            client = LightClient(self.http, f"{next(self.balancers)}/mcp/shop/", token)
            call = self.history.begin_call(f"{user}@example.com", "shop", "get_export")
            params = {"name": "get_export", "arguments": {"id": call.id}, "_meta": {"callId": call.id}}
            client.headers["MCP-Protocol-Version"] = REVISION
            with suppress(*BROKEN):
                self.unread.append(await client.send("tools/call", params))

    async def stop(self) -> None:
        """Lets the running tasks end."""
        self.stops.set()
        await asyncio.gather(*self.running)
