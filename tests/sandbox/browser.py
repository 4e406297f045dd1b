"""Lets the published Playwright server open a page in Chromium, with only the rights that it needs."""

import socket
import ssl
import sys
from contextlib import ExitStack
from pathlib import Path

from world import UNPRIVILEGED, Failure, Node, Session, serve, start

PLAYWRIGHT = "npx -y @playwright/mcp@0.0.86 --headless --no-sandbox --executable-path /usr/bin/chromium"
PAGE = b"<title>Opened in the sandbox</title>"


def respond(connection: socket.socket) -> None:
    connection.recv(1 << 16)
    connection.sendall(b"HTTP/1.0 200 OK\r\nContent-Type: text/html\r\n\r\n" + PAGE)


def main(binary: str, root: Path) -> None:
    listener = socket.create_server(("127.0.0.1", 0))
    serve(listener, respond)
    root.mkdir()
    node = Node(binary, root / "node")
    node.configure('[stdio]\nmode = "confined"')
    with ExitStack() as stack:
        start(node, stack, UNPRIVILEGED)
        address = f"localhost:{listener.getsockname()[1]}"
        flags = ["--stdio", "--unix-sockets", f"--network={address}", "--on-change=note", *trusted_certificates()]
        node.run("server", "add", "browser", *flags, "--", *PLAYWRIGHT.split())
        result = Session(node, "browser", "ann").call("browser_navigate", {"url": f"http://{address}/"})
        if "Opened in the sandbox" not in result:
            raise Failure(f"the browser returned: {result[:2000]}")
    print("Playwright opens a page in Chromium")


def trusted_certificates() -> list[str]:
    """Node.js does not read the system's certificates, which a site's registry may need."""
    file = ssl.get_default_verify_paths().cafile
    return [f"--env=NODE_EXTRA_CA_CERTS: text:{file}"] if file else []


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
