"""A MinIO server on loopback, with the buckets and the access key that the manual describes."""

import json
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from tollbook_kit import Argument, Process, free_port, run, secret_file

MANUAL = Path(__file__).resolve().parents[2] / "docs/how-to/archive.md"
ARCHIVE, KEYS = "tollbook-archive", "tollbook-keys"
DOMAIN, KMS_KEY = "s3.example.test", "archive-key"
ROOT, GATEWAY = "root:root-secret-key", "gateway:gateway-secret-key"


class Minio(Process):
    """`mc` knows it as `root`, and with the gateway's access key as `gateway`.

    With `tls`, it has a self-signed certificate, serves virtual hosts below `DOMAIN`, and has the key `KMS_KEY`.
    """

    def __init__(self, folder: Path, stack: ExitStack, tls: bool = False) -> None:
        folder.mkdir()
        self.folder, self.port, self.stack = folder, free_port(), stack
        self.address = f"127.0.0.1:{self.port}"
        user, password = ROOT.split(":")
        env = {"MINIO_ROOT_USER": user, "MINIO_ROOT_PASSWORD": password, "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}
        scheme, self.certificate = "https" if tls else "http", folder / "certs/public.crt"
        self.url = f"{scheme}://{self.address}"
        if tls:
            self.create_certificate()
            env |= {"MINIO_DOMAIN": DOMAIN, "MINIO_KMS_SECRET_KEY": f"{KMS_KEY}:{'A' * 43}="}
        server: list[Argument] = ["minio", "server", "--quiet", "--certs-dir", folder / "certs"]
        super().__init__(folder / "minio.log", *server, "--address", self.address, folder / "data", env=env)
        self.client_env = {
            "MC_HOST_root": f"{scheme}://{ROOT}@{self.address}",
            "MC_HOST_gateway": f"{scheme}://{GATEWAY}@{self.address}",
            "MC_CONFIG_DIR": str(folder / "mc"),
        }
        if tls:
            self.client_env["SSL_CERT_FILE"] = str(self.certificate)
        self.serve()
        self.mc("mb", "--with-lock", f"root/{ARCHIVE}")
        self.mc("mb", f"root/{KEYS}")
        policy = folder / "policy.json"
        policy.write_text(re.findall(r"```json\n(.*?)```", MANUAL.read_text(), re.DOTALL)[0])
        self.mc("admin", "user", "add", "root", *GATEWAY.split(":"))
        self.mc("admin", "policy", "create", "root", "archive", policy)
        self.mc("admin", "policy", "attach", "root", "archive", "--user", "gateway")
        self.key_file = secret_file(folder / "archive.key", GATEWAY + "\n")

    def create_certificate(self) -> None:
        self.certificate.parent.mkdir()
        request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=minio"
        names = f"subjectAltName=IP:127.0.0.1,DNS:{DOMAIN},DNS:*.{DOMAIN}"
        files: list[Argument] = ["-keyout", self.certificate.with_name("private.key"), "-out", self.certificate]
        run(*request.split(), "-addext", names, "-addext", "basicConstraints=CA:FALSE", *files)

    def serve(self) -> None:
        self.start(self.stack).wait_for_port(self.port)
        self.wait_until(lambda: self.try_mc("ls", "root"))

    def mc(self, *words: Argument) -> str:
        return run("mc", *words, env=self.client_env)

    def try_mc(self, *words: Argument) -> bool:
        variables = [f"{name}={value}" for name, value in self.client_env.items()]
        command = ["env", *variables, "mc", *words]
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True).returncode == 0

    def versions(self, path: str) -> list[Any]:
        """Every version and delete marker below a folder."""
        lines = self.mc("ls", "--json", "--recursive", "--versions", f"root/{path}/").splitlines()
        return [json.loads(line) for line in lines]

    def settings(self, archive: str = ARCHIVE, keys: str = KEYS) -> str:
        """The `[archive]` section of a node's configuration."""
        return (
            f'[archive]\nurl = "{self.url}/{archive}"\nkeys_url = "{self.url}/{keys}"\n'
            f'credentials = "file:{self.key_file}"\nlock_period = "1d"\n'
        )
