"""Ends a real node at every kind of write that it makes, starts it again, and holds its book
against what its callers were told and what the server behind it saw. Needs root, for strace."""

import argparse
import collections
import os
import pathlib
import random
import re
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

sys.dont_write_bytecode = True
sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "kit"))
from node import Node

# By these calls state reaches the disk, and words reach others.
WRITES = (
    "write pwrite64 writev pwritev fsync fdatasync sync_file_range fallocate ftruncate openat "
    "rename renameat renameat2 link unlink unlinkat sendto sendmsg"
).split()
SYNCS = {"fsync", "fdatasync", "sync_file_range"}
SOCKETS = "sockets"
# The Raft log. After a kill its end is torn as a power cut would leave it.
LOG = "db/raft/#.log"
PAGE = 4096
# So many calls make more entries than the log always keeps, so that flushes purge it.
CALLS_TO_PURGE = 800
# When a node is ended: while it mends what a kill left, under calls, while a member comes and goes
# (new segments, and checkpoints at once), while its state is flushed, and as it stops. `fill` only
# leads to the flush.
ACTS = ["start", "calls", "members", "fill", "flush", "stop"]
SHOWN = [act for act in ACTS if act != "fill"]
# Policies of a megabyte each. A node flushes its state at the seventeenth, or soon after.
FILL, FLUSH = 16, 4
PAIRS_OF_A_DIRECTORY = 25

DISK = 16 << 20
WIDTHS = [f"{before}{width}" for before in ["", "."] for width in range(1, 256)]

UNSERVED = re.compile("503 ").match

Point = collections.namedtuple("Point", "act file call")


class Sweep:
    def __init__(self, options, home):
        self.options, self.home, self.node = options, home, None
        self.random = random.Random(options.seed)
        self.began, self.hits, self.violations, self.torn = {}, 0, 0, 0

    def fresh(self):
        """Goes on with a new directory."""
        if self.node:
            shutil.rmtree(self.node.home)
        home = pathlib.Path(tempfile.mkdtemp(dir=self.home))
        self.node = Node(self.options.binaries, home)
        self.node.becomes_ready()
        end = self.node.callers(pause=0)
        self.node.served(CALLS_TO_PURGE)
        end()
        self.node.stop()

    def life(self, tracer, act=None):
        """One life of the node, traced from `act` on; without one from its start, and through all
        acts. How it ended."""
        node = self.node
        self.began = {"start": time.time()}
        if not node.becomes_ready(*(tracer if act in (None, "start") else ())):
            return node.stop()
        end = node.callers()
        try:
            node.served(20)
            for name in ACTS[1:]:
                if name == "stop" or act in (None, name) or (name, act) == ("fill", "flush"):
                    if act == name:
                        node.attach(*tracer)
                    self.began[name] = time.time()
                    getattr(self, name, lambda: None)()
            return node.stop()
        finally:
            end()

    def calls(self):
        self.node.tools.approve(next(self.node.numbers))
        self.node.served(40)

    def members(self):
        node, guest = self.node, self.node.home / "guest"
        # A node that was killed may have kept the last one.
        node.run("cluster", "remove", "guest", may_fail=True)
        token = node.home / "token"
        token.write_text(node.run("cluster", "token", may_fail=True))
        shutil.rmtree(guest, ignore_errors=True)
        join = ["join", node.peer, "--name", "guest", "--token-file", token, "--dir", guest]
        listen = ["--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"]
        subprocess.run([node.binary, *join, *listen], capture_output=True)
        node.run("cluster", "remove", "guest", may_fail=True)

    def fill(self, count=FILL):
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(self.node.put_policy, range(count)))

    def flush(self):
        self.fill(FLUSH)

    def strace(self, calls, *more):
        trace = ["-e", f"trace={','.join(calls)}", "-e", "signal=none", "-o", self.home / "trace"]
        return ["strace", "-f", "-y", "-ttt", *trace, *more]

    def traced(self):
        """Thread, time, call and its words, in their order."""
        line = re.compile(r"(\d+) +(\d+\.\d+) (\w+)\((.*)")
        found = map(line.match, (self.home / "trace").read_text().splitlines())
        return [(one[1], float(one[2]), one[3], one[4]) for one in found if one]

    def points(self):
        """What a node writes where and when, and how often one thread does so at most: strace
        counts by threads."""
        self.node.becomes_ready()
        self.node.stop(9)
        self.life(self.strace(WRITES))
        counts, most = collections.Counter(), {}
        for thread, at, call, words in self.traced():
            act = [name for name, began in self.began.items() if began <= at][-1]
            file = self.file(words)
            if file and act in SHOWN and (call != "openat" or "O_CREAT" in words):
                counts[Point(act, file, call), thread] += 1
        for (point, _), count in counts.items():
            most[point] = max(count, most.get(point, 0))
        return most

    def died_in(self):
        """The act in which the node was killed."""
        last = self.traced()[-1][1]
        return [act for act, began in self.began.items() if began <= last][-1]

    def unsynced(self, file):
        """Where in a file bytes were written that no sync has covered: offsets and lengths."""
        written, covered, under_way = [], 0, {}
        place = re.compile(r", (\d+), (\d+)(\) += .*| <unfinished \.\.\.>)$")
        for line in (self.home / "trace").read_text().splitlines():
            thread, _, said = line.split(maxsplit=2)
            if said.startswith("<..."):
                covers = under_way.pop(thread, 0)
            elif f"<{file}>" in said.split(",")[0]:
                covers = len(written) if said.split("(")[0] in SYNCS else 0
                if found := place.search(said):
                    written.append((int(found[2]), int(found[1])))
            else:
                continue
            if said.endswith("<unfinished ...>"):
                under_way[thread] = covers
            elif re.search(r"= \d+$", said):
                covered = max(covered, covers)
        return written[covered:]

    def tear(self):
        """Leaves of the log what a power cut may: each page that no sync covered, or zeros."""
        logs = list((self.node.dir / "db/raft").glob("*.log"))
        if not logs:
            return
        log = max(logs)
        size, writes = log.stat().st_size, self.unsynced(log)
        with open(log, "r+b") as torn:
            for begin, length in writes:
                for at in range(begin - begin % PAGE, begin + length, PAGE):
                    if self.random.random() < 0.5:
                        first, last = max(at, begin), min(at + PAGE, begin + length)
                        torn.seek(first)
                        torn.write(bytes(last - first))
            grown = [begin for begin, length in writes if begin + length >= size]
            if grown and self.random.random() < 0.25:
                torn.truncate(self.random.randint(min(grown), size))
        self.torn += bool(writes)

    def file(self, words):
        """Which file of the node a call is about, without the numbers in its name."""
        if "<socket:" in words.split(",")[0]:
            return SOCKETS
        path = re.search(f'[<"]{re.escape(str(self.node.dir))}(/[^>"]*)?[>"]', words)
        # In `LOG` RocksDB tells people what it does; no program reads it.
        if not path or (path[1] or "").startswith("/db/LOG"):
            return None
        return re.sub(r"\d+", "#", (path[1] or "/.").removesuffix(".new"))[1:]

    def paths(self, file):
        """Restricts strace to the names that such a file has or may get in the next life."""
        if file == SOCKETS:
            return []
        path = self.node.dir / file
        names = [path]
        if file.startswith("log/tile/"):
            # The newest tile of each level, by how many hashes it may come to have.
            levels = (self.node.dir / "log/tile").iterdir()
            names = [max(level.iterdir()).with_suffix("") for level in levels]
            names += [f"{tile}.p/{at}" for tile in names for at in WIDTHS]
        elif "#" in file:
            held = [name for name in os.listdir(path.parent) if not name.startswith("LOG")]
            last = max(int(number) for name in held for number in re.findall(r"\d+", name) or [0])
            folders = {"db": (6, 60), "raft": (20, 60), "seg": (20, 1500), "payloads": (20, 1)}
            width, ahead = folders.get(path.parent.name, (1, 1500))
            names = [path.parent / name for name in held if re.sub(r"\d+", "#", name) == path.name]
            names = sorted(names)[-5:]
            names += [str(path).replace("#", f"{last + at:0{width}}") for at in range(ahead)]
        return [f"--trace-path={name}{new}" for name in names for new in ["", ".new"]]

    def faults(self, points, fault):
        """Lives with a fault each, until enough have hit: its point, and how the node ended. Every
        second befalls a node that mends what the one before has left."""
        starts = [point for point in sorted(points) if point.act == "start"]
        others = [point for point in sorted(points) if point.act != "start"]
        decks, pairs = [[], []], 0
        while self.hits < self.options.kills:
            lives = []
            for deck, whole in zip(decks, [others, starts]):
                if not deck:
                    deck += self.random.sample(whole, len(whole))
                point = deck.pop()
                count = self.random.randint(1, points[point])
                inject = f"inject={point.call}:{fault}:when={count}"
                calls = {point.call} | SYNCS | ({"pwrite64"} if point.file == LOG else set())
                tracer = self.strace(calls, *self.paths(point.file), "-e", inject)
                ended = self.life(tracer, point.act)
                if point.file == LOG and ended == -9:
                    self.tear()
                lives.append(f"{' '.join(point)} {count}: ended with {ended}")
                yield point, ended
            self.verify("; ".join(lives))
            pairs += 1
            if pairs % PAIRS_OF_A_DIRECTORY == 0:
                self.fresh()

    def verify(self, what):
        """Keeps what a crash left if the node does not come back whole from it."""
        crashed = self.node.home / "crashed"
        shutil.rmtree(crashed, ignore_errors=True)
        shutil.copytree(self.node.dir, crashed)
        if broken := self.node.restart_and_check():
            self.violations += len(broken)
            print(f"{what}: {len(broken)} violations, kept in {self.node.home}")
            print(*broken[:5], sep="\n", flush=True)
            self.node = None
            self.fresh()

    def kills(self, points):
        """Lives until so many were ended by a kill."""
        killed, lives = collections.Counter(), collections.Counter()
        for point, ended in self.faults(points, "signal=SIGKILL"):
            lives[point[1:]] += 1
            if ended == -9:
                # It may have come later than it was meant to.
                killed[self.died_in(), *point[1:]] += 1
                self.hits += 1
        print(f"{'killed before':40}{''.join(f'{act:>9}' for act in SHOWN)}{'kills':>9}  of lives")
        for row in sorted(lives):
            cells = [killed[act, *row] for act in SHOWN]
            shown = "".join(f"{cell or '':>9}" for cell in [*cells, sum(cells)])
            print(f"{row[1]:16}{row[0]:24}{shown}{lives[row]:>10}")
        print(f"{killed.total()} kills in {lives.total()} lives, {self.torn} logs torn")

    def errors(self, points):
        """As many writes and syncs that fail. A failed sync must not be tried again."""
        ends = collections.defaultdict(collections.Counter)
        files = {point: most for point, most in points.items() if point.file != SOCKETS}
        for point, ended in self.faults(files, "error=EIO"):
            traced = self.traced()
            hit = [at for at, one in enumerate(traced) if "(INJECTED)" in one[3]]
            end = {0: "went on", 1: "stopped itself"}.get(ended, f"ended with {ended}")
            if hit and point.call in SYNCS:
                name = traced[hit[0]][3].split(")")[0]
                again = [one for one in traced[hit[0] + 1:] if one[2] in SYNCS and name in one[3]]
                end += ", synced it again" if again else ""
            ends[point[1:]][end if hit else "not reached"] += 1
            self.hits += bool(hit)
        for row in sorted(ends):
            shown = "; ".join(f"{count} {end}" for end, count in ends[row].items())
            print(f"{row[1]:16}{row[0]:24}{shown}")
        print(f"{self.hits} errors")

    def full(self):
        """A disk of its own that calls fill: down to the reserve, and to the last byte."""
        for reserve in [DISK // 2, 0]:
            home = pathlib.Path(tempfile.mkdtemp(dir=self.home))
            disk = home / "node"
            disk.mkdir()
            mount = ["mount", "-t", "tmpfs", "-o", f"size={DISK},mode=0700", "tmpfs", disk]
            subprocess.run(mount, check=True)
            self.node = node = Node(
                self.options.binaries, home, TOLLBOOK_LIMITS_DISK_RESERVE=str(reserve))
            try:
                node.becomes_ready()
                end = node.callers(pause=0)
                full = lambda: sum(map(node.refusals.get, filter(UNSERVED, node.refusals)))
                node.wait_until(lambda: full() > 100 or node.has_exited(), "fill the disk")
                ready, served = not node.has_exited(), len(node.answers)
                end()
                ended = node.stop()
                print(f"reserve {reserve}: {served} calls served; refused {dict(node.refusals)}; "
                      f"{'it went on' if ready else 'it stopped itself'}, ended with {ended}")
                subprocess.run(["mount", "-o", f"remount,size={64 * DISK}", disk], check=True)
                broken = node.restart_and_check()
                self.violations += len(broken)
                for line in broken[:5]:
                    print(line)
            finally:
                node.stop(9)
                shutil.copytree(disk, home / "kept")
                subprocess.run(["umount", disk], check=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    target = os.environ.get("CARGO_TARGET_DIR", os.path.expanduser("~/.cache/tollbook/target"))
    parser.add_argument("binaries", nargs="?", type=pathlib.Path, default=f"{target}/release")
    parser.add_argument("--kills", type=int, default=50, help="or errors")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    parser.add_argument("--eio", action="store_true", help="writes and syncs fail instead")
    parser.add_argument("--full", action="store_true", help="the disk is full instead")
    options = parser.parse_args()
    options.binaries = options.binaries.absolute()
    print(f"seed {options.seed}", flush=True)
    home = pathlib.Path(tempfile.mkdtemp(prefix="tollbook-crashes-"))
    sweep = Sweep(options, home)
    try:
        if options.full:
            sweep.full()
        else:
            sweep.fresh()
            points = sweep.points()
            sweep.verify("a life without a fault")
            (sweep.errors if options.eio else sweep.kills)(points)
    finally:
        if sweep.node:
            sweep.node.stop(9)
    print(f"violations {sweep.violations}")
    if not sweep.violations:
        shutil.rmtree(home)
    sys.exit(bool(sweep.violations))


main()
