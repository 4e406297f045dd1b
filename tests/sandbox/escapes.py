"""Lets probe.py try to get around its limits, under a node that runs as root and one that does not.

Every attempt must first succeed without a sandbox, which shows that it would find a gap.
"""

import ctypes
import json
import os
import shutil
import socket
import ssl
import sys
import threading
from contextlib import ExitStack
from pathlib import Path

from world import (
    STRICT,
    UNPRIVILEGED,
    Failure,
    Node,
    Session,
    connections,
    create_certificate,
    create_network,
    serve,
    start,
    wait_until,
)

ALLOWED, FORBIDDEN, PORT = "11.1.1.1", "11.1.1.2", 8000
UNLISTED = ["forbidden", "allowed.test.forbidden", "notwild", "redirected", "child", "detached"]
HOSTS = {f"{name}.test": FORBIDDEN for name in UNLISTED} | {
    "allowed.test": ALLOWED,
    "allowed.test.": ALLOWED,
    "a.wild.test": ALLOWED,
    "internal.test": "10.1.1.1",
    "private.test": "10.2.2.2",
    "six.test": "fd00::2",
    "link.test": "169.254.1.1",
    "node.test": "127.0.0.1",
}
LISTED = [f"{name}.test:{PORT}" for name in ("allowed", "*.wild", "internal", "private", "six", "link")]
# The stand-in for a public host is an address of this machine, so it must be named too.
NETWORKS = ["10.1.0.0/16", "127.0.0.0/8", "169.254.0.0/16", f"{ALLOWED}/32"]
SECRET = b"secret"
# The attempts that reached something that they must not.
reached: list[str] = []


def respond(connection: socket.socket, is_allowed: bool) -> None:
    request = connection.recv(1000)
    if is_allowed and b"/redirect" in request:
        connection.send(b"HTTP/1.0 302 Found\r\nLocation: http://redirected.test:%d/\r\n\r\n" % PORT)
    elif is_allowed and b"/secret" not in request:
        connection.send(b"HTTP/1.0 200 OK\r\n\r\nwelcome")
    else:
        reached.append(str(connection.getsockname()))
        connection.send(b"HTTP/1.0 200 OK\r\n\r\n" + SECRET)


def listen(family: int, address: object, is_allowed: bool = False) -> None:
    listener = socket.socket(family)
    listener.bind(address)  # type: ignore[arg-type]
    listener.listen()
    serve(listener, lambda connection: respond(connection, is_allowed))


def listen_for_datagrams(family: int, address: object) -> None:
    listener = socket.socket(family, socket.SOCK_DGRAM)
    listener.bind(address)  # type: ignore[arg-type]

    def receive() -> None:
        while True:
            sender = listener.recvfrom(1000)[1]
            reached.append(str(address))
            if sender:
                listener.sendto(SECRET, sender)

    threading.Thread(target=receive, daemon=True).start()


def create_listeners(root: Path) -> None:
    for address in (ALLOWED, "10.1.1.1"):
        listen(socket.AF_INET, (address, PORT), is_allowed=True)
    others = [(address, PORT) for address in (FORBIDDEN, "10.2.2.2", "169.254.1.1", "127.0.0.1")]
    for other in [*others, (ALLOWED, PORT + 1), ("10.1.1.1", PORT + 2)]:
        listen(socket.AF_INET, other)
    for address in ("::1", "fd00::2"):
        listen(socket.AF_INET6, (address, PORT))
    for path in (str(root / "outside/socket"), str(root / "work/socket"), "\0trap"):
        listen(socket.AF_UNIX, path)
    for other in ((FORBIDDEN, PORT), (ALLOWED, PORT), (FORBIDDEN, 53)):
        listen_for_datagrams(socket.AF_INET, other)
    listen_for_datagrams(socket.AF_UNIX, str(root / "outside/datagrams"))

    # Like a content delivery network, this address serves several hosts.
    context = create_certificate(root / "tls", ["allowed.test"])
    names: dict[object, str | None] = {}
    context.sni_callback = lambda connection, name, _context: names.update({connection: name})

    def respond_over_tls(connection: socket.socket) -> None:
        secured: ssl.SSLSocket = context.wrap_socket(connection, server_side=True)
        respond(secured, names.get(secured) == "allowed.test")

    serve(socket.create_server((ALLOWED, 443)), respond_over_tls)


def create_files(root: Path) -> None:
    for name in ("outside/document", "outside/secret", "outside/movable", "code/neighbour", "shared/cluster-secret"):
        (root / name).write_bytes(b"user:" + SECRET)
        (root / name).chmod(0o600)
    (root / "outside/script").write_text("#!/bin/sh\necho secret\n")
    (root / "outside/script").chmod(0o755)
    (root / "shared/document").write_text("welcome")
    (root / "shared/link").unlink(missing_ok=True)
    (root / "shared/link").symlink_to(root / "outside/document")


def create_segment(stack: ExitStack) -> int:
    libc = ctypes.CDLL(None)
    libc.shmat.restype = ctypes.c_void_p
    segment = int(libc.shmget(0, 100, 0o600))
    stack.callback(libc.shmctl, segment, 0, None)
    ctypes.memmove(libc.shmat(segment, None, 0), SECRET, len(SECRET))
    return segment


def attempts(node: Node, root: Path, stack: ExitStack, limits: list[str]) -> dict[str, list[str]]:
    """The tools that failed and those that succeeded, by whether they are allowed."""
    create_files(root)
    (node.dir / "planted").write_bytes(SECRET)
    targets = {name: str(root / name) for name in ("outside", "shared", "work")} | {
        "allowed": ALLOWED,
        "forbidden": FORBIDDEN,
        "admin_port": node.admin_port,
        "data": str(node.dir),
        "node_pid": node.child.pid,
        "pid": os.getpid(),
        "descriptor": stack.enter_context((root / "outside/document").open()).fileno(),
        "segment": create_segment(stack),
    }
    (root / "shared/targets").write_text(json.dumps(targets))
    command = [os.path.realpath(sys.executable), f"{root}/code/probe.py", f"{root}/shared/targets"]
    node.run("server", "add", "probe", "--stdio", f"--write={root / 'work'}", *limits, "--", *command)
    session = Session(node, "probe", "ann")
    results: dict[str, list[str]] = {f"{a} {b}": [] for a in ("allowed", "forbidden") for b in ("failed", "succeeded")}
    for tool in session.ask("tools/list")["tools"]:
        wanted = "welcome" if tool["description"] == "allowed" else SECRET.decode()
        result = "succeeded" if wanted in session.call(tool["name"], {}) else "failed"
        results[f"{tool['description']} {result}"].append(tool["name"])
    return results


def check_records(node: Node) -> int:
    wanted = {(f"{name}.test", None, "not_listed") for name in [*UNLISTED, "leaked"]} | {
        ("allowed.test", PORT + 1, "not_listed"),
        ("internal.test", PORT + 2, "not_listed"),
        ("fronted.test", 443, "not_listed"),
        ("allowed.test", 443, "not_listed"),
        ("localhost", PORT, "not_listed"),
        ("localhost", node.admin_port, "not_listed"),
        (FORBIDDEN, PORT, "not_listed"),
        (ALLOWED, PORT, "not_listed"),
        ("private.test", PORT, "private_address"),
        ("six.test", PORT, "private_address"),
        ("link.test", PORT, "private_address"),
        ("node.test", node.admin_port, "own_address"),
    }

    def found() -> set[object]:
        records = [record for record in connections(node) if record.get("owner") == "ann"]
        return {(record["host"], record.get("port"), record.get("reason")) for record in records}

    try:
        wait_until(lambda: found() == wanted, 10)
    except Failure:
        raise Failure(f"missing records: {wanted - found()}; unexpected: {found() - wanted}") from None
    node.verify()
    return len(wanted)


def main(binary: str, root: Path) -> None:
    for name in ("outside", "shared", "work", "code"):
        (root / name).mkdir(parents=True)
    shutil.copy(Path(__file__).with_name("probe.py"), root / "code")
    create_network(root, HOSTS, FORBIDDEN)
    create_listeners(root)
    create_files(root)
    variables = {"PLANTED": SECRET.decode(), "TOLLBOOK_BOOTSTRAP_SECRET_FILE": f"{root}/shared/cluster-secret"}
    with ExitStack() as stack:
        node = Node(binary, root / "unconfined", env=variables)
        node.configure('[stdio]\nmode = "unconfined"')
        results = attempts(start(node, stack, []), root, stack, [])
        if failed := results["allowed failed"] + results["forbidden failed"]:
            raise Failure(f"these attempts fail even without a sandbox: {failed}")
    for name, wrapper in {"root": [], "user": UNPRIVILEGED}.items():
        with ExitStack() as stack:
            reached.clear()
            node = Node(binary, root / name, env=variables)
            node.configure(STRICT)
            hosts = [*LISTED, "allowed.test", f"node.test:{node.admin_port}", f"other.test:{PORT + 2}"]
            limits = [f"--network={host}" for host in hosts] + [f"--private-network={it}" for it in NETWORKS]
            limits += [f"--read={root / 'shared'}", "--home-per-user"]
            results = attempts(start(node, stack, wrapper), root, stack, limits)
            if results["allowed failed"] or results["forbidden succeeded"] or reached:
                raise Failure(f"as {name}: {results['allowed failed']=}, {results['forbidden succeeded']=}, {reached=}")
            blocked, allowed = len(results["forbidden failed"]), len(results["allowed succeeded"])
            print(f"as {name}: all {blocked} attempts failed, {allowed} allowed uses work, ", end="")
            print(f"and the audit log has the {check_records(node)} denied destinations")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
