"""One seed's cluster: what an operator does with it, and the checks of its health."""

import itertools
import json
import random
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from archive import Archive
from bank import POLICY, RAN, Bank, User, ask_balance
from checks import WAIT_SECONDS, Invariant, Journal, Violation, one_line, poll
from members import Done, Member, attempt, describe
from tollbook_kit import Argument, Failure, secret_file

VOTERS = 3
# Many election timeouts.
CALLS_RESUME_SECONDS = 20
NODE_UNKNOWN = "TB-CLUSTER-NODE-UNKNOWN"
# The role of each voter that `status` shows, by its name.
Voters = dict[str, str]


class Cluster:
    def __init__(self, stack: ExitStack, journal: Journal, binary: Path, draw: random.Random) -> None:
        self.stack = stack
        self.journal = journal
        self.binary = binary
        self.draw = draw
        self.work = journal.file.parent
        self.bank = Bank(stack)
        self.node_numbers = itertools.count(1)
        self.user_numbers = itertools.count(1)
        self.recovery_key = self.work / "recovery.key"
        self.archives: list[Archive] = []
        self.add_archive()
        self.nodes: list[Member] = []
        # How many commands the faults of the present step have made fail.
        self.failed_commands = 0
        first = self.new_member()
        first.run("init", *first.listeners)
        self.start_new(first)
        secret_file(self.recovery_key, first.run("seal", "recovery-key"))
        first.run("server", "add", "bank", "--url", self.bank.url)
        policy = self.work / "policy.json"
        policy.write_text(json.dumps(POLICY))
        first.run("policy", "apply", "pay", policy)
        # This grant is older than every copy, so no step loses it.
        self.observer = self.new_user()
        self.resize()

    @property
    def archive(self) -> Archive:
        return self.archives[-1]

    def add_archive(self) -> None:
        folder = self.work / f"archive-{len(self.archives) + 1}"
        self.archives.append(Archive(self.journal, self.binary, folder, self.recovery_key))

    def serving(self) -> list[Member]:
        return [node for node in self.nodes if node.is_serving()]

    def any_node(self, but: Member | None = None) -> Member:
        return self.draw.choice([node for node in self.nodes if node is not but and node.is_serving()])

    def new_user(self) -> User:
        name = f"user{next(self.user_numbers)}"
        flags = ["--server", "bank", "--policy", "pay", "--user", f"{name}@example.com"]
        return User(name, self.serving()[0].json("grant", "create", name, *flags)["token"])

    def leader(self) -> Member:
        def find() -> Member | None:
            # Only a node's own word counts, because a follower may still name the former leader.
            return next((node for node in self.serving() if status(node)[1].get(node.name) == "leader"), None)

        if leader := poll(find):
            return leader
        raise Violation(Invariant.HEALS, f"there is no leader after {WAIT_SECONDS} s")

    def leader_and_followers(self) -> tuple[Member, list[Member]]:
        """The followers are in a seeded order."""
        leader = self.leader()
        followers = [node for node in self.nodes if node is not leader]
        self.draw.shuffle(followers)
        return leader, followers

    # Membership

    def new_member(self) -> Member:
        # `init` names the first node `node-1`.
        return Member(self.stack, self.journal, self.binary, f"node-{next(self.node_numbers)}")

    def join_command(self, node: Member, contact: Member) -> list[Argument]:
        token = secret_file(node.dir.with_suffix(".token"), self.insist(contact.command_line("cluster", "token")))
        return node.command_line("join", contact.peer, "--token-file", token, "--name", node.name, *node.listeners)

    def start_new(self, node: Member) -> None:
        node.config.write_text(node.config.read_text() + self.archive.settings)
        node.launch()
        self.nodes.append(node)
        self.wait_for_start([node])

    def add_learner(self) -> Member:
        node = self.new_member()
        done = attempt(*self.join_command(node, self.any_node()))
        if done.returncode:
            raise Violation(Invariant.HEALS, f"`join` of {node.name} {describe(done)}")
        self.start_new(node)
        return node

    def promote(self, node: Member, at: Member) -> None:
        self.insist(at.command_line("cluster", "promote", node.name))

    def remove(self, node: Member, at: Member) -> None:
        node.may_exit = True
        # The leader may have finished an interrupted removal already.
        self.insist(at.command_line("cluster", "remove", node.name), or_error=NODE_UNKNOWN)
        node.kill()
        self.nodes.remove(node)

    def resize(self) -> None:
        while len(self.nodes) < VOTERS:
            self.promote(self.add_learner(), self.any_node())
        while len(self.nodes) > VOTERS:
            node = self.draw.choice(self.nodes)
            self.remove(node, self.any_node(but=node))

    def transfer(self) -> None:
        leader, followers = self.leader_and_followers()
        successor = next(node for node in followers if node.is_serving())
        self.insist(self.any_node().command_line("cluster", "transfer", "--to", successor.name))
        if not poll(lambda: self.leader() is not leader):
            raise Violation(Invariant.HEALS, f"{leader.name} still leads after `cluster transfer`")

    def insist(self, command: Sequence[Argument], or_error: str | None = None) -> str:
        """Repeats a command until it succeeds, as an operator would during an election, and returns its output."""
        tries: list[Done] = []

        def succeeds() -> bool:
            done = attempt(*command)
            tries.append(done)
            self.journal.note(f"`{words}` {describe(done) if done.returncode else 'succeeded'}")
            return done.returncode == 0 or (or_error is not None and or_error in done.stderr)

        words = " ".join(word.name if isinstance(word, Path) else word for word in command)
        if not poll(succeeds, every=1):
            raise Violation(Invariant.REPEATABLE, f"after {len(tries)} tries, `{words}` {describe(tries[-1])}")
        return tries[-1].stdout

    # Health

    def check_processes(self) -> None:
        for node in self.nodes:
            if node.has_exited() and not node.may_exit:
                raise Violation(Invariant.HEALS, f"{node.name} exited with {node.child.returncode}: {node.last_line()}")

    def wait_for_start(self, nodes: Sequence[Member]) -> None:
        for node in nodes:
            poll(node.has_started_or_exited)
            if not node.is_serving():
                raise Violation(Invariant.HEALS, f"{node.name} does not start: {node.last_line()}")

    def refusal(self, nodes: Sequence[Member], seconds: float) -> str | None:
        """Waits until a call has run through each node. Otherwise names the others, with one's last response."""
        responses = dict.fromkeys(nodes, "")

        def all_ran() -> bool:
            for node in list(responses):
                responses[node] = ask_balance(node, self.observer)
                if RAN in responses[node]:
                    del responses[node]
            return not responses

        if poll(all_ran, seconds):
            return None
        names = " and ".join(node.name for node in responses)
        return f"{names}: {one_line(next(iter(responses.values())))}"

    def require_calls(self, nodes: Sequence[Member]) -> None:
        if refusal := self.refusal(nodes, WAIT_SECONDS):
            self.require_no_lock()
            raise Violation(Invariant.HEALS, f"no call runs for {WAIT_SECONDS} s at {refusal}")

    def require_no_lock(self) -> None:
        for node in self.serving():
            done = node.attempt("lock", "list", "--output=json")
            if done.returncode == 0 and (locks := json.loads(done.stdout)):
                raise Violation(Invariant.NO_LOCK, f"{node.name} lists {describe_locks(locks)}")

    def healthy_voters(self) -> Voters | None:
        """The voters, if `status` exits with 0 at any node."""
        for node in self.serving():
            code, voters = status(node)
            if code == 0:
                self.journal.note(f"`status` at {node.name} exited with 0, and shows {voters}")
                return voters
        return None

    def wait_for_health(self, unless: Callable[[], bool]) -> Voters:
        """Returns no voters if `unless` becomes true first."""
        voters: Voters = {}

        def is_decided() -> bool:
            self.check_processes()
            voters.update(self.healthy_voters() or {})
            return bool(voters) or unless()

        if poll(is_decided, every=0.3):
            return voters
        self.require_no_lock()
        shown = one_line(self.any_node().attempt("status").stdout) if self.serving() else "nothing"
        raise Violation(Invariant.HEALS, f"{WAIT_SECONDS} s after the last fault, `status` shows: {shown}")

    def check_tolerance(self, unless: Callable[[], bool] = lambda: False) -> None:
        """Stops each voter in turn, as soon as `status` allows it. Ends early if it does not and `unless` is true."""
        tried: set[str] = set()
        while len(voters := self.wait_for_health(unless)) >= VOTERS:
            members = [node for node in self.nodes if node.name in voters]
            if len(members) < len(voters):
                raise Violation(Invariant.TOLERANCE, f"`status` exited with 0, and shows a removed voter: {voters}")
            untried = [node for node in members if node.name not in tried]
            if not untried:
                return
            # An election, or a restart of a reverted node, could repair the fault that this looks for.
            stopped = min(untried, key=lambda node: (voters[node.name] == "leader", node.may_exit))
            tried.add(stopped.name)
            stopped.kill()
            if refusal := self.refusal([node for node in members if node is not stopped], CALLS_RESUME_SECONDS):
                self.require_no_lock()
                detail = f"`status` exited with 0 and showed {voters}, but without {stopped.name}"
                raise Violation(Invariant.TOLERANCE, f"{detail} no call ran for {CALLS_RESUME_SECONDS} s at {refusal}")
            stopped.launch()

    def check_after_step(self, payer: User) -> None:
        self.check_tolerance()
        self.require_calls(self.nodes)
        expected = {node.name for node in self.nodes}
        for node in self.nodes:
            if not poll(partial(is_healthy, node, expected)):
                shown = one_line(node.attempt("status").stdout)
                raise Violation(Invariant.HEALS, f"expected the voters {sorted(expected)}; `status` shows: {shown}")
        self.require_no_lock()
        self.bank.spend_budget(self.nodes, payer)
        self.check_records()

    def check_records(self) -> None:
        self.bank.check(self.journal)
        for archive in self.archives:
            archive.check()

    def pay(self, user: User, count: int) -> set[str]:
        """Makes payments that must run, and returns their invoices."""
        nodes = itertools.islice(itertools.cycle(self.serving()), count)
        invoices = {invoice for node in nodes if (invoice := self.bank.pay(node, user))}
        if not invoices:
            raise Failure(f"none of {count} payments of {user.name} ran")
        return invoices


def status(node: Member) -> tuple[int, Voters]:
    done = node.attempt("status", "--output=json")
    rows = json.loads(done.stdout).get("nodes", []) if done.stdout else []
    return done.returncode, {row["name"]: row["role"] for row in rows if row["role"] in ("leader", "voter")}


def is_healthy(node: Member, expected: set[str]) -> bool:
    code, voters = status(node)
    return code == 0 and set(voters) == expected


def describe_locks(locks: list[Any]) -> str:
    described = (f"a lock on {lock['target']} from `{lock['source']}`: {lock['reason']}" for lock in locks)
    return "; ".join(described) or "no lock"
