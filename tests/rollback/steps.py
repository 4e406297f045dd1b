"""Every kind of step with its variants, and the steps of a seed."""

import random
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TypeVar

import harmless
import interruptions as at
import reverts
from bank import User
from cluster import Cluster
from interruptions import Fault

V = TypeVar("V")
# Any run of this many consecutive seeds has every variant.
ROUND = 20


@dataclass(frozen=True)
class Step:
    """`run` gets three healthy voters, and a user who has spent a part of the budget. It leaves all nodes running."""

    name: str
    run: Callable[[Cluster, User], None]


def variants(kind: str, run: Callable[[Cluster, User, V], None], *values: V) -> list[Step]:
    def step(value: V) -> Step:
        return Step(f"{kind}: {value}", lambda cluster, payer: run(cluster, payer, value))

    return [step(value) for value in values]


HARMLESS = [
    *variants("restart", harmless.restart, "a follower", "the leader", "all nodes"),
    *variants("kill", harmless.kill, "a follower", "the leader", "all nodes"),
    *variants("remove", harmless.remove, "a follower", "the leader"),
    Step("transfer", harmless.transfer),
    Step("join and promote", harmless.join),
]
REVERTS = [
    *variants("revert all", reverts.revert_all, *reverts.ALL_VARIANTS),
    *variants("recover", reverts.recover, reverts.FOLLOWER, reverts.LEADER),
    *variants("revert one", reverts.revert_one, *reverts.ONE_VARIANTS),
]
MEMBERSHIP_FAULTS = [
    Fault("pause", "a follower", at.TIMES_OUT),
    Fault("kill", "a follower", at.TIMES_OUT),
    Fault("kill", "the leader", at.STALLED),
    Fault("pause", "the leader", at.STALLED),
    Fault("kill", "the command", at.STALLED),
    Fault("kill", "a follower", at.REQUESTED),
    Fault("kill", "the leader", at.REQUESTED),
    Fault("pause", "the leader", at.REQUESTED),
    Fault("kill", "the command", at.REQUESTED),
]
REPEATED_ROTATION_FAULTS = [
    Fault("kill", "a follower", at.BEFORE),
    Fault("kill", "the leader", at.CA_STORED),
    Fault("kill", "the command", at.CA_STORED),
    Fault("pause", "the leader", at.CA_USED),
    Fault("kill", "a follower", at.CA_FORGOTTEN),
]
AWAITED_ROTATION_FAULTS = [
    Fault("pause", "a follower", at.BEFORE),
    Fault("kill", "the leader", at.CA_STORED),
    Fault("kill", "a follower", at.CA_USED),
    Fault("kill", "the leader", at.CA_FORGOTTEN),
]
JOIN_FAULTS = [
    Fault("kill", "the command", at.KEY_STORED),
    Fault("kill", "the command", at.REQUESTED),
    Fault("kill", "the command", at.ADMITTED),
    Fault("kill", "the command", at.CERTIFIED),
    Fault("kill", "the command", at.TOKEN_STORED),
    Fault("pause", "the command", at.REQUESTED),
    Fault("kill", "the leader", at.REQUESTED),
    Fault("pause", "the leader", at.REQUESTED),
    Fault("kill", "a follower", at.REQUESTED),
]
STEPS = [
    *REVERTS,
    *variants("interrupt removal", at.removal, *MEMBERSHIP_FAULTS),
    *variants("interrupt promotion", at.promotion, *MEMBERSHIP_FAULTS),
    *variants("interrupt rotation", at.rotation, *REPEATED_ROTATION_FAULTS),
    *variants("interrupt rotation and wait", partial(at.rotation, waits=True), *AWAITED_ROTATION_FAULTS),
    *variants("interrupt join", at.join, *JOIN_FAULTS),
    *HARMLESS,
]


def steps_of(seed: int) -> list[Step]:
    """Deals the variants out, because chance would miss some. The seed draws their order, and fills up to three."""
    draw = random.Random(seed)
    steps = STEPS[(seed - 1) % ROUND :: ROUND]
    steps += draw.choices(STEPS, k=max(0, 3 - len(steps)))
    draw.shuffle(steps)
    return steps
