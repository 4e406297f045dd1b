"""Ceph's S3 gateway on loopback, with the buckets and the access key that the manual describes."""

import json
import re
import uuid
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from minio_kit import ARCHIVE, GATEWAY, KEYS, MANUAL, ROOT
from tollbook_kit import TIMEOUT_SECONDS, Argument, Process, free_port, run, secret_file

# One copy of each object, in memory. Every path and address is set, because the defaults are the
# system's folders and all interfaces.
CONFIGURATION = """
[global]
fsid = {cluster_id}
mon_host = {monitor}
public_addr = 127.0.0.1
cluster_addr = 127.0.0.1
ms_bind_msgr1 = false
auth_cluster_required = none
auth_service_required = none
auth_client_required = none
# The S3 gateway asks for encryption by default, which needs authentication.
ms_mon_client_mode = crc
keyring = {folder}/keyring
run_dir = {folder}
crash_dir = {folder}/crash
admin_socket =
log_file =
mon_cluster_log_file =
mon_data = {folder}/monitor
mon_data_avail_crit = 0
ms_async_op_threads = 1
paxos_propose_interval = 0.05
osd_data = {folder}/osd
osd_objectstore = memstore
osd_op_num_shards = 1
osd_crush_chooseleaf_type = 0
osd_pool_default_size = 1
osd_pool_default_pg_num = 1
osd_pool_default_pg_autoscale_mode = off
rgw_data = {folder}/gateway
rgw_frontends = beast endpoint={address}
rgw_thread_pool_size = 16
"""


class Ceph:
    """One monitor, one OSD and the S3 gateway. It can replace a `Minio` as an archive.

    `mc` knows it as `root`, who owns the buckets, and with the gateway's access key as `gateway`.
    `root` can list the objects that `gateway` has written, but cannot read them.
    """

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        folder.mkdir()
        self.folder, self.port, self.stack = folder.absolute(), free_port(), stack
        self.address = f"127.0.0.1:{self.port}"
        self.url = f"http://{self.address}"
        self.config = self.folder / "ceph.conf"
        self.client_env = {
            "MC_HOST_root": f"http://{ROOT}@{self.address}",
            "MC_HOST_gateway": f"http://{GATEWAY}@{self.address}",
            "MC_CONFIG_DIR": str(self.folder / "mc"),
        }
        self.start_storage()
        self.daemon("radosgw").wait_for_port(self.port)
        for access_key in (ROOT, GATEWAY):
            user, secret = access_key.split(":")
            names = [f"--uid={user}", f"--display-name={user}"]
            self.tool("radosgw-admin", "user", "create", *names, f"--access-key={user}", f"--secret={secret}")
        self.mc("mb", "--with-lock", f"root/{ARCHIVE}")
        self.mc("mb", f"root/{KEYS}")
        self.allow_gateway()
        self.key_file = secret_file(self.folder / "archive.key", GATEWAY + "\n")

    def start_storage(self) -> None:
        cluster_id, port = str(uuid.uuid4()), free_port()
        monitor = f"[v2:127.0.0.1:{port}]"
        values = {"cluster_id": cluster_id, "monitor": monitor, "folder": self.folder, "address": self.address}
        self.config.write_text(CONFIGURATION.format_map(values))
        for name in ("monitor", "osd", "gateway"):
            (self.folder / name).mkdir()
        monitors = self.folder / "monmap"
        self.tool("monmaptool", "--create", "--fsid", cluster_id, "--addv", "a", monitor, monitors)
        self.tool("ceph-mon", "--id", "a", "--mkfs", "--monmap", monitors)
        self.daemon("ceph-mon", "--id", "a").wait_for_port(port)
        osd_id = str(uuid.uuid4())
        self.tool("ceph", "osd", "new", osd_id)
        self.tool("ceph-osd", "--id", "0", "--mkfs", "--osd-uuid", osd_id)
        self.daemon("ceph-osd", "--id", "0")

    def allow_gateway(self) -> None:
        """Sets the manual's policy on both buckets. A bucket's policy must also name the user."""
        policy = json.loads(re.findall(r"```json\n(.*?)```", MANUAL.read_text(), re.DOTALL)[0])
        for statement in policy["Statement"]:
            statement["Principal"] = {"AWS": ["arn:aws:iam:::user/gateway"]}
        file = self.folder / "policy.json"
        file.write_text(json.dumps(policy))
        for bucket in (ARCHIVE, KEYS):
            self.mc("anonymous", "set-json", file, f"root/{bucket}")

    def daemon(self, executable: str, *words: Argument) -> Process:
        # `-d` stays in the foreground, and logs to the standard error.
        log = self.folder / f"{executable}.log"
        return Process(log, executable, "--conf", self.config, "-d", *words).start(self.stack)

    def tool(self, executable: str, *words: Argument) -> str:
        return run(executable, "--conf", self.config, *words, timeout=TIMEOUT_SECONDS)

    def mc(self, *words: Argument) -> str:
        return run("mc", *words, env=self.client_env)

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
