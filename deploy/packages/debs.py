"""Reads the Debian packages that the image takes files from."""

import io
import subprocess
import tarfile
from dataclasses import dataclass
from pathlib import Path

IN_IMAGE = ("base-files", "ca-certificates", "libc6")


@dataclass(frozen=True)
class Deb:
    """A package file."""

    path: Path

    def control(self, *fields: str) -> str:
        """The value of one control field, or the whole control file."""
        return subprocess.check_output(["dpkg-deb", "--field", self.path, *fields], text=True).strip()

    def files(self) -> dict[str, bytes]:
        """The regular files, by their paths without a leading slash."""
        data = subprocess.check_output(["dpkg-deb", "--fsys-tarfile", self.path])
        with tarfile.open(fileobj=io.BytesIO(data)) as archive:
            return {
                member.name.removeprefix("./"): content.read()
                for member in archive
                if member.isfile() and (content := archive.extractfile(member))
            }


def in_image(directory: Path) -> dict[str, Deb]:
    """The image's packages in a directory of downloads, by name."""
    return {name: Deb(next(directory.glob(f"{name}_*.deb"))) for name in IN_IMAGE}
