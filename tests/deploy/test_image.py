"""The released image, the Containerfile and the Compose file."""

import json
import os
import shutil
import ssl
import time
from pathlib import Path
from typing import Any

from containers import BRIDGE, Container, Network, unpack, volume, wait_for_cluster
from harness import REPOSITORY, TEST_BINARIES, Results, released, run, version, wait_until
from traffic import Upstream, connect

DATA = "/var/lib/tollbook"


def named_volume(bundle: Path, name: str) -> Path:
    """A new volume, which takes its owner and mode from the image as in Docker."""
    mount_point = (bundle / "rootfs" / DATA.lstrip("/")).stat()
    return volume(name, mount_point.st_uid, mount_point.st_gid, mount_point.st_mode)


def set_up_compose() -> Path:
    """Copies the Compose directory, and creates its secrets and certificates."""
    shutil.copytree(REPOSITORY / "deploy/compose", "compose", ignore=shutil.ignore_patterns("secrets"))
    run("compose/setup")
    return Path("compose").resolve()


def check_serves(bundle: Path, network: Network) -> str:
    """Runs the image's own command, with TLS on both sides of the gateway."""
    secrets = set_up_compose() / "secrets"
    node = Container("node-1", bundle, network, writable={DATA: named_volume(bundle, "data")})
    node.environment = {
        "TOLLBOOK_LISTEN_DATA": "0.0.0.0:7300",
        "TOLLBOOK_TLS_CERTIFICATE": "/run/tls.crt",
        "TOLLBOOK_TLS_KEY": "/run/tls.key",
        "TOLLBOOK_HTTP_PUBLIC_URL": "https://node-1:7300",
    }
    node.read_only = {
        "/run/tls.crt": secrets / "tls.crt",
        "/run/tls.key": secrets / "tls.key",
        # Shows that the gateway reads the CA bundle from where the image has it.
        "/etc/ssl/certs/ca-certificates.crt": secrets / "ca.crt",
    }
    node.start()
    seconds = wait_until("the node is healthy", node.is_healthy)

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(secrets / "tls.crt", secrets / "tls.key")
    network.names["node-2"] = BRIDGE
    url = f"https://node-2:{Upstream(BRIDGE, tls).port}/mcp"
    client = connect(node.tollbook, "--url", url, ca_file=str(secrets / "ca.crt"))
    client.check_allowed_and_denied(f"{node.address}:7300")

    process = Path(f"/proc/{json.loads(run('runc', 'state', node.name))['pid']}")
    assert "Uid:\t65532\t65532" in (process / "status").read_text()
    assert os.statvfs(process / "root").f_flag & os.ST_RDONLY
    assert node.stop() == 0
    node.start()
    wait_until("the node is healthy again", node.is_healthy)
    client.check_allowed_and_denied(f"{node.address}:7300")
    node.tollbook("audit", "verify")
    return f"serves as user 65532 with a read-only root, healthy after {seconds:.1f} s, and keeps its data"


def check_stdio_limits(bundle: Path, network: Network) -> str:
    """The image has no interpreter, so the server runs on the host's Perl and its libraries."""
    machine = os.uname().machine
    libraries = Path(f"/usr/lib/{machine}-linux-gnu")
    loader = next(libraries.glob("ld-linux-*")).name
    perl = [f"/opt/lib/{loader}", "--library-path", "/opt/lib", "/opt/perl", "-I/opt/lib/perl-base", "/opt/server.pl"]
    server = ["--stdio", "--network=none", "--read=/opt", "--home-per-user", "--", *perl]
    shipped = json.loads((REPOSITORY / "deploy/container/seccomp-stdio.json").read_text())
    node = Container("stdio", bundle, network, writable={DATA: named_volume(bundle, "stdio")}, seccomp=shipped)
    node.environment = {"TOLLBOOK_LISTEN_DATA": "0.0.0.0:7300", "TOLLBOOK_STDIO_MODE": "confined"}
    node.environment |= {"TOLLBOOK_STDIO_STRICT": "true", "TOLLBOOK_HTTP_PUBLIC_URL": "http://stdio:7300"}
    node.environment["TOLLBOOK_HTTP_ALLOW_PLAIN_HTTP_FROM_OTHER_MACHINES"] = "true"
    node.read_only = {
        "/opt/lib": libraries,
        "/opt/perl": Path("/usr/bin/perl"),
        "/opt/server.pl": REPOSITORY / "tests/deploy/stdio-server.pl",
    }
    node.start()
    wait_until("the node is healthy", node.is_healthy)
    answer = connect(node.tollbook, *server).refund(5, address=f"{node.address}:7300")
    assert "the token is hidden" in answer, answer
    return "with `seccomp-stdio.json`, a stdio server runs under `strict`"


def image() -> Results:
    archive = released("*.oci.tar")
    assert json.loads(run("skopeo", "inspect", f"oci-archive:{archive}"))["Labels"]
    run("skopeo", "copy", f"docker-archive:{archive}:tollbook:{version()}", "dir:as-docker-archive")
    bundle = unpack()
    assert TEST_BINARIES or archive.stat().st_size <= 40e6, archive.stat().st_size
    yield f"skopeo and umoci accept it; {archive.stat().st_size / 1e6:.1f} MB compressed (limit 40)"

    trusted = ssl.create_default_context(cafile=bundle / "rootfs/etc/ssl/certs/ca-certificates.crt").get_ca_certs()
    assert len(trusted) > 100
    assert not list(bundle.glob("rootfs/**/bin/*sh"))
    yield f"it has {len(trusted)} CA certificates and no shell"

    network = Network()
    yield check_serves(bundle, network)
    yield check_stdio_limits(bundle, network)


def containerfile() -> Results:
    buildah = ["buildah", "--storage-driver=vfs", f"--root={Path.cwd()}/storage", f"--runroot={Path.cwd()}/state"]
    base = run(*buildah, "from", "scratch")
    run(*buildah, "add", base, os.environ["DEBIAN_TAR"], "/")
    run(*buildah, "commit", "--rm", base, "localhost/debian")
    options = ["--isolation=chroot", "--pull-never", "--build-arg=BASE=localhost/debian", "--tag=oci:built:test"]
    file = REPOSITORY / "deploy/container/Containerfile"
    run(*buildah, "build", *options, "--file", file, released("SHA256SUMS").parent)

    built, official = (
        json.loads(run("skopeo", "inspect", "--config", source))["config"]
        for source in ("oci:built:test", f"oci-archive:{released('*.oci.tar')}")
    )
    for key in ("User", "Entrypoint", "Cmd", "ExposedPorts", "Volumes", "StopSignal"):
        assert built[key] == official[key], (key, built[key], official[key])
    yield "Buildah builds it on Debian 12, with the same settings as the released image"
    yield check_serves(unpack("oci:built:test"), Network())


def service_container(project: dict[str, Any], name: str, bundle: Path, network: Network) -> Container:
    service = project["services"][name]
    assert service["image"] == f"tollbook:{version()}"
    assert service["read_only"] and service["cap_drop"] == ["ALL"]
    assert all(port["host_ip"] == "127.0.0.1" for port in service["ports"])
    user, group = map(int, service["user"].split(":"))
    node = Container(name, bundle, network, user=(user, group), environment=service["environment"])
    node.command = ["/usr/bin/tollbook", *service["command"]]
    node.writable = {each["target"]: named_volume(bundle, each["source"]) for each in service["volumes"]}
    node.writable |= {path: volume(f"{name}-tmpfs{path}", 0, 0, 0o1777) for path in service["tmpfs"]}
    for kind in ("configs", "secrets"):
        node.read_only |= {each["target"]: Path(project[kind][each["source"]]["file"]) for each in service[kind]}
    return node


def compose() -> Results:
    directory = set_up_compose()
    project = json.loads(run("docker-compose", "--project-directory", directory, "config", "--format=json"))
    yield "`docker-compose config` accepts the file"

    bundle, network, start = unpack(), Network(), time.monotonic()
    nodes = [service_container(project, name, bundle, network) for name in project["services"]]
    for node in nodes:
        node.start()
    wait_for_cluster(nodes)
    seconds = time.monotonic() - start
    client = connect(nodes[0].tollbook, "--url", Upstream(BRIDGE).url, ca_file=str(directory / "secrets/ca.crt"))
    for node in nodes:
        assert node.attempt(*project["services"][node.name]["healthcheck"]["test"][1:]).returncode == 0
        client.check_allowed_and_denied(f"{node.address}:7300")
    yield f"its {len(nodes)} services form a cluster in {seconds:.1f} s, and each decides calls over TLS"
