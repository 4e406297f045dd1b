"""The manual's disaster recovery for Kubernetes, with the chart's pods under runc."""

import json
import re
import shutil
from pathlib import Path

from containers import BRIDGE, Container, Network, unpack
from harness import Results, run, wait_until
from test_chart import Release, check_backup, project
from traffic import Upstream, connect


def replace_pods(release: Release, pods: list[Container], *lost: int) -> None:
    """Deletes all pods and the lost ones' volumes. As some storage drivers do, each mount applies fsGroup again."""
    for pod in pods:
        assert pod.stop() == 0
    for ordinal, pod in enumerate(pods):
        old = Path(pod.name).rename("old")
        Path(f"{pod.name}.log").unlink()
        pods[ordinal] = release.create_pod(ordinal, pod.bundle, pod.network)
        if ordinal not in lost and (old / "data/data").exists():
            run("chmod", "-R", "ug+rwX", (old / "data/data").rename(f"{pod.name}/data/data"))
        shutil.rmtree(old)
        pods[ordinal].start()
    wait_until("every pod has started", lambda: all(pod.log() for pod in pods))


def admit_one(member: Container, pods: list[Container]) -> None:
    """All waiting pods see the Secret's join token, and one of them gets to use it."""
    voters, token = len(member.voters()), member.tollbook("cluster", "token")
    for pod in pods:
        Path(pod.name, "cluster/join-token").unlink(missing_ok=True)
        project(Path(pod.name, "cluster"), "join-token", token, 0o440)
    wait_until("another node is a voter", lambda: len(member.voters()) > voters)


def log_id(pod: Container) -> str:
    return str(json.loads(pod.tollbook("status", "--output", "json"))["origin"])


def unlock(pod: Container) -> None:
    for lock in json.loads(pod.tollbook("lock", "list", "--output", "json")):
        pod.tollbook("lock", "remove", lock["id"])


def recovery() -> Results:
    bundle, network, release = unpack(), Network(), Release()
    maintenance = release.upgraded("maintenance=true")
    assert not {"startupProbe", "livenessProbe"} & set(maintenance.container)
    pods = [release.start_pod(ordinal, bundle, network) for ordinal in (0, 1, 2)]
    release.wait_until_ready(pods)
    client = connect(pods[0].tollbook, "--url", Upstream(BRIDGE).url, ca_file="tollbook-0/tls/ca.crt")
    client.check_allowed_and_denied(f"{pods[1].address}:7300")
    pods[0].tollbook("credential", "set", "api", "--from", "-", stdin="a-secret-value")
    recovery_key, origin = pods[0].tollbook("seal", "recovery-key"), log_id(pods[0])
    check_backup(pods[0])

    replace_pods(maintenance, pods, 0, 2)
    preview = pods[1].attempt("tollbook", "recover", "--from-survivor")
    assert preview.returncode == 2 and re.findall(r"log ID {2,}(\S+)", preview.stderr) == [origin], preview
    pods[1].tollbook("recover", "--from-survivor", stdin=origin)
    replace_pods(release, pods)
    wait_until("the survivor is ready", lambda: release.is_ready(pods[1]))
    admit_one(pods[1], pods)
    admit_one(pods[1], pods)
    release.wait_until_ready(pods)
    unlock(pods[1])
    for pod in pods:
        client.check_allowed_and_denied(f"{pod.address}:7300")
        assert log_id(pod) == origin
    yield "after two of three volumes are lost, the survivor and two new nodes continue the audit log"

    replace_pods(maintenance, pods, 0, 1, 2)
    for key, text in (("trust.policy", Path("backup/trust.policy").read_text()), ("recovery.key", recovery_key)):
        project(Path(pods[0].name, "restore"), key, text, 0o440)
    restore = (
        "tar -C backup -cf - . | runc exec tollbook-0 tollbook backup restore - --grants keep "
        "--trust /etc/tollbook/restore/trust.policy --recovery-key /etc/tollbook/restore/recovery.key"
    )
    run("bash", "-o", "pipefail", "-c", restore)
    replace_pods(release, pods)
    release.wait_until_ready(pods)
    unlock(pods[0])
    for pod in pods:
        client.check_allowed_and_denied(f"{pod.address}:7300")
        pod.tollbook("credential", "show", "api")
    yield "after all volumes are lost, a piped backup gives three nodes with the old grants and credentials"

    for pod in pods[1:]:
        pods[0].tollbook("cluster", "remove", pod.name)
    wait_until("the removed pods are not ready", lambda: not any(map(release.is_ready, pods[1:])))
    pods, single = pods[:1], release.upgraded("replicas=1")
    replace_pods(single, pods)
    single.wait_until_ready(pods)
    client.check_allowed_and_denied(f"{pods[0].address}:7300")
    yield "removed nodes stop being ready, and the cluster shrinks to one pod"
