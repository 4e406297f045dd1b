"""Writes the OCI image archive. It needs neither a container engine nor root.

The image has two layers: glibc with the CA certificates, and Tollbook. It has no shell.
deploy/container/Containerfile builds the same image on another base; keep the two in step.
"""

import argparse
import gzip
import hashlib
import io
import json
import os
import re
import subprocess
import tarfile
from datetime import UTC, datetime
from pathlib import Path, PurePosixPath
from typing import Any

import debs

USER = 65532
EPOCH = int(os.environ.get("SOURCE_DATE_EPOCH", "0"))
MEDIA_TYPE = "application/vnd.oci.image."
GLIBC = re.compile(r"(usr/)?lib/[^/]+/(ld-linux[^/]*|lib(c|dl|m|pthread|resolv|rt|util)\.so\.\d)")


class Archive:
    """A tar archive whose bytes depend only on what is added."""

    def __init__(self) -> None:
        self.entries: dict[str, tuple[tarfile.TarInfo, bytes]] = {}

    def add(self, path: str, data: bytes = b"", mode: int = 0o644) -> tarfile.TarInfo:
        """Adds a file, and any parent directories that are missing."""
        parent = str(PurePosixPath(path).parent)
        if parent != "." and parent not in self.entries:
            self.add_directory(parent)
        entry = tarfile.TarInfo(path)
        entry.size, entry.mode, entry.mtime = len(data), mode, EPOCH
        self.entries[path] = (entry, data)
        return entry

    def add_directory(self, path: str, mode: int = 0o755, owner: int = 0) -> None:
        entry = self.add(path, mode=mode)
        entry.type, entry.uid, entry.gid = tarfile.DIRTYPE, owner, owner

    def add_link(self, path: str, target: str) -> None:
        entry = self.add(path, mode=0o777)
        entry.type, entry.linkname = tarfile.SYMTYPE, target

    def to_bytes(self) -> bytes:
        out = io.BytesIO()
        with tarfile.open(fileobj=out, mode="w") as archive:
            for path in sorted(self.entries):
                entry, data = self.entries[path]
                archive.addfile(entry, io.BytesIO(data))
        return out.getvalue()


def interpreter_of(binary: Path) -> str:
    """The path of the dynamic loader that the binary asks for."""
    headers = subprocess.check_output(["readelf", "--string-dump=.interp", binary], text=True)
    return headers.split()[-1]


def base_layer(downloads: Path, interpreter: str) -> Archive:
    layer = Archive()
    files: dict[str, bytes] = {}
    for name, package in debs.in_image(downloads).items():
        files |= package.files()
        # Vulnerability scanners look here in images that have no dpkg.
        layer.add(f"var/lib/dpkg/status.d/{name}", f"{package.control()}\n".encode())
        copyright_file = f"usr/share/doc/{name}/copyright"
        layer.add(copyright_file, files[copyright_file])

    for path in filter(GLIBC.fullmatch, files):
        layer.add(path, files[path], 0o755)
        if PurePosixPath(path).name == PurePosixPath(interpreter).name:
            layer.add_link(interpreter.lstrip("/"), f"/{path}")
    certificates = [
        data.rstrip() + b"\n"
        for path, data in sorted(files.items())
        if path.startswith("usr/share/ca-certificates/mozilla/")
    ]
    layer.add("etc/ssl/certs/ca-certificates.crt", b"".join(certificates))
    layer.add("etc/os-release", files["usr/lib/os-release"])
    layer.add("etc/debian_version", files["etc/debian_version"])
    layer.add("etc/nsswitch.conf", b"passwd: files\ngroup: files\nhosts: files dns\n")
    users = f"root:x:0:0::/:/sbin/nologin\ntollbook:x:{USER}:{USER}::/var/lib/tollbook:/sbin/nologin\n"
    layer.add("etc/passwd", users.encode())
    layer.add("etc/group", f"root:x:0:\ntollbook:x:{USER}:\n".encode())
    layer.add_directory("tmp", 0o1777)
    return layer


def tollbook_layer(release: Path) -> Archive:
    layer = Archive()
    layer.add("usr/bin/tollbook", (release / "bin/tollbook").read_bytes(), 0o755)
    for name in ("LICENSE", "NOTICE", "THIRD-PARTY-LICENSES.txt"):
        path = f"share/doc/tollbook/{name}"
        layer.add(f"usr/{path}", (release / path).read_bytes())
    layer.add_directory("var/lib/tollbook", 0o700, USER)
    return layer


def configuration(version: str, commit: str, layers: list[bytes]) -> dict[str, Any]:
    return {
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine],
        "os": "linux",
        "created": datetime.fromtimestamp(EPOCH, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        "config": {
            "User": f"{USER}:{USER}",
            # A subdirectory, because the root of a volume often belongs to another user.
            "Env": ["PATH=/usr/local/bin:/usr/bin:/bin", "TOLLBOOK_DIR=/var/lib/tollbook/data"],
            "Entrypoint": ["/usr/bin/tollbook"],
            "Cmd": ["serve", "--init"],
            "WorkingDir": "/",
            "ExposedPorts": {"7300/tcp": {}, "7302/udp": {}},
            "Volumes": {"/var/lib/tollbook": {}},
            "StopSignal": "SIGTERM",
            "Labels": {
                "org.opencontainers.image.title": "Tollbook",
                "org.opencontainers.image.description": "MCP gateway with a tamper-evident audit log",
                "org.opencontainers.image.licenses": "Apache-2.0",
                "org.opencontainers.image.version": version,
                "org.opencontainers.image.revision": commit,
            },
        },
        "rootfs": {"type": "layers", "diff_ids": [digest(layer) for layer in layers]},
        "history": [{"created_by": "glibc and CA certificates"}, {"created_by": "tollbook"}],
    }


def digest(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def layout(version: str, commit: str, layers: list[bytes]) -> Archive:
    out = Archive()

    def blob(kind: str, data: bytes) -> dict[str, Any]:
        out.add(blob_path(digest(data)), data)
        return {"mediaType": MEDIA_TYPE + kind, "digest": digest(data), "size": len(data)}

    def blob_path(name: str) -> str:
        return f"blobs/{name.replace(':', '/')}"

    config = blob("config.v1+json", json.dumps(configuration(version, commit, layers)).encode())
    packed = [blob("layer.v1.tar+gzip", gzip.compress(layer, mtime=0)) for layer in layers]
    kind = "manifest.v1+json"
    manifest = {"schemaVersion": 2, "mediaType": MEDIA_TYPE + kind, "config": config, "layers": packed}
    entry = blob(kind, json.dumps(manifest).encode())
    entry["annotations"] = {
        "org.opencontainers.image.ref.name": version,
        "io.containerd.image.name": f"docker.io/library/tollbook:{version}",
    }
    index = {"schemaVersion": 2, "mediaType": MEDIA_TYPE + "index.v1+json", "manifests": [entry]}
    out.add("index.json", json.dumps(index).encode())
    out.add("oci-layout", b'{"imageLayoutVersion":"1.0.0"}')
    # `docker load` reads this file instead of the index.
    for_docker = {
        "Config": blob_path(config["digest"]),
        "RepoTags": [f"tollbook:{version}"],
        "Layers": [blob_path(layer["digest"]) for layer in packed],
    }
    out.add("manifest.json", json.dumps([for_docker]).encode())
    return out


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--version", required=True)
    parser.add_argument("--commit", required=True)
    parser.add_argument("--base", type=Path, required=True, help="directory of Debian packages")
    parser.add_argument("--release", type=Path, required=True, help="the unpacked tarball")
    parser.add_argument("--out", type=Path, required=True)
    args = parser.parse_args()
    base = base_layer(args.base, interpreter_of(args.release / "bin/tollbook"))
    layers = [base.to_bytes(), tollbook_layer(args.release).to_bytes()]
    args.out.write_bytes(layout(args.version, args.commit, layers).to_bytes())


if __name__ == "__main__":
    main()
