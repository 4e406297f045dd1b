"""The RPM, with Debian's rpm: in a scratch root, and in a Debian 12 that systemd-nspawn boots.

Neither has a database of RPM packages, so dependencies are compared but never resolved.
"""

import filecmp
import re
import shutil
from pathlib import Path

from harness import REPOSITORY, TEST_BINARIES, Results, attempt, released, run, version
from test_systemd import CONFIG, DATA, ROOT, Machine, fingerprint
from traffic import Upstream, connect, under_load

UNPACKED = Path("rpm").absolute()
SCRATCH = Path("scratch").absolute()
ENABLED = "etc/systemd/system/multi-user.target.wants/tollbook.service"
SETTINGS = "etc/tollbook/tollbook.toml"
ONLY_DEBIAN = {
    "usr/share/doc/tollbook/changelog.gz",
    "usr/share/doc/tollbook/copyright",
    "usr/share/lintian/overrides/tollbook",
}


def query(*flags: str) -> str:
    return run("rpm", "--dbpath", Path("rpmdb").absolute(), "--query", "--package", released("*.rpm"), *flags)


def unpack(folder: Path) -> Path:
    folder.mkdir()
    script = 'rpm2archive --nocompression - <"$0" | tar --extract --directory "$1"'
    run("bash", "-o", "pipefail", "-c", script, released("*.rpm"), folder)
    return folder


def next_package(tree: Path, name: str) -> Path:
    """Packs the files under a higher version."""
    variables = [f"SOURCE_DATE_EPOCH={query('--queryformat', '%{BUILDTIME}')}", "RPM_PAYLOAD=w1.zstdio"]
    run("env", *variables, REPOSITORY / "deploy/packages/rpm/build", tree, f"{version()}+next", name)
    return Path(name)


def files_in(folder: Path) -> dict[str, Path]:
    return {str(path.relative_to(folder)): path for path in folder.rglob("*") if path.is_file()}


def check_same_files() -> str:
    run("dpkg-deb", "--extract", released("*.deb"), "debian-files")
    debian = {
        name.replace("zsh/vendor-completions", "zsh/site-functions"): path
        for name, path in files_in(Path("debian-files")).items()
        if name not in ONLY_DEBIAN
    }
    ours = files_in(unpack(UNPACKED))
    assert ours.keys() ^ debian.keys() == {"usr/share/licenses/tollbook/LICENSE"}, ours.keys() ^ debian.keys()
    for name, path in debian.items():
        assert filecmp.cmp(path, ours[name], shallow=False), name
        assert path.stat().st_mode == ours[name].stat().st_mode, name
    assert set(query("--queryformat", "[%{FILEUSERNAME}:%{FILEGROUPNAME} ]").split()) == {"root:root"}
    return f"the RPM has the Debian package's {len(debian)} files, with the same content and modes"


def check_metadata() -> str:
    assert query("--queryformat", "%{NAME} %{VERSION} %{BUILDHOST}") == f"tollbook {version()} reproducible"
    assert f"cn /{SETTINGS}" in query("--queryformat", "[%{FILEFLAGS:fflags} %{FILENAMES}\n]").splitlines()
    glibc = re.findall(r"^glibc=(.+)", (REPOSITORY / "deploy/packages/compile").read_text(), re.M)[0]
    requires = query("--requires")
    others = {line for line in requires.splitlines() if not re.match(r"(rpmlib|config|rtld)\(|\S+\.so", line)}
    assert others == {"/bin/sh", "ca-certificates", "coreutils", f"glibc >= {glibc}", "systemd"}, others
    if not TEST_BINARIES:
        newest = max(int(minor) for minor in re.findall(r"GLIBC_2\.(\d+)", requires))
        assert newest <= int(glibc.split(".")[1]), requires
        assert query("--queryformat", "%{PAYLOADCOMPRESSOR}") == "xz"
    return f"the RPM requires glibc {glibc}, systemd and CA certificates, and nothing for its examples"


def create_scratch_root() -> None:
    """A root with only the programs that the package's scripts run while systemd does not."""
    for folder in ("etc", "bin", "dev", "proc", "var/tmp"):
        (SCRATCH / folder).mkdir(parents=True)
    for name in ("sh", "systemctl", "systemd-sysusers"):
        executable = shutil.which(name)
        assert executable, name
        shutil.copy(executable, SCRATCH / "bin")
        for library in re.findall(r"(/\S+) \(0x", run("ldd", executable)):
            target = Path(f"{SCRATCH}{library}")
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(library, target)
    (SCRATCH / "dev/null").touch()


def rpm_in_scratch_root(*arguments: str | Path) -> str:
    command = ["unshare", "--mount", "sh", "-c", 'mount -t proc proc "$0/proc" && exec rpm --root "$0" "$@"']
    done = attempt(*command, SCRATCH, "--dbpath", "/var/lib/rpm", "--nodeps", "--noplugins", *arguments)
    # rpm exits with 0 after most failures of a script.
    assert done.returncode == 0 and not re.search("scriptlet|not found", done.stderr), done
    return done.stdout


def check_scratch_root() -> Results:
    # The later version has another default configuration, and small files in place of the binaries.
    tree = Path(shutil.copytree(UNPACKED, "next", ignore=shutil.ignore_patterns("bin")))
    (tree / "usr/bin").mkdir()
    for name in ("usr/bin/tollbook", "usr/bin/tollbook-verify", SETTINGS):
        (tree / name).write_text("# next\n")
    upgrade = next_package(tree, "next.rpm")
    copy = Path(shutil.copytree(tree, "elsewhere", copy_function=shutil.copy))
    assert filecmp.cmp(upgrade, next_package(copy, "again.rpm"), shallow=False)
    yield "a later build of an RPM, from a copy of its files, has the same bytes"

    create_scratch_root()
    settings, enabled, data = SCRATCH / SETTINGS, SCRATCH / ENABLED, SCRATCH / "var/lib/tollbook"
    rpm_in_scratch_root("--install", released("*.rpm"))
    assert re.search(r"^tollbook:x:\d{3}:.*:/var/lib/tollbook:.*nologin$", (SCRATCH / "etc/passwd").read_text(), re.M)
    assert enabled.is_symlink() and not data.exists()
    yield "installing the RPM creates the system user and enables the service"

    settings.write_text("# edited\n")
    enabled.unlink()
    rpm_in_scratch_root("--upgrade", upgrade)
    assert settings.read_text() == "# edited\n" and Path(f"{settings}.rpmnew").read_text() == "# next\n"
    assert not enabled.is_symlink()
    yield "upgrading the RPM keeps an edited configuration, and leaves a disabled service disabled"

    data.mkdir()
    run("systemctl", "--root", SCRATCH, "enable", "tollbook")
    assert "still holds the audit log" in rpm_in_scratch_root("--erase", "tollbook")
    assert data.exists() and "tollbook" in (SCRATCH / "etc/passwd").read_text()
    assert Path(f"{settings}.rpmsave").read_text() == "# edited\n"
    assert not enabled.is_symlink() and not list(SCRATCH.glob("usr/**/*tollbook*"))
    yield "erasing the RPM keeps the data, the user and an edited configuration"


def without_systemd() -> Results:
    """Part of the suite `files`. It leaves the package's files in UNPACKED."""
    yield check_same_files()
    yield check_metadata()
    yield from check_scratch_root()
    run("rpmlint", "--strict", "--config", REPOSITORY / "deploy/packages/rpm/rpmlint.toml", released("*.rpm"))
    yield "rpmlint reports nothing but the listed exceptions"


def install(machine: Machine, package: Path) -> str:
    shutil.copy(package, ROOT / "srv")
    output = machine.run(f"rpm --upgrade --nodeps --oldpackage --replacepkgs /srv/{package.name}")
    assert "scriptlet" not in output, output
    return output


def check_service(machine: Machine) -> Results:
    package, upgrade = released("*.rpm"), next_package(unpack(UNPACKED), "next.rpm")
    upstream = Upstream("127.0.0.1")
    assert "Tollbook is running" in install(machine, package)
    client = connect(machine.tollbook, "--url", upstream.url)
    client.check_allowed_and_denied()
    assert machine.service("UnitFileState") == "enabled"
    assert machine.run("stat --format='%U %G %a' /var/lib/tollbook") == "tollbook tollbook 700"
    yield "the installation starts a node, whose data only its own user can read"

    pid = machine.service("MainPID")
    with under_load(client) as load:
        install(machine, upgrade)
    assert machine.service("MainPID") != pid and machine.service("UnitFileState") == "enabled"
    assert machine.run(f"readlink /proc/{machine.service('MainPID')}/exe") == "/usr/bin/tollbook"
    machine.run("tollbook-verify /var/lib/tollbook")
    yield f"upgrade under load: {load.check(upstream)}; the audit log verifies"

    pid = machine.service("MainPID")
    machine.run("systemctl disable tollbook")
    install(machine, package)
    assert machine.service("MainPID") not in (pid, "0")
    machine.run("systemctl stop tollbook")
    install(machine, upgrade)
    assert (machine.service("ActiveState"), machine.service("UnitFileState")) == ("inactive", "disabled")
    yield "an upgrade restarts a disabled service only if it is running"

    machine.run("systemctl enable --now tollbook")
    assert "still holds the audit log" in machine.run("rpm --erase tollbook")
    assert machine.service("ActiveState") == "inactive"
    assert not CONFIG.parent.exists() and not (ROOT / ENABLED).is_symlink()
    before = fingerprint(DATA)
    machine.run("systemctl mask tollbook")
    install(machine, package)
    assert machine.service("ActiveState") == "inactive" and fingerprint(DATA) == before
    machine.run("systemctl unmask tollbook; systemctl enable --now tollbook")
    client.check_allowed_and_denied()
    yield "erasing stops the node; a new installation leaves a masked service alone, and then serves the old grants"


def under_systemd() -> Results:
    machine = Machine()
    try:
        yield from check_service(machine)
    finally:
        machine.power_off()
