"""The files of a release, and the two ways to install without a package."""

import json
import os
import shutil
import tomllib
from pathlib import Path

import license_texts
import test_rpm
from containers import Container, Network, unpack, volume
from harness import REPOSITORY, TEST_BINARIES, Results, check_demo, released, run, version


def check_crates_without_license_file() -> str:
    crate = Path("example-1.0")
    crate.mkdir()
    allowed = tomllib.loads((REPOSITORY / "deny.toml").read_text())["licenses"]["allow"]
    for name in allowed:
        holder, text = license_texts.of_crate(crate, name, [])
        assert holder == "Copyright (c) the authors of example-1.0" and "warrant" in text.lower(), name

    (crate / "NOTICE").write_text("A notice")
    holder, mit, zlib, notice = license_texts.of_crate(crate, "(MIT OR GPL-2.0-only) AND Zlib", ["Ann", "Bo"])
    assert (holder, notice) == ("Copyright (c) Ann, Bo", "A notice")
    assert mit.startswith("Permission is hereby granted") and "Altered source versions" in zlib

    (crate / "LICENSES").mkdir()
    (crate / "LICENSES/MIT.txt").write_text("Its own text")
    assert license_texts.of_crate(crate, "MIT", []) == ["Its own text", "A notice"]
    return f"a crate without a licence file gets the standard text of any of the {len(allowed)} allowed licences"


def files() -> Results:
    dist = released("SHA256SUMS").parent
    checked = run("env", "--chdir", dist, "sha256sum", "--check", "SHA256SUMS").splitlines()
    assert len(checked) == len(list(dist.iterdir())) - 1, checked
    yield f"SHA256SUMS covers all {len(checked)} files"

    components = {each["name"] for each in json.loads(released("*.cdx.json").read_text())["components"]}
    licenses = released("THIRD-PARTY-LICENSES.txt").read_text()
    assert {"rocksdb", "lz4", "zstd", "mimalloc", "llvm-libcxx", "libc6", "rustls"} <= components
    assert not {"proptest", "jni"} & components, "the SBOM lists code that is not shipped"
    unlicensed = [name for name in components if not name.startswith("tollbook") and f"\n{name} " not in licenses]
    assert not unlicensed, unlicensed
    yield f"the SBOM has {len(components)} components, each with its licence text"
    yield check_crates_without_license_file()

    run("lintian", "--allow-root", "--fail-on", "error,warning", released("*.deb"))
    yield "lintian reports no error and no warning"
    yield from test_rpm.without_systemd()
    yield f"the demo passes from the unpacked RPM: {demo_without_checkout(test_rpm.UNPACKED / 'usr/bin/tollbook')}"
    if TEST_BINARIES:
        return

    Path("empty").mkdir()
    shutil.copy(released("tollbook-verify-*"), "empty/tollbook-verify")
    Path("empty/tollbook-verify").chmod(0o755)
    assert version() in run("chroot", "empty", "/tollbook-verify", "--version")
    yield "tollbook-verify runs in an empty root"

    run("dpkg-deb", "--extract", released("*.deb"), "deb")
    run("tar", "--extract", "--file", released("tollbook-debug-*"), "--directory", "deb/usr/bin")
    binary, symbols = (run("readelf", "--notes", f"deb/usr/bin/{name}") for name in ("tollbook", "tollbook.debug"))
    assert "Build ID" in binary and binary == symbols
    yield "the debug symbols have the binary's build ID"


def demo_without_checkout(binary: Path) -> str:
    """Runs the demo with the checkout hidden, and returns the binary's version."""
    hidden = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs tmpfs "$0" && exec "$@"', str(REPOSITORY)]
    check_demo(run(*hidden, "env", "--ignore-environment", binary, "demo"))
    return run(binary, "version")


def tarball() -> Results:
    run("tar", "--extract", "--file", released("tollbook-[0-9]*-linux-*.tar.gz"))
    (binary,) = Path.cwd().glob("tollbook-*/bin/tollbook")
    yield f"the demo passes outside the checkout: {demo_without_checkout(binary)}, {binary.stat().st_size / 1e6:.1f} MB"
    if TEST_BINARIES:
        return

    # Only the bundle's configuration is used: its root is replaced by glibc 2.28 and the binary.
    bundle = unpack()
    shutil.rmtree(bundle / "rootfs")
    (libraries,) = Path(os.environ["OLD_GLIBC"]).glob("*/sysroot/lib64")
    assert (libraries / "libc-2.28.so").exists()
    shutil.copytree(libraries, bundle / "rootfs/lib64", symlinks=True)
    shutil.copytree(binary.parent, bundle / "rootfs/usr/bin")
    demo = Container("old-glibc", bundle, Network(), command=["tollbook", "demo"])
    demo.environment = {"LD_LIBRARY_PATH": "/lib64"}
    demo.writable = {"/tmp": volume("tmp", 0, 0, 0o1777)}
    demo.start()
    assert demo.process.wait(180) == 0
    check_demo(demo.log())
    yield "the demo passes on glibc 2.28"


def cargo_install() -> Results:
    binary = Path(os.environ["CARGO_INSTALLED"])
    assert binary.exists(), "`cargo install` failed; its messages are above"
    assert os.environ["COMMIT"][:12] in run(binary, "version"), "the binary is of another commit"
    yield f"the demo passes outside the checkout: {demo_without_checkout(binary)}"
