"""Builds an organisation through the admin API, SCIM and the browser's flows, as its staff would."""

import asyncio
import hashlib
import json
import re
import sys
import time
import zlib
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from typing import TypeVar

from gateway import REQUEST_IDS, Caller, Gateway
from mcp_kit import Json
from services import CLIENT_ID, Services, base64url
from tollbook_kit import Failure
from wire import FORM_TYPE, JSON_TYPE, Message, bearer, parameter

T = TypeVar("T")
TEAM_SERVERS = 5
FLOWS_AT_ONCE = 128
# A node rejects more than 64.
SCIM_AT_ONCE = 48
CALLS_AT_ONCE = 24
GRANTS_PER_APPLY = 250
PROGRESS_SECONDS = 10
# A step of a sign-in expires after ten minutes.
CONSENT_SECONDS = 300
RETRY_PAUSES = (1, 4, 10)
LOOPBACK = ["127.0.0.1/32"]
UNRELATED_GROUPS = [f"list-{number:03}" for number in range(19)]
VERIFIER = "v" * 43
CHALLENGE = base64url(hashlib.sha256(VERIFIER.encode()).digest())
CONSENT_STATE = re.compile(rb'"state" value="(.*?)"')
LIVE_COOKIE = re.compile(r"set-cookie: ([^=]+=[^;]+);")


def progress(text: str) -> None:
    print(time.strftime("%H:%M:%S"), text, file=sys.stderr)


async def for_each(
    title: str, items: Sequence[T], work: Callable[[T], Awaitable[object]], at_once: int = FLOWS_AT_ONCE
) -> None:
    """Works on several items at a time, and stops all work at the first failure."""
    queue = enumerate(items)
    began = reported = time.monotonic()

    async def worker() -> None:
        nonlocal reported
        for index, item in queue:
            if (now := time.monotonic()) > reported + PROGRESS_SECONDS:
                reported = now
                progress(f"{title}: {index:,} of {len(items):,}, {index / (now - began):,.0f} a second")
            await work(item)

    workers = [asyncio.create_task(worker()) for _ in range(at_once)]
    try:
        await asyncio.gather(*workers)
    finally:
        for task in workers:
            task.cancel()


async def retried(work: Callable[[], Awaitable[T]]) -> T:
    """Only for building, which overloads the node on purpose. No measured request is repeated."""
    for pause in RETRY_PAUSES:
        try:
            return await work()
        except Failure as failure:
            progress(f"retrying in {pause} s: {failure}")
            await asyncio.sleep(pause)
    return await work()


async def call_cpu_seconds(gateway: Gateway, callers: Sequence[Caller]) -> float:
    """The node's CPU time for a call, in the cheapest of five rounds. The first round fills the caches."""
    rounds = []
    for _ in range(5):
        before = gateway.cpu_seconds()
        await for_each("calls", callers, gateway.call, CALLS_AT_ONCE)
        rounds.append(gateway.cpu_seconds() - before)
    return min(rounds) / len(callers)


def quota(counter: str, variant: int = 0) -> Json:
    return {"limits": [{"counter": counter, "scope": "owner", "window": "day", "max": 5_000_000 + variant}]}


def policy(variant: int) -> Json:
    mark = {"name": "invoice", "values": ["args.invoices[*]"]}
    common = quota("daily", variant) | {"labels": ["customer"]}
    transfer = common | {"mark": [mark], "deny_if": [{"marked": mark | {"by": "user"}}]}
    marks = {"invoice": {"kinds": ["text"], "expires": "90d"}}
    return {"version": "1", "default": "allow", "marks": marks, "tools": {"look_up": common, "transfer": transfer}}


def email(user: int) -> str:
    """Users do not arrive in alphabetical order, which would favour ordered tables."""
    return f"{zlib.crc32(str(user).encode()):08x}.{user}@corp.example"


@dataclass
class Shape:
    """Users are dealt out to the teams in turn. They use their team's servers, and then those of the next team.

    With `has_accounts`, the last server of each team needs the user's own OAuth account.
    """

    teams: int
    servers_per_user: int = 4
    clients: int = 1
    has_accounts: bool = False

    def servers_of(self, user: int) -> list[int]:
        return [(user * TEAM_SERVERS + step) % (self.teams * TEAM_SERVERS) for step in range(self.servers_per_user)]

    def needs_account(self, server: int) -> bool:
        return self.has_accounts and server % TEAM_SERVERS == TEAM_SERVERS - 1

    def claims_of(self, user: int) -> Json:
        return {
            "sub": f"id-{user}",
            "email": email(user),
            "groups": [*UNRELATED_GROUPS, f"team-{user % self.teams:03}"],
        }


class Organisation:
    def __init__(self, gateway: Gateway, shape: Shape) -> None:
        self.gateway = gateway
        self.shape = shape
        self.services = Services(shape.claims_of)
        self.callers: dict[int, Caller] = {}
        self.client_ids: list[str] = []
        self.scim_slots = asyncio.Semaphore(SCIM_AT_ONCE)
        self.consents: dict[str, tuple[float, Message]] = {}

    async def set_up(self, stack: ExitStack) -> None:
        """Creates everything but the users."""
        servers = range(self.shape.teams * TEAM_SERVERS)
        progress(f"creating {self.shape.teams} teams and {len(servers):,} servers")
        await self.services.start(stack)
        guardrail = {"version": "1", "default": "allow", "tools": {"*": quota("overall")}}
        policies = {f"policy-{server}": {"document": policy(server)} for server in servers}
        configuration = {
            "teams": {f"team-{team}": {} for team in range(self.shape.teams)},
            "servers": {f"server-{server}": {"url": self.url_of(server)} for server in servers},
            "policies": policies | {"overall": {"document": guardrail}},
            "guardrails": {"overall": {"all": True}},
            "scim": {"enabled": True},
        }
        await self.gateway.apply(configuration)
        await for_each("teams", range(self.shape.teams), self.move_to_team, at_once=1)
        await self.set_up_sso()
        await for_each("servers", servers, self.connect_server, at_once=4)

    def url_of(self, server: int) -> str:
        return f"{self.services.url}/{'protected' if self.shape.needs_account(server) else 'open'}/{server}"

    async def move_to_team(self, team: int) -> None:
        numbers = range(team * TEAM_SERVERS, (team + 1) * TEAM_SERVERS)
        servers = [f"server-{number}" for number in numbers]
        policies = [f"policy-{number}" for number in numbers]
        move = {"to": f"team-{team}", "servers": servers, "policies": policies, "sure": True}
        await self.gateway.api("POST team-moves", move)

    async def connect_server(self, server: int) -> None:
        if self.shape.needs_account(server):
            options = {"each_owner": True, "client_id": CLIENT_ID, "networks": LOOPBACK}
            await self.gateway.api(f"POST servers/server-{server}/oauth", options)
        else:
            await self.gateway.api(f"POST servers/server-{server}/test", {})

    async def set_up_sso(self) -> None:
        groups = [[f"desk-{server:03}"] for server in range(self.shape.teams * TEAM_SERVERS)]
        for team in range(self.shape.teams):
            for server in self.shape.servers_of(team):
                groups[server].append(f"team-{team:03}")
        # A server that no team uses still has a rule, for a group without members.
        rules = [
            {"server": f"server-{server}", "policy": f"policy-{server}", "groups": names[1:] or names}
            for server, names in enumerate(groups)
        ]
        provider: Json = {"issuer": f"{self.services.url}/provider", "client_id": CLIENT_ID, "networks": LOOPBACK}
        provider.update(owner="email", groups="groups")
        await self.gateway.api("PUT sign-in", {"version": "1", "provider": provider, "grants": rules, "access": "24h"})
        self.scim_headers = bearer((await self.gateway.api("POST scim/token", {}))["token"])
        for number in range(self.shape.clients):
            client = {"client_name": f"Client {number}", "redirect_uris": [f"{self.services.url}/client"]}
            message = await self.gateway.sso.request("POST /register", JSON_TYPE, json.dumps(client))
            self.client_ids.append(message.require_success("registration").json()["client_id"])

    def add_caller(self, user: int, token: str, is_sso: bool) -> None:
        self.callers[user] = Caller(token, is_sso, f"server-{self.shape.servers_of(user)[0]}")

    async def add_token_users(self, users: Sequence[int]) -> None:
        async def add_batch(start: int) -> None:
            grants = {}
            for user in users[start : start + GRANTS_PER_APPLY]:
                servers = {f"server-{number}": {"policy": f"policy-{number}"} for number in self.shape.servers_of(user)}
                grants[f"agent-{user}"] = {"owner": email(user), "servers": servers}
            for grant in (await self.gateway.apply({"grants": grants}))["grants"]:
                self.add_caller(int(grant["name"].removeprefix("agent-")), grant["token"], is_sso=False)

        await for_each("batches of grants", range(0, len(users), GRANTS_PER_APPLY), add_batch, at_once=1)

    async def add_sso_user(self, user: int) -> None:
        await retried(partial(self.provision, user))
        tokens = [await retried(partial(self.sign_in, user, client)) for client in self.client_ids]
        for server in filter(self.shape.needs_account, self.shape.servers_of(user)):
            await retried(partial(self.connect_account, user, server))
        # Calls use the oldest sign-in, so they fail if a later one has displaced it.
        self.add_caller(user, tokens[0], is_sso=True)

    async def provision(self, user: int) -> None:
        record = {
            "schemas": ["urn:ietf:params:scim:schemas:core:2.0:User"],
            "externalId": f"id-{user}",
            "userName": email(user),
            "displayName": f"Employee {user}",
            "active": True,
        }
        async with self.scim_slots:
            message = await self.gateway.sso.request("POST /scim/v2/Users", self.scim_headers, json.dumps(record))
        # A conflict means that an attempt which timed out was applied after all.
        if message.status != 409:
            message.require_success("provisioning")

    async def authenticate(self, user: int, route: str) -> Message:
        """Users share a consent, which names no user and stores nothing. That saves nearly half the requests."""
        if route not in self.consents or time.monotonic() > self.consents[route][0]:
            self.consents[route] = (time.monotonic() + CONSENT_SECONDS, await self.consent(route))
        return await self.return_from_issuer(user, self.consents[route][1], "/signed-in")

    async def consent(self, route: str) -> Message:
        page = await self.gateway.sso.request(route)
        if not (state := CONSENT_STATE.search(page.body)):
            raise page.failure("the consent page")
        form = f"decision=continue&state={state[1].decode()}"
        redirect = await self.gateway.sso.request("POST /authorize", cookies(page) + FORM_TYPE, form)
        if not parameter(redirect.header("location"), "nonce"):
            raise redirect.failure("consenting")
        return redirect

    async def return_from_issuer(self, user: int, redirect: Message, callback: str) -> Message:
        location = redirect.header("location")
        if not (state := parameter(location, "state")):
            raise redirect.failure(f"the step before {callback}")
        route = f"GET {callback}?state={state}&code={user}.{parameter(location, 'nonce')}"
        return await self.gateway.sso.request(route, cookies(redirect))

    async def sign_in(self, user: int, client_id: str) -> str:
        client = f"client_id={client_id}&redirect_uri={self.services.url}/client"
        query = f"{client}&response_type=code&scope=mcp:*&code_challenge={CHALLENGE}&code_challenge_method=S256"
        redirect = await self.authenticate(user, f"GET /authorize?{query}")
        if not (code := parameter(redirect.header("location"), "code")):
            raise redirect.failure("signing in")
        form = f"{client}&grant_type=authorization_code&code={code}&code_verifier={VERIFIER}"
        message = await self.gateway.sso.request("POST /token", FORM_TYPE, form)
        return str(message.require_success("redeeming a code").json()["access_token"])

    async def connect_account(self, user: int, server: int) -> None:
        redirect = await self.authenticate(user, f"GET /connect/server-{server}")
        (await self.return_from_issuer(user, redirect, "/connected")).require_success("connecting an account")

    async def first_call(self, user: int, marks: int) -> None:
        """Gives the user the rows of an active one: counters, a label, a day key and marks."""
        caller = replace(self.callers[user], tool="transfer")
        await retried(lambda: self.gateway.call(caller, {"invoices": [next(REQUEST_IDS) for _ in range(marks)]}))


def cookies(message: Message) -> str:
    return f"cookie: {'; '.join(LIVE_COOKIE.findall(message.head))}\r\n"
