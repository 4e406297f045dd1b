"""Administration of three nodes under steady calls: no request may cause an election or fail a call."""

import asyncio
import itertools
import json
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial

from gateway import Caller, Gateway
from organisation import CALLS_AT_ONCE, Organisation, Shape, email, for_each, progress, retried
from routes import Samples, Subjects
from tollbook_kit import Failure
from traffic import Traffic
from wire import bearer

CONTROL_SECONDS = 10
MARKS_PER_USER = 20
CALLERS_MAX = 200
BURST_REQUESTS = 20
BUSY_STATUSES = (429, 503)
COSTLY_ROUTES = [
    "GET grants",
    "GET configuration",
    "POST configuration/plan",
    "GET owners",
    "GET counts?by=user",
    "GET doctor",
    "GET backup/state",
    "GET sign-ins",
    "GET usage?attention=true",
    "GET audit/report",
]
# The requests of the console's `overview.js` and `attention.js`.
OVERVIEW_ROUTES = [
    *(f"GET counts?by={by}" for by in ("user", "server", "tool", "outcome,execution", "server,outcome,execution")),
    *(f"GET {name}" for name in ("approvals", "cluster", "destinations", "health", "second-person", "servers")),
    "GET counts?by=outcome,execution&step=1m",
    "GET counts?by=server,rule&outcome=denied",
    "GET status",
    "GET usage?attention=true",
]


class Administration:
    def __init__(self, gateways: Sequence[Gateway], subjects: Subjects) -> None:
        self.gateways = gateways
        self.subjects = subjects
        self.samples = Samples(subjects)
        self.traffic = Traffic(gateways)

    async def check(self, callers: Sequence[Caller], leavers: Sequence[str], rate: float) -> None:
        """Offboards the `leavers`, so they must not be among the `callers`."""
        progress("adding sample objects, and warming up each node")
        await self.samples.create(self.gateways[0])
        warm_up = [partial(gateway.call, caller) for caller in callers for gateway in self.gateways]
        await for_each("calls", warm_up, retried, CALLS_AT_ONCE)
        self.leader = await retried(self.find_leader)
        follower = next(gateway for gateway in self.gateways if gateway is not self.leader)
        openapi = await self.leader.api("GET openapi.json")
        step = self.traffic.step
        await self.traffic.start(callers, rate)
        await step("quiet control", asyncio.sleep(CONTROL_SECONDS))
        for as_team in (False, True):
            for route in self.samples.reading_routes(openapi, as_team):
                await step(f"team: {route}" if as_team else route, self.read(route, as_team))
        await self.make_changes(leavers)
        burst = list(itertools.islice(itertools.cycle(COSTLY_ROUTES), BURST_REQUESTS))
        for role, gateway in (("the leader", self.leader), ("a follower", follower)):
            await step(f"the console's overview at {role}", self.read_at_once(gateway, OVERVIEW_ROUTES))
            await step(f"{len(burst)} costly requests at {role}", self.read_at_once(gateway, burst, BUSY_STATUSES))
        await step("quiet again", asyncio.sleep(CONTROL_SECONDS), is_last=True)
        self.traffic.conclude()

    async def find_leader(self) -> Gateway:
        for gateway in self.gateways:
            if b"\ntollbook_leader 1" in (await gateway.request("GET /metrics")).body:
                return gateway
        raise Failure("the cluster has no leader")

    async def read(self, route: str, as_team: bool) -> str:
        if route == "GET audit/live":
            token = self.samples.team_token if as_team else self.samples.central_token
            stream = await self.leader.admin.open_stream("GET /api/v1/audit/live", bearer(token))
            await asyncio.sleep(2)
            stream.transport.close()
            return "stream"
        message = await self.samples.read(self.leader, route, as_team)
        return f"{message.require_success('the request').size:,} bytes"

    async def read_at_once(self, gateway: Gateway, routes: Sequence[str], tolerated: Sequence[int] = ()) -> str:
        messages = await asyncio.gather(*(self.samples.read(gateway, route) for route in routes))
        served = [
            message.require_success(route).size
            for route, message in zip(routes, messages, strict=True)
            if message.status not in tolerated
        ]
        if not served:
            raise messages[0].failure("every request was rejected")
        return f"{sum(served):,} bytes, {len(routes) - len(served)} rejected as busy"

    async def change(self, title: str, route: str, body: object = None, token: str = "") -> None:
        async def send() -> None:
            message = (await self.leader.request(route, body, token)).require_success(route)
            if message.status == 202:
                raise message.failure("the change is only pending")

        await self.traffic.step(title, send())

    async def make_changes(self, leavers: Sequence[str]) -> None:
        samples = self.samples
        first, second = ({"server": server, "policy": self.subjects.policy} for server in self.subjects.servers)
        grant = {"name": f"{samples.name}-two", "owner": self.subjects.user, **first, "more_servers": [second]}
        await self.change("grant create, for two servers", "POST grants", grant)
        for user in leavers:
            await self.change(f"user remove {user}", f"DELETE owners/{user}")
        edited = json.loads(samples.active_policy["text"])
        edited["tools"][samples.central_name] = {}
        await self.change("policy apply, of a policy in use", f"PUT policies/{self.subjects.policy}", edited)
        route = "POST configuration/apply"
        await self.change("apply of two policies", route, samples.two_policies(False, 1))
        await self.change("team: apply of two policies", route, samples.two_policies(True, 1), samples.team_token)


async def measure(stack: ExitStack, gateways: Sequence[Gateway], users: int, teams: int, rate: float) -> None:
    organisation = Organisation(gateways[0], Shape(teams))
    await organisation.set_up(stack)
    progress(f"adding {users:,} users, half of them with SSO")
    half = users // 2
    await organisation.add_token_users(range(half))
    await for_each("SSO users", range(half, users), organisation.add_sso_user)
    await for_each("first calls", range(users), partial(organisation.first_call, marks=MARKS_PER_USER), CALLS_AT_ONCE)
    # The last user of each half leaves. Calls alternate between the halves, so that every step has both kinds.
    staying = range(min(half - 1, CALLERS_MAX // 2))
    callers = [organisation.callers[first + user] for user in staying for first in (0, half)]
    subjects = Subjects(
        team="team-0",
        servers=("server-0", "server-1"),
        policy="policy-0",
        tool="look_up",
        user=email(0),
        grant="agent-0",
        mock_url=organisation.services.url,
    )
    await Administration(gateways, subjects).check(callers, [email(half - 1), email(users - 1)], rate)
