"""Steps in which one node or the whole cluster loses records that the archive has."""

import re
import tomllib
from collections.abc import Sequence
from typing import Any

from bank import RAN, User, ask_balance
from checks import Invariant, Violation, poll, sleep
from cluster import Cluster, describe_locks, status
from members import Member

ROLLED_BACK = "TB-DIR-ROLLED-BACK"
DEGRADED = 3
# The time that a node gets to do what it must not: several uploads, and the retry of a failed one.
WATCH_SECONDS = 6

FOLLOWER = "a follower"
LEADER = "the leader"
RESTARTED_FOLLOWER = "a follower that has restarted since the copy"
FOLLOWER_OF_NEW_LEADER = "a follower, under a new leader"
ONE_VARIANTS = (FOLLOWER, LEADER, RESTARTED_FOLLOWER, FOLLOWER_OF_NEW_LEADER)
AFTER_TRANSFER = "after a change of leader"
ONE_LATE = "one starts after the lock's removal"
ALL_VARIANTS = ("together", AFTER_TRANSFER, ONE_LATE)


def copy_while_paused(nodes: Sequence[Member]) -> None:
    for node in nodes:
        node.pause()
    for node in nodes:
        node.save_copy()
    for node in nodes:
        node.resume()


def pay_and_archive(cluster: Cluster, payer: User) -> None:
    """Uses up a budget that the copy knows, and adds a user whose day key it does not know."""
    cluster.require_calls(cluster.serving())
    invoices = cluster.bank.spend_budget(cluster.serving(), payer)
    invoices |= cluster.pay(cluster.new_user(), cluster.draw.randint(3, 12))
    cluster.archive.wait_for(invoices)


def revert_one(cluster: Cluster, payer: User, variant: str) -> None:
    leader, followers = cluster.leader_and_followers()
    node = leader if variant == LEADER else followers[0]
    copy_while_paused([node])
    if variant == RESTARTED_FOLLOWER:
        node.shut_down()
        node.launch()
        cluster.wait_for_start([node])
    pay_and_archive(cluster, payer)
    node.kill()
    node.revert()
    if variant == FOLLOWER_OF_NEW_LEADER:
        cluster.transfer()
    node.may_exit = True
    node.launch()
    with cluster.bank.traffic(cluster.nodes, payer):
        cluster.check_tolerance(unless=node.has_exited)
    if node.has_exited():
        replace(cluster, node)
    node.may_exit = False


def replace(cluster: Cluster, node: Member) -> None:
    cluster.journal.note(f"{node.name} exited with {node.child.returncode}: {node.last_line()}")
    node.launch()
    poll(node.has_started_or_exited)
    if not node.child.returncode or ROLLED_BACK not in node.output():
        detail = f"the reverted {node.name} exited, but its next start did not fail with {ROLLED_BACK}"
        cluster.journal.report(Invariant.HEALS, f"{detail}: {node.last_line()}")
    cluster.remove(node, cluster.any_node(but=node))


def revert_all(cluster: Cluster, payer: User, variant: str) -> None:
    copy_while_paused(cluster.nodes)
    if variant == AFTER_TRANSFER:
        cluster.transfer()
    pay_and_archive(cluster, payer)
    for node in cluster.nodes:
        node.kill()
    cluster.archive.freeze()
    for node in cluster.nodes:
        node.revert()
    early = cluster.draw.sample(cluster.nodes, len(cluster.nodes))
    late = early.pop() if variant == ONE_LATE else None
    locks = start_after_loss(cluster, payer, early)
    if not locks or not all(map(names_lost_records, locks)):
        detail = f"expected a lock from `recovery` that names the lost records, and found {describe_locks(locks)}"
        cluster.journal.report(Invariant.LOSS_LOCKS, detail)
    for node in early:
        if (code := status(node)[0]) != DEGRADED:
            cluster.journal.report(Invariant.LOSS_LOCKS, f"`status` exits with {code} after the loss")
    accept_loss(cluster, locks)
    if late:
        late.launch()
        cluster.wait_for_start([late])
    move_archive(cluster)


def names_lost_records(lock: Any) -> bool:
    is_recovery = lock["target"] == "all calls" and lock["source"] == "recovery"
    return is_recovery and re.match(r"records \d", lock["reason"]) is not None


def recover(cluster: Cluster, payer: User, variant: str) -> None:
    leader, followers = cluster.leader_and_followers()
    survivor = leader if variant == LEADER else followers[0]
    survivor.kill()
    pay_and_archive(cluster, payer)
    for node in cluster.nodes:
        node.kill()
    cluster.archive.freeze()
    cluster.nodes = [survivor]
    log_id = tomllib.loads(survivor.config.read_text())["cluster"]["origin"]
    survivor.run("recover", "--from-survivor", typed=f"{log_id}\n")
    locks = start_after_loss(cluster, payer, [survivor])
    # The lost grant is a missing change, which locks its user too.
    if sum(lock["target"] == "all calls" for lock in locks) != 1:
        detail = f"expected one lock on all calls after `recover`, and found {describe_locks(locks)}"
        cluster.journal.report(Invariant.LOSS_LOCKS, detail)
    accept_loss(cluster, locks)
    move_archive(cluster)


def start_after_loss(cluster: Cluster, payer: User, nodes: Sequence[Member]) -> list[Any]:
    """Tries to spend the budget again from the first moment on. Returns the locks."""
    with cluster.bank.traffic(nodes, payer):
        for node in nodes:
            node.launch()
        cluster.wait_for_start(nodes)
        sleep(WATCH_SECONDS)
    cluster.bank.spend_budget(nodes, payer)
    cluster.check_records()
    if any(RAN in ask_balance(node, cluster.observer) for node in nodes):
        cluster.journal.report(Invariant.LOSS_LOCKS, "calls run, although the archive has records that the log lacks")
    return list(nodes[0].json("lock", "list"))


def accept_loss(cluster: Cluster, locks: list[Any]) -> None:
    cluster.bank.accept_loss()
    for lock in locks:
        cluster.insist(cluster.any_node().command_line("lock", "remove", lock["id"]))
    require_unlocked(cluster)


def require_unlocked(cluster: Cluster) -> None:
    cluster.require_calls(cluster.serving())
    if locks := cluster.any_node().json("lock", "list"):
        raise Violation(Invariant.LOSS_LOCKS, f"after `lock remove`, there is again {describe_locks(locks)}")


def move_archive(cluster: Cluster) -> None:
    """Checks that the accepted loss neither locks again nor lets uploads resume, and then archives in a new place."""
    # The log grows beyond the archive's end, so that only the hashes show the fork.
    for _ in range(2):
        cluster.bank.spend_budget(cluster.nodes, cluster.new_user())
    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        node.launch()
    cluster.wait_for_start(cluster.nodes)
    sleep(WATCH_SECONDS / 2)
    require_unlocked(cluster)
    former = cluster.archive
    former.check()
    cluster.add_archive()
    for node in cluster.nodes:
        node.shut_down()
        node.config.write_text(node.config.read_text().replace(str(former.folder), str(cluster.archive.folder)))
        node.launch()
        cluster.wait_for_start([node])
    require_unlocked(cluster)
    cluster.archive.wait_for(cluster.pay(cluster.new_user(), 3))
