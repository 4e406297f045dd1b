"""The Debian package, in a Debian 12 that systemd-nspawn boots."""

import os
import re
import shutil
import socket
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from harness import REPOSITORY, Completed, Results, attempt, check_demo, released, run, succeeded, version, wait_until
from traffic import Client, Upstream, connect, under_load

ROOT = Path("debian")
CONFIG = ROOT / "etc/tollbook/tollbook.toml"
DATA = ROOT / "var/lib/tollbook"


class Machine:
    """A booted system. By default it shares the suite's network namespace, which has only loopback."""

    def __init__(self, root: Path = ROOT, launcher: Sequence[str] = ()) -> None:
        if not root.exists():
            root.mkdir()
            run("tar", "--extract", "--file", os.environ["DEBIAN_TAR"], "--directory", root)
        command = [*launcher, "systemd-nspawn", "--register=no", "--keep-unit", "--link-journal=no"]
        command += ["--resolv-conf=off", "--console=passive", "--boot", f"--directory={root}"]
        # An ordinary machine has these calls; systemd-nspawn 252 leaves them out by default.
        command += ["--system-call-filter=landlock_create_ruleset landlock_add_rule landlock_restrict_self"]
        with Path("boot.log").open("a") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.init = ""
        wait_until("systemd runs", self.find_init)
        wait_until("it has booted", lambda: self.attempt("systemctl is-active multi-user.target").returncode == 0)

    def find_init(self) -> str:
        assert self.process.poll() is None, "systemd-nspawn has exited"
        self.init = attempt("pgrep", "--parent", str(self.process.pid), "--exact", "systemd").stdout.strip()
        return self.init

    def enter(self) -> list[str]:
        environment = ["PATH=/usr/sbin:/usr/bin", "HOME=/root", "DEBIAN_FRONTEND=noninteractive"]
        return ["nsenter", "--all", f"--target={self.init}", "/usr/bin/env", "--ignore-environment", *environment]

    def attempt(self, script: str) -> Completed:
        return attempt(*self.enter(), "bash", "-ec", f"exec 2>&1; {script}")

    def run(self, script: str) -> str:
        return succeeded(self.attempt(script))

    def tollbook(self, *arguments: str, stdin: str = "") -> str:
        return run(*self.enter(), "tollbook", *arguments, stdin=stdin)

    def service(self, name: str) -> str:
        return self.run(f"systemctl show --property={name} --value tollbook")

    def install(self, package: Path) -> str:
        shutil.copy(package, ROOT / "srv")
        return self.run(f"apt-get install --yes --reinstall /srv/{package.name}")

    def exposure(self) -> float:
        report = self.run("systemd-analyze security --no-pager tollbook")
        exposure = float(re.findall(r"Overall exposure level for \S+ ([\d.]+)", report)[0])
        assert exposure <= 2, report
        return exposure

    def power_off(self) -> None:
        Path("journal.log").write_text(self.attempt("journalctl --no-pager --unit tollbook").stdout)
        self.process.terminate()
        self.process.wait(120)


def next_package() -> Path:
    """The same files under a higher version."""
    run("dpkg-deb", "--raw-extract", released("*.deb"), "next")
    run("sed", "--in-place", "s/^Version: .*/&+next/", "next/DEBIAN/control")
    run("dpkg-deb", "-Znone", "--build", "next", "next.deb")
    return Path("next.deb")


def fingerprint(directory: Path) -> dict[Path, tuple[int, int, bytes]]:
    return {
        path: (path.stat().st_mode, path.stat().st_uid, path.read_bytes() if path.is_file() else b"")
        for path in directory.rglob("*")
    }


def check_reload(machine: Machine, client: Client) -> Results:
    original, pid = CONFIG.read_text(), machine.service("MainPID")
    renamed = Client(client.endpoint.replace("127.0.0.1", "mcp.example.com"), client.token)
    assert "refunded" not in renamed.refund(5, address="127.0.0.1:7300")
    good = f'{original}\n[http]\nallowed_hosts = ["mcp.example.com"]\n'
    CONFIG.write_text(good)
    machine.run("tollbook config check; systemctl reload tollbook")
    renamed.check_allowed_and_denied("127.0.0.1:7300")
    yield "reload applies a new allowed host"

    bad = f"{original}\n[http]\nallowed_hosts = 7\n"
    line = re.compile(rf"tollbook\.toml.{{0,10}}\b{len(bad.splitlines())}\b")
    CONFIG.write_text(bad)
    assert machine.attempt("systemctl reload tollbook").returncode != 0
    wait_until("the journal names the line", lambda: line.search(machine.run("journalctl --unit tollbook")), 10)
    CONFIG.write_text(f'{original}\n[listen]\ndata = "127.0.0.1:7400"\n')
    refused = machine.attempt("tollbook config reload")
    assert refused.returncode != 0 and "listen.data" in refused.stdout, refused
    assert machine.service("MainPID") == pid
    renamed.check_allowed_and_denied("127.0.0.1:7300")
    CONFIG.write_text(good)
    yield "a bad file is refused with its line, a new port is named as needing a restart, and the node serves on"


def seconds_to_restart(machine: Machine, client: Client, signal: str) -> float:
    pid = machine.service("MainPID")
    machine.run(f"kill -{signal} {pid}")
    seconds = wait_until(
        "systemd has restarted the node",
        lambda: machine.service("MainPID") not in (pid, "0") and machine.service("ActiveState") == "active",
    )
    client.check_allowed_and_denied()
    return seconds


def check_busy_port(machine: Machine, client: Client) -> str:
    machine.run("systemctl stop tollbook")
    with socket.create_server(("127.0.0.1", 7300)):
        machine.run("systemctl start --no-block tollbook")
        wait_until("systemd has tried again and again", lambda: int(machine.service("NRestarts")) > 6)
    wait_until("the node has started", lambda: machine.service("ActiveState") == "active")
    client.check_allowed_and_denied()
    return "a node whose port was in use starts by itself once the port is free"


def check_overrides(machine: Machine, client: Client) -> Results:
    override = ROOT / "etc/systemd/system/tollbook.service.d/override.conf"
    override.parent.mkdir()
    capabilities = "CapabilityBoundingSet=CAP_NET_BIND_SERVICE\nAmbientCapabilities=CAP_NET_BIND_SERVICE"
    low_port = f"PrivateUsers=no\n{capabilities}\nEnvironment=TOLLBOOK_LISTEN_DATA=127.0.0.1:443"
    override.write_text(f"[Service]\n{low_port}\n")
    machine.run("systemctl daemon-reload; systemctl restart tollbook")
    client.check_allowed_and_denied("127.0.0.1:443")
    yield "the documented override allows port 443"

    override.write_text("[Service]\nWatchdogSec=4\n")
    machine.run("systemctl daemon-reload; systemctl restart tollbook")
    pid = machine.service("MainPID")
    time.sleep(9)
    assert machine.service("MainPID") == pid
    seconds = seconds_to_restart(machine, client, "STOP")
    shutil.rmtree(override.parent)
    machine.run("systemctl daemon-reload; systemctl reset-failed tollbook; systemctl restart tollbook")
    yield f"a watchdog of 4 s leaves an idle node alone, and replaces a frozen one in {seconds:.1f} s"


def check_upgrade(machine: Machine, client: Client, upstream: Upstream) -> str:
    package, pid, config = next_package(), machine.service("MainPID"), CONFIG.read_text()
    with under_load(client) as load:
        machine.install(package)
    assert machine.service("MainPID") != pid and CONFIG.read_text() == config
    assert machine.run(f"readlink /proc/{machine.service('MainPID')}/exe") == "/usr/bin/tollbook"
    assert '"unknown"' not in machine.tollbook("audit", "search", "--kind", "outcome", "--output", "jsonl")
    machine.run("tollbook-verify /var/lib/tollbook")
    return f"upgrade under load: {load.check(upstream)}; the audit log verifies"


def check_stdio(machine: Machine) -> str:
    shutil.copy(REPOSITORY / "tests/deploy/stdio-server.pl", ROOT / "srv")
    CONFIG.write_text(CONFIG.read_text() + '[programs]\nmode = "confined"\n')
    machine.run(
        "install -D -m 644 -t /etc/systemd/system/tollbook.service.d /usr/share/doc/tollbook/examples/stdio.conf;"
        "systemctl daemon-reload; systemctl restart tollbook"
    )
    answer = connect(machine.tollbook, "--stdio", "--", "perl", "/srv/stdio-server.pl", name="stdio").refund(5)
    assert "the token is hidden" in answer, answer
    limits = ["--network=localhost:7301", "--private-network=127.0.0.0/8", "--read=none", "--home-per-user"]
    limited = connect(machine.tollbook, "--stdio", *limits, "--", "perl", "/srv/stdio-server.pl", name="limited")
    answer = limited.refund(5)
    assert "the settings are unreadable" in answer, answer
    recorded = "tollbook audit search --kind connection --output jsonl | grep own_address"
    machine.run(f"timeout 20 sh -c 'until {recorded}; do sleep 0.2; done'")
    return f"with the drop-in, a stdio server runs in its sandbox, also with limits; exposure {machine.exposure()}"


def check_purge(machine: Machine, client: Client) -> Results:
    output = machine.run("apt-get purge --yes tollbook")
    assert "/var/lib/tollbook still holds the audit log" in output, output
    assert machine.service("ActiveState") == "inactive"
    assert not CONFIG.parent.exists() and not (ROOT / "usr/bin/tollbook").exists()
    assert not list(ROOT.glob("etc/systemd/system/*.wants/tollbook.service"))
    machine.install(released("*.deb"))
    client.check_allowed_and_denied()
    yield "purge keeps the data and says so; a new installation serves the old grants"


def check_newer_data(machine: Machine) -> str:
    machine.run("apt-get purge --yes tollbook")
    (DATA / "db/FORMAT").write_text("999\n")
    before = fingerprint(DATA)
    output = machine.install(released("*.deb"))
    assert "TB-NODE-OLD" in output, output
    assert (machine.service("ActiveState"), machine.service("NRestarts")) == ("failed", "0")
    assert fingerprint(DATA) == before
    return f"over a newer data directory it refuses to start, says why, and changes none of {len(before)} files"


def check_configured_first(machine: Machine) -> str:
    machine.run("apt-get purge --yes tollbook; rm -r /var/lib/tollbook; userdel tollbook; systemctl mask tollbook")
    machine.install(released("*.deb"))
    assert not DATA.exists()
    # Remove the comment signs from the shipped file, except from what needs other files or machines.
    examples = re.sub(r"^#(?=[\[a-z])(?!data|certif|key|ca_file|nodes|secret)", "", CONFIG.read_text(), flags=re.M)
    CONFIG.write_text(examples)
    machine.run("systemctl unmask tollbook; systemctl enable --now tollbook; tollbook status")
    assert "example.com/" in (DATA / "trust.policy").read_text()
    return "a masked service lets the operator configure the node before its first start"


def check_tarball(machine: Machine) -> str:
    machine.run("apt-get purge --yes tollbook; rm -r /var/lib/tollbook; userdel tollbook")
    shutil.copy(released("tollbook-[0-9]*-linux-*.tar.gz"), ROOT / "srv")
    machine.run(
        "tar -xf /srv/tollbook-*.tar.gz -C /usr/local --strip-components=1 --no-overwrite-dir;"
        "install -D -m 644 -t /etc/tollbook /usr/local/share/doc/tollbook/examples/tollbook.toml;"
        "systemd-sysusers; systemctl daemon-reload; systemctl enable --now tollbook; /usr/local/bin/tollbook status"
    )
    check_demo(machine.run("/usr/local/bin/tollbook demo"))
    return "the tarball's unit starts a node too, and its demo passes"


def checks(machine: Machine) -> Results:
    assert machine.attempt("command -v cc gcc g++ clang rustc").returncode != 0
    upstream, start = Upstream("127.0.0.1"), time.monotonic()
    machine.install(released("*.deb"))
    client = connect(machine.tollbook, "--url", upstream.url)
    client.check_allowed_and_denied()
    seconds = time.monotonic() - start
    assert seconds <= 60 and len(upstream.calls) == 1, (seconds, upstream.calls)
    yield f"installed without a compiler; first allowed and first denied call after {seconds:.1f} s (limit 60)"

    check_demo(machine.run("runuser --user nobody -- tollbook demo"))
    yield "the demo passes for an unprivileged user, beside the running service"

    assert machine.run("systemd-analyze verify --man=no tollbook.service") == ""
    assert machine.service("UnitFileState") == "enabled" and version() in machine.tollbook("version")
    yield f"systemd-analyze security: {machine.exposure()} (limit 2)"

    machine.run("tollbook status; tollbook doctor --bundle /root/bundle.tar; tollbook backup create /root/backup")
    assert machine.run("find /var/lib/tollbook ! -user tollbook") == ""
    machine.run("ls /usr/share/man/man1/tollbook.1.gz; . /usr/share/bash-completion/completions/tollbook")
    yield "status, doctor and backup work as root and leave no files of root in the data directory"

    yield from check_reload(machine, client)
    yield f"after kill -9 the node serves again in {seconds_to_restart(machine, client, 'KILL'):.1f} s"
    yield check_busy_port(machine, client)
    yield from check_overrides(machine, client)
    yield check_upgrade(machine, client, upstream)
    yield check_stdio(machine)
    yield from check_purge(machine, client)
    yield check_newer_data(machine)
    yield check_configured_first(machine)
    yield check_tarball(machine)


def systemd() -> Results:
    machine = Machine()
    try:
        yield from checks(machine)
    finally:
        machine.power_off()
