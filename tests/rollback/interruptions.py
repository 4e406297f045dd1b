"""Steps that interrupt an operation of several steps, and then repeat its command."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from bank import User
from checks import WAIT_SECONDS, Invariant, Violation, one_line, poll, sleep
from cluster import Cluster
from members import Member, Target
from tollbook_kit import TIMEOUT_SECONDS, Argument

# A whole operation takes a few milliseconds.
TRIGGER_POLL_SECONDS = 0.0002
DELAY_SECONDS_MAX = 0.01
# Shorter and longer than both an election and the timeout of a membership change.
FAULT_SECONDS = (0.3, 2, 6)
# A command that fails sooner was refused, and did not time out.
TIMED_OUT_SECONDS = 3

# The moments of every operation.
BEFORE = "before it begins"
REQUESTED = "just after the request"
# The moments of a membership change, while the joint configuration cannot be committed.
STALLED = "while it is stalled"
TIMES_OUT = "until it times out"
# The moments of a CA rotation.
CA_STORED = "once a node has the next CA"
CA_USED = "once a node uses the next CA"
CA_FORGOTTEN = "once a node has dropped the former CA"
# The moments of a join.
KEY_STORED = "once it has a key"
ADMITTED = "once it is admitted"
CERTIFIED = "once it has a certificate"
TOKEN_STORED = "once it has an admin token"

Trigger = Callable[[], bool]


@dataclass(frozen=True)
class Fault:
    action: Literal["kill", "pause"]
    victim: Literal["a follower", "the leader", "the command"]
    moment: str

    def __str__(self) -> str:
        return f"{self.action} {self.victim} {self.moment}"


class Interruption:
    """One fault during one command. Create it before the membership changes, because it chooses among the voters."""

    def __init__(self, cluster: Cluster, fault: Fault) -> None:
        self.cluster = cluster
        self.fault = fault
        self.leader, (self.follower, self.bystander) = cluster.leader_and_followers()
        self.victim = {"a follower": self.follower, "the leader": self.leader}.get(fault.victim)
        needs_other_node = fault.moment in (BEFORE, STALLED, TIMES_OUT)
        third = self.leader if needs_other_node else self.victim or self.follower
        # The node that gets the request.
        self.asked = cluster.draw.choice([self.leader, self.bystander, third])

    def run(self, words: Sequence[Argument], trigger: Trigger, stalled: Sequence[Member] = ()) -> Target:
        """Returns the command once it has exited, and all nodes run again. `stalled` are paused meanwhile."""
        command = Target(self.cluster.journal, "command", *words)
        victim = self.victim or command
        strike = victim.kill if self.fault.action == "kill" else victim.pause
        is_first = self.fault.moment in (BEFORE, TIMES_OUT)
        stalled = [node for node in stalled if node is not victim]
        for node in stalled:
            node.pause()
        if is_first:
            strike()
        self.cluster.journal.note(f"running `{words[1]} {words[2]}` at {self.asked.name}")
        began = time.monotonic()
        command.start(self.cluster.stack)
        if is_first:
            poll(command.has_exited)
        else:
            poll(lambda: trigger() or command.has_exited(), every=TRIGGER_POLL_SECONDS)
            sleep(self.delay())
            strike()
            sleep(self.cluster.draw.choice(FAULT_SECONDS))
        if self.fault.moment == TIMES_OUT:
            self.check_timeout(command, time.monotonic() - began)
        for node in stalled:
            node.resume()
        if self.fault.action == "pause":
            victim.resume()
        elif self.victim:
            self.victim.launch()
        code = command.wait(TIMEOUT_SECONDS)
        self.cluster.journal.note(f"the command exited with {code}: {one_line(command.output())}")
        self.cluster.failed_commands += code != 0
        return command

    def delay(self) -> float:
        if self.fault.moment == STALLED:
            # The joint configuration then reaches the nodes that run.
            return 0.5
        # Squaring prefers the early steps of a fast build, and still reaches those of a slow one.
        return self.cluster.draw.random() ** 2 * DELAY_SECONDS_MAX if self.fault.moment == REQUESTED else 0

    def check_timeout(self, command: Target, seconds: float) -> None:
        if command.child.returncode and seconds > TIMED_OUT_SECONDS and "unknown" not in command.output():
            detail = f"the command timed out, and does not say that its outcome is unknown: {command.last_line()}"
            self.cluster.journal.report(Invariant.REPEATABLE, detail)

    def change_membership(self, verb: str, node: Member, needed: Sequence[Member]) -> None:
        """Without `needed`, the present voters have a majority and the new ones do not."""
        stalled = needed if self.fault.moment in (STALLED, TIMES_OUT) else ()
        words = self.asked.command_line("cluster", verb, node.name)
        self.run(words, logs(self.asked, "membership change was requested"), stalled)
        # A resumed node may still act on the request, and no `status` can foresee that.
        sleep(0.5)
        self.cluster.check_tolerance()


def logs(node: Member, text: str) -> Trigger:
    offset = len(node.output())
    return lambda: text in node.output()[offset:]


def promotion(cluster: Cluster, payer: User, fault: Fault) -> None:
    interruption = Interruption(cluster, fault)
    learner = cluster.add_learner()
    with cluster.bank.traffic(cluster.nodes, payer):
        interruption.change_membership("promote", learner, needed=[interruption.follower, learner])
        cluster.promote(learner, cluster.any_node(but=interruption.asked))


def removal(cluster: Cluster, payer: User, fault: Fault) -> None:
    interruption = Interruption(cluster, fault)
    node = interruption.bystander
    if fault.moment == REQUESTED:
        node = cluster.draw.choice([node, interruption.leader])
    node.may_exit = True
    with cluster.bank.traffic(cluster.nodes, payer):
        interruption.change_membership("remove", node, needed=[interruption.follower])
        remaining = [other for other in cluster.nodes if other is not node]
        cluster.wait_for_start(remaining)
        cluster.remove(node, next(other for other in remaining if other is not interruption.asked))


def rotation(cluster: Cluster, payer: User, fault: Fault, waits: bool = False) -> None:
    """With `waits`, the leader must finish the rotation. Otherwise the repeated command meets it unfinished."""
    interruption = Interruption(cluster, fault)
    former = used_ca(interruption.leader)

    def has_reached_moment() -> bool:
        if fault.moment == CA_STORED:
            return next_ca(watched).exists()
        return used_ca(watched) != former and (fault.moment == CA_USED or not next_ca(watched).exists())

    def is_settled() -> bool:
        return len({used_ca(node) for node in cluster.nodes}) == 1 and not any(map(Path.exists, pending))

    # The oldest node takes each step first. After the last node's last step, nothing would be left to interrupt.
    watched = cluster.nodes[0] if fault.moment == CA_FORGOTTEN else cluster.draw.choice(cluster.nodes)
    pending = [next_ca(node) for node in cluster.nodes]
    with cluster.bank.traffic(cluster.nodes, payer):
        interruption.run(interruption.asked.command_line("cluster", "rotate-ca"), has_reached_moment)
        cluster.wait_for_start(cluster.nodes)
        if waits:
            cluster.check_tolerance()
            if not poll(is_settled):
                detail = f"the CA rotation is unfinished, although all members have been up for {WAIT_SECONDS} s"
                cluster.journal.report(Invariant.HEALS, detail)
        # The victim knows least of the rotation.
        other = interruption.victim
        if other is None or other is interruption.asked:
            other = cluster.any_node(but=interruption.asked)
        cluster.insist(other.command_line("cluster", "rotate-ca"))
    if not poll(is_settled) or used_ca(interruption.leader) == former:
        raise Violation(Invariant.REPEATABLE, "`cluster rotate-ca` succeeded, but not all nodes use one new CA")


def used_ca(node: Member) -> bytes:
    return (node.dir / "keys/ca.pem").read_bytes()


def next_ca(node: Member) -> Path:
    return node.dir / "keys/ca.next.pem"


def join(cluster: Cluster, payer: User, fault: Fault) -> None:
    interruption = Interruption(cluster, fault)
    # The node that handles the request is the only follower that takes part.
    if fault.victim == "a follower":
        interruption.asked = interruption.follower
    node = cluster.new_member()
    words = cluster.join_command(node, interruption.asked)
    triggers: dict[str, Trigger] = {
        KEY_STORED: lambda: (node.dir / "joining.key").exists() or (node.dir / "keys/node.key").exists(),
        REQUESTED: logs(interruption.asked, "received a join request"),
        ADMITTED: logs(interruption.asked, "joined as a learner"),
        CERTIFIED: (node.dir / "keys/peer.pem").exists,
        TOKEN_STORED: (node.dir / "admin.token").exists,
    }
    with cluster.bank.traffic(cluster.nodes, payer):
        command = interruption.run(words, triggers[fault.moment])
        cluster.wait_for_start(cluster.nodes)
        # A learner that never starts may count as unhealthy, so this does not wait.
        cluster.check_tolerance(unless=lambda: True)
        if command.child.returncode:
            # The configuration is the last file, so with it the command was killed after its work.
            cluster.insist(words, or_error="TB-DIR-NOT-EMPTY" if node.config.exists() else None)
        cluster.start_new(node)
        cluster.promote(node, cluster.any_node())
