"""What a large organisation uploads to the archive, and how long a restore of its longest chain takes from MinIO."""

import asyncio
import itertools
import shutil
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

from gateway import Gateway, sso_settings
from minio_kit import ARCHIVE, KEYS, Minio
from organisation import CALLS_AT_ONCE, Organisation, Shape, for_each, progress
from tollbook_kit import Failure, Node

MARKS_PER_USER = 20
UPLOAD_SECONDS = 30
MEASURED_UPLOADS = 4
BUSY_CALLS_PER_SECOND = 100
REQUEST_DELAY_SECONDS = 0.1
SERVING_WITHIN_SECONDS = 300


def objects_in(archive: Path) -> dict[Path, int]:
    sizes = {}
    for file in archive.rglob("[!.]*"):
        # The node deletes the shards that it has replaced.
        with suppress(FileNotFoundError):
            if file.is_file():
                sizes[file] = file.stat().st_size
    return sizes


def print_sizes(title: str, archive: Path, objects: dict[Path, int], factor: float = 1) -> None:
    totals: Counter[str] = Counter()
    for file, size in objects.items():
        totals[file.relative_to(archive).parts[0]] += size
    sizes = ", ".join(f"{folder}/ {size * factor / 1e6:,.1f}" for folder, size in sorted(totals.items()))
    print(f"{title}, MB: {sizes or 'nothing'}")


async def measure_hour(title: str, archive: Path, each_second: Callable[[], Awaitable[object]]) -> None:
    """Scales a few uploads up to an hour. The two uploads before them still have earlier work."""
    began = time.monotonic()
    earlier: dict[Path, int] = {}
    seen: dict[Path, int] = {}
    for second in range((2 + MEASURED_UPLOADS) * UPLOAD_SECONDS + 1):
        await asyncio.sleep(began + second - time.monotonic())
        if second % 10 == 0:
            seen |= await asyncio.to_thread(objects_in, archive)
        if second == 2 * UPLOAD_SECONDS:
            earlier = dict(seen)
        await each_second()
    new = {file: size for file, size in seen.items() if file not in earlier}
    print_sizes(title, archive, new, 3600 / (MEASURED_UPLOADS * UPLOAD_SECONDS))


async def grow_chain(organisation: Organisation, archive: Path, points: int) -> None:
    """A restarted node begins a chain. With a short interval, it makes a point for each checkpoint."""
    node = organisation.gateway.node
    await asyncio.to_thread(node.stop)
    settings = node.dir / "tollbook.toml"
    settings.write_text(settings.read_text().replace("[archive]\n", '[archive]\ninterval = "200ms"\n'))
    first = max(archive.glob("changes/*/*"))
    await asyncio.to_thread(node.serve)
    length = 0
    for step, user in enumerate(itertools.cycle(organisation.callers)):
        await organisation.first_call(user, MARKS_PER_USER)
        await asyncio.sleep(0.05)
        if step % 20 == 0 and (newest := max(archive.glob("changes/*/*"))) > first:
            length = len(list(newest.glob("*.zst")))
        if step % 1000 == 0:
            progress(f"the chain has {length:,} of {points:,} points")
        if length >= points:
            break
    await asyncio.sleep(10)
    print(f"the node's memory at its peak: {organisation.gateway.memory_mib(peak=True):,} MiB")
    node.kill()
    chain = objects_in(newest)
    print(f"the chain has {len(chain):,} points with {sum(chain.values()) / 1e6:,.1f} MB")


async def relay(port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Delays each request to a port. A restore's requests have no body, so each arrives in one piece."""

    async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter, delay: float) -> None:
        with suppress(ConnectionError):
            while data := await source.read(1 << 20):
                await asyncio.sleep(delay)
                sink.write(data)
                await sink.drain()
        sink.close()

    store_reader, store_writer = await asyncio.open_connection("127.0.0.1", port)
    await asyncio.gather(copy(reader, store_writer, REQUEST_DELAY_SECONDS), copy(store_reader, writer, 0))


async def restore(stack: ExitStack, organisation: Organisation, work: Path) -> None:
    progress("copying the archive to MinIO")
    minio = Minio(work / "minio", stack)
    for folder in (work / "archive").iterdir():
        minio.mc("mirror", "--quiet", folder, f"root/{KEYS if folder.name == 'keys' else ARCHIVE}/{folder.name}")
    slow = await asyncio.start_server(partial(relay, minio.port), "127.0.0.1", 0)
    config = work / "archive.toml"
    config.write_text(minio.settings().replace(minio.address, f"127.0.0.1:{slow.sockets[0].getsockname()[1]}"))
    lost = organisation.gateway.node
    node = Node(lost.binary, work / "restored")
    node.timeout = 4 * SERVING_WITHIN_SECONDS
    shutil.rmtree(node.dir)
    flags = ["--recent", "--grants", "keep", "--listen", node.data, "--admin", node.admin, "--peer", node.peer]
    files = ["--config", str(config), "--trust", f"{lost.dir}/trust.policy", "--seal-key", f"{lost.dir}/keys/seal.key"]

    progress("restoring")
    began = time.monotonic()
    shown = await asyncio.to_thread(node.json, "archive", "restore", *flags, *files)
    restored = time.monotonic() - began
    node.configure(sso_settings())
    gateway = Gateway(node)
    await asyncio.to_thread(node.serve, stack)
    await gateway.api("DELETE locks/00000000")
    await gateway.call(next(caller for caller in organisation.callers.values() if not caller.is_sso))
    seconds = time.monotonic() - began
    print(f"the restore of {shown['grants']:,} grants took {restored:.0f} s; a call was served after {seconds:.0f} s")
    if shown["not_restored"] or shown["missing_changes"] or seconds > SERVING_WITHIN_SECONDS:
        raise Failure(f"the restore must be whole, and serve within {SERVING_WITHIN_SECONDS} s: {shown}")


async def measure(stack: ExitStack, gateway: Gateway, work: Path, users: int, teams: int, points: int) -> None:
    archive = work / "archive"
    organisation = Organisation(gateway, Shape(teams))
    await organisation.set_up(stack)
    progress(f"adding {users:,} users, a tenth of them with SSO")
    sso_users = range(users // 10)
    await organisation.add_token_users(range(len(sso_users), users))
    await for_each("SSO users", sso_users, organisation.add_sso_user)
    await for_each("first calls", range(users), partial(organisation.first_call, marks=MARKS_PER_USER), CALLS_AT_ONCE)

    callers = itertools.cycle(organisation.callers.values())
    arrivals = itertools.cycle(sso_users)

    async def busy_second() -> None:
        await for_each("calls", list(itertools.islice(callers, BUSY_CALLS_PER_SECOND)), gateway.call, CALLS_AT_ONCE)
        await organisation.sign_in(next(arrivals), organisation.client_ids[0])

    progress("measuring the uploads")
    await measure_hour("an idle hour", archive, partial(asyncio.sleep, 0))
    await measure_hour(f"an hour with {BUSY_CALLS_PER_SECOND} calls and one sign-in a second", archive, busy_second)
    await grow_chain(organisation, archive, points)
    whole = objects_in(archive / "keys") | dict([max(objects_in(archive / "state").items())])
    print_sizes("a new leader's whole state", archive, whole)
    await restore(stack, organisation, work)
