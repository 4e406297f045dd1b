"""Notices when the machine that runs the suite gives a node no CPU time.

All machines share its cores, so it can pause a node that no fault has hit. That is a fault too.
"""

import threading
import time
from contextlib import suppress
from pathlib import Path

from cluster import ClusterNode
from history import SHORT_PAUSE_SECONDS, Call, Disruption, History

KIND = "Starvation"
SAMPLE_SECONDS = 0.5
# A thread that waits for this long in one sample can miss a heartbeat.
WAIT_SECONDS_MAX = 0.3
ELECTION_SECONDS = 3


class Starvation(Disruption):
    def overlaps(self, call: Call) -> bool:
        """It is brief, so it does not explain a call that goes on hanging."""
        return self.began <= call.ended <= self.ended + ELECTION_SECONDS


def waited_seconds(node: ClusterNode) -> dict[Path, float]:
    """How long each of the node's threads has waited for a core, since it began."""
    waits = {}
    with suppress(OSError):
        for file in Path(f"/proc/{node.child.pid}/task").glob("*/schedstat"):
            waits[file] = int(file.read_text().split()[1]) / 1e9
    return waits


def watch(nodes: list[ClusterNode], history: History) -> None:
    before: dict[Path, float] = {}
    while True:
        began = time.time()
        time.sleep(SAMPLE_SECONDS)
        # A virtual machine can stop as a whole, which only the clock shows.
        overslept = time.time() - began - SAMPLE_SECONDS
        now = {thread: seconds for node in nodes for thread, seconds in waited_seconds(node).items()}
        waits = [seconds - before[thread] for thread, seconds in now.items() if thread in before]
        before = now
        longest = max([overslept, *waits])
        if longest > WAIT_SECONDS_MAX:
            is_cut_off = longest > SHORT_PAUSE_SECONDS
            history.disruptions.append(Starvation(KIND, began, time.time(), fails_calls=True, loses_results=is_cut_off))


def start_watching(nodes: list[ClusterNode], history: History) -> None:
    threading.Thread(target=watch, args=(nodes, history), daemon=True).start()
