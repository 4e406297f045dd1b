"""`helm upgrade` against a real API server and StatefulSet controller. No kubelet runs the pods."""

import json
import secrets
import ssl
import subprocess
import urllib.request
from pathlib import Path
from typing import Any

from harness import Completed, Results, attempt, released, run, succeeded, wait_until

SERVER = "https://127.0.0.1:6443"
CA_FILE = "certificates/apiserver.crt"
NAMESPACE = "/api/v1/namespaces/mcp"
STATEFUL_SET = "/apis/apps/v1/namespaces/mcp/statefulsets/tollbook"


def start(executable: str, options: str) -> None:
    """The process ends with the suite's process namespace."""
    with Path(f"{executable}.log").open("w") as log:
        subprocess.Popen([executable, *options.split()], stdin=subprocess.DEVNULL, stdout=log, stderr=log)


class ControlPlane:
    """Has the namespace `mcp`, which admits only pods of the `restricted` standard."""

    def __init__(self) -> None:
        self.token = secrets.token_hex()
        Path("tokens.csv").write_text(f"{self.token},test,test,system:masters\n")
        run("openssl", "genrsa", "-out", "accounts.key", "2048")
        config = {
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": CA_FILE}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        Path("kubeconfig").touch(0o600)
        Path("kubeconfig").write_text(json.dumps(config))
        etcd = "http://127.0.0.1:2379"
        start("etcd", f"--listen-client-urls={etcd} --advertise-client-urls={etcd}")
        start(
            "kube-apiserver",
            f"--etcd-servers={etcd} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --cert-dir=certificates "
            "--endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/24 --token-auth-file=tokens.csv "
            f"--service-account-issuer={SERVER} --service-account-key-file=accounts.key "
            "--service-account-signing-key-file=accounts.key",
        )
        wait_until("the API server is ready", lambda: self.has("/readyz"), 180)
        start(
            "kube-controller-manager",
            "--kubeconfig=kubeconfig --controllers=statefulset,garbagecollector --leader-elect=false --secure-port=0",
        )
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.request("POST", "/api/v1/namespaces", {"metadata": {"name": "mcp", "labels": labels}})

    def request(self, method: str, path: str, body: object = None) -> bytes:
        kind = "merge-patch+json" if method == "PATCH" else "json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": f"application/{kind}"}
        data = json.dumps(body).encode() if body else None
        request = urllib.request.Request(SERVER + path, data, headers, method=method)
        with urllib.request.urlopen(request, timeout=60, context=ssl.create_default_context(cafile=CA_FILE)) as answer:
            return bytes(answer.read())

    def has(self, path: str) -> bool:
        try:
            return bool(self.request("GET", path))
        except OSError:
            return False

    def pods(self) -> list[dict[str, Any]]:
        return list(json.loads(self.request("GET", f"{NAMESPACE}/pods"))["items"])

    def wait_for_pods(self, count: int, *flags: str) -> None:
        expected = [["serve", "--init", *flags]] * count
        wait_until(
            f"the pods run {expected}",
            lambda: [pod["spec"]["containers"][0]["args"] for pod in self.pods()] == expected,
        )

    def set_ready(self, pod: str, is_ready: bool) -> None:
        status = {"conditions": [{"type": "Ready", "status": str(is_ready)}]}
        self.request("PATCH", f"{NAMESPACE}/pods/{pod}/status", {"status": status})


def helm(*arguments: str | Path) -> Completed:
    return attempt("helm", "--kubeconfig=kubeconfig", "--namespace=mcp", *arguments)


def install(*values: str) -> Completed:
    options = [f"--set={value}" for value in ("cluster.origin=a.example", "persistence.size=1024Gi", *values)]
    return helm("upgrade", "--install", "tollbook", released("tollbook-chart-*.tgz"), *options)


def check_refused(message: str, *values: str) -> None:
    result = install(*values)
    assert result.returncode != 0 and message in result.stderr, result


def check_shrinking(cluster: ControlPlane) -> Results:
    removed = "cluster.removedNodes={tollbook-1,tollbook-2}"
    check_refused("tollbook cluster remove tollbook-1", "replicas=1")
    check_refused("tollbook cluster remove tollbook-2", "replicas=1", "cluster.removedNodes={tollbook-1}")
    cluster.set_ready("tollbook-1", True)
    check_refused("still ready", "replicas=1", removed)
    cluster.set_ready("tollbook-1", False)
    succeeded(install("replicas=1", removed))
    cluster.wait_for_pods(1)
    succeeded(install("replicas=1"))
    yield "fewer replicas are accepted only when the other nodes are declared removed and are not ready"

    succeeded(install("replicas=5"))
    cluster.wait_for_pods(5)
    check_refused("tollbook cluster remove tollbook-3")
    succeeded(helm("uninstall", "tollbook"))
    check_refused("tollbook cluster remove tollbook-3")
    cluster.wait_for_pods(0)
    succeeded(install("replicas=5"))
    yield "a new installation over the volumes of a larger cluster is refused"


def check_growing(cluster: ControlPlane) -> str:
    cluster.wait_for_pods(5)
    before, larger = [pod["metadata"]["uid"] for pod in cluster.pods()], ("replicas=5", "persistence.size=1.1Ti")
    check_refused("--cascade=orphan", *larger)
    cluster.request("DELETE", STATEFUL_SET, {"propagationPolicy": "Orphan"})
    wait_until("the StatefulSet is gone", lambda: not cluster.has(STATEFUL_SET))
    succeeded(install(*larger))
    succeeded(install(*larger))
    assert [pod["metadata"]["uid"] for pod in cluster.pods()] == before
    return "a larger volume size is accepted after the steps that the error gives, and no pod is replaced"


def upgrade() -> Results:
    cluster = ControlPlane()
    assert "WARNING" not in succeeded(install("service.type=LoadBalancer"))
    cluster.wait_for_pods(3)
    secret = json.loads(cluster.request("GET", f"{NAMESPACE}/secrets/tollbook-cluster"))["data"]
    succeeded(install())
    assert json.loads(cluster.request("GET", f"{NAMESPACE}/secrets/tollbook-cluster"))["data"] == secret
    yield "the pods pass the restricted standard, and an upgrade keeps the generated secret"

    check_refused('set it back to "a.example"', "cluster.origin=b.example")
    check_refused('set it back to "a.example"', "cluster.origin=")
    check_refused("set it back to 1Ti", "persistence.size=20Gi")
    check_refused("persistence.storageClass", "persistence.storageClass=fast")
    yield "another origin, a smaller volume and another storage class are refused"

    stdio = "config.stdio.mode=confined"
    assert "65536 MiB" in succeeded(install(stdio))
    assert "2048 MiB" in succeeded(install("config.stdio.mode=confined", "config.stdio.processes=2"))
    assert "WARNING" not in succeeded(install(stdio, "config.stdio.processes=6", "config.stdio.memory=256 MiB"))
    assert "--network" in succeeded(install("service.type=NodePort", "service.externalTrafficPolicy=Cluster"))
    yield "Helm warns of stdio limits above the pod's memory, and of hidden client addresses"

    for value, flags in (("true", ["--maintenance"]), ("false", [])):
        succeeded(install(f"maintenance={value}"))
        cluster.request("DELETE", f"{NAMESPACE}/pods")
        cluster.wait_for_pods(3, *flags)
    yield "deleted pods enter and leave maintenance mode although none is ready"

    yield from check_shrinking(cluster)
    yield check_growing(cluster)
