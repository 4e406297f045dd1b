"""Steps that lose nothing, and so must never lock."""

from bank import User
from cluster import Cluster
from members import Member


def choose(cluster: Cluster, which: str) -> list[Member]:
    leader, followers = cluster.leader_and_followers()
    return {"a follower": followers[:1], "the leader": [leader], "all nodes": [leader, *followers]}[which]


def restart(cluster: Cluster, payer: User, which: str) -> None:
    nodes = choose(cluster, which)
    with cluster.bank.traffic(cluster.nodes, payer):
        for node in nodes:
            node.shut_down()
        start_again(cluster, nodes)


def kill(cluster: Cluster, payer: User, which: str) -> None:
    nodes = choose(cluster, which)
    with cluster.bank.traffic(cluster.nodes, payer):
        for node in nodes:
            node.kill()
        start_again(cluster, nodes)


def start_again(cluster: Cluster, nodes: list[Member]) -> None:
    if others := cluster.serving():
        # The node then starts behind the archive, which it must not take for a loss.
        cluster.require_calls(others)
        cluster.archive.wait_for(cluster.pay(cluster.new_user(), 3))
    for node in cluster.draw.sample(nodes, len(nodes)):
        node.launch()
    cluster.wait_for_start(nodes)


def transfer(cluster: Cluster, payer: User) -> None:
    with cluster.bank.traffic(cluster.nodes, payer):
        for _ in range(cluster.draw.randint(1, 3)):
            cluster.transfer()


def join(cluster: Cluster, payer: User) -> None:
    with cluster.bank.traffic(cluster.nodes, payer):
        cluster.promote(cluster.add_learner(), cluster.any_node())
    cluster.check_tolerance()


def remove(cluster: Cluster, payer: User, which: str) -> None:
    (node,) = choose(cluster, which)
    with cluster.bank.traffic(cluster.nodes, payer):
        cluster.remove(node, cluster.any_node(but=node))
        cluster.require_calls(cluster.nodes)
