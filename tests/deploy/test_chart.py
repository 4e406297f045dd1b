"""The Helm chart. Its pods run under runc here; no Kubernetes is involved."""

import base64
import http.client
import json
import os
import random
import shutil
import ssl
import time
from functools import partial
from pathlib import Path
from typing import Any

import yaml

from containers import BRIDGE, Container, Network, unpack, volume, wait_for_cluster
from harness import REPOSITORY, Results, attempt, released, run, version, wait_until
from traffic import Client, Upstream, connect, under_load

KUBERNETES_VERSIONS = ("1.30", "1.37")
ALL_OPTIONS = f"--values={REPOSITORY}/tests/deploy/chart-options.yaml"
OWN_SECRETS = "--set=tls.existingSecret=mine,cluster.existingSecret=mine,serviceAccount.existing=mine"
Manifest = dict[str, Any]


def template(*options: str, release: str = "tollbook") -> list[str]:
    return ["helm", "template", release, str(released("tollbook-chart-*.tgz")), "--namespace=mcp", *options]


class Release:
    """The rendered chart, and the little of a kubelet that it takes to start its pods."""

    def __init__(self, *options: str, name: str = "tollbook") -> None:
        self.options, self.name = options, name
        self.text = run(*template(*options, release=name))
        self.manifests: list[Manifest] = list(filter(None, yaml.safe_load_all(self.text)))
        (self.stateful_set,) = self.of_kind("StatefulSet")
        self.pod = self.stateful_set["spec"]["template"]["spec"]
        self.container = self.pod["containers"][0]

    def upgraded(self, value: str) -> "Release":
        """The release after `helm upgrade`, which keeps the generated Secrets."""
        upgraded = Release(*self.options, f"--set={value}", name=self.name)
        for secret in upgraded.of_kind("Secret"):
            secret["data"] = self.named("Secret", secret["metadata"]["name"])["data"]
        return upgraded

    def of_kind(self, kind: str) -> list[Manifest]:
        return [each for each in self.manifests if each["kind"] == kind]

    def named(self, kind: str, name: str) -> Manifest:
        (found,) = (each for each in self.of_kind(kind) if each["metadata"]["name"] == name)
        return found

    def volumes(self, pod: str) -> dict[str, Path]:
        """As with fsGroup, root owns the volumes and the pod's group may use them."""
        group = self.pod["securityContext"]["fsGroup"]
        paths = {}
        for claim in self.stateful_set["spec"]["volumeClaimTemplates"]:
            name = claim["metadata"]["name"]
            paths[name] = volume(f"{pod}/{name}", 0, group, 0o2775)
            volume(f"{pod}/{name}/lost+found", 0, group, 0o2770)
        for each in self.pod["volumes"]:
            path = paths[each["name"]] = volume(f"{pod}/{each['name']}", 0, group, 0o3777)
            files, mode = {}, 0o644
            if source := each.get("configMap"):
                files = self.named("ConfigMap", source["name"])["data"]
            elif (source := each.get("secret")) and not source.get("optional"):
                data = self.named("Secret", source["secretName"])["data"]
                files = {key: base64.b64decode(value).decode() for key, value in data.items()}
                mode = source["defaultMode"]
            for key, text in files.items():
                project(path, key, text, mode)
        return paths

    def create_pod(self, ordinal: int, bundle: Path, network: Network) -> Container:
        metadata, security = self.stateful_set["metadata"], self.pod["securityContext"]
        name = f"{metadata['name']}-{ordinal}"
        service = self.named("Service", self.stateful_set["spec"]["serviceName"])
        assert service["spec"]["clusterIP"] == "None" and service["spec"]["publishNotReadyAddresses"]
        pod = Container(name, bundle, network, user=(security["runAsUser"], security["runAsGroup"]))
        pod.dns_name = f"{name}.{service['metadata']['name']}.{metadata['namespace']}.svc.cluster.local"
        pod.command = ["/usr/bin/tollbook", *self.container["args"]]
        for each in self.container["env"]:
            assert "value" in each or each["valueFrom"] == {"fieldRef": {"fieldPath": "metadata.name"}}
            pod.environment[each["name"]] = each.get("value", name)
        volumes = self.volumes(name)
        for mount in self.container["volumeMounts"]:
            (pod.read_only if mount.get("readOnly") else pod.writable)[mount["mountPath"]] = volumes[mount["name"]]
        return pod

    def start_pod(self, ordinal: int, bundle: Path, network: Network) -> Container:
        pod = self.create_pod(ordinal, bundle, network)
        pod.start()
        return pod

    def is_ready(self, pod: Container) -> bool:
        """Asks the readiness probe. Like the kubelet, it does not verify the certificate."""
        probe = self.container["readinessProbe"]["httpGet"]
        (port,) = (each["containerPort"] for each in self.container["ports"] if each["name"] == probe["port"])
        connection = http.client.HTTPConnection(pod.address, port, timeout=2)
        if probe["scheme"] == "HTTPS":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            connection = http.client.HTTPSConnection(pod.address, port, timeout=2, context=context)
        try:
            connection.request("GET", probe["path"])
            return connection.getresponse().status == 200
        except OSError:
            return False
        finally:
            connection.close()

    def wait_until_ready(self, pods: list[Container]) -> None:
        wait_for_cluster(pods)
        wait_until("every pod is ready", lambda: all(map(self.is_ready, pods)))


def project(directory: Path, key: str, text: str, mode: int) -> None:
    """Writes a key of a Secret or ConfigMap as the kubelet does, behind a symbolic link."""
    (directory / "..data").mkdir(exist_ok=True)
    file = directory / "..data" / key
    file.write_text(text)
    file.chmod(mode)
    os.chown(file, 0, directory.stat().st_gid)
    (directory / key).symlink_to(f"..data/{key}")


def check_services() -> Results:
    clients = '--set-json=networkPolicy.clients=[{"podSelector":{}},{"ipBlock":{"cidr":"10.0.0.0/8"}}]'
    for values, policy, ranges in (
        ("ClusterIP", None, None),
        ("NodePort", "Local", None),
        ("LoadBalancer", "Local", ["10.0.0.0/8"]),
        ("LoadBalancer,service.externalTrafficPolicy=Cluster", "Cluster", ["10.0.0.0/8"]),
        ("LoadBalancer,service.loadBalancerSourceRanges={192.0.2.0/24}", "Local", ["192.0.2.0/24"]),
    ):
        service = Release(clients, f"--set=service.type={values}").named("Service", "tollbook")["spec"]
        assert (service.get("externalTrafficPolicy"), service.get("loadBalancerSourceRanges")) == (policy, ranges)
    yield "an external Service keeps client addresses, and a load balancer admits only the clients' networks"

    assert Release(ALL_OPTIONS).named("Service", "tollbook-admin")["spec"]["publishNotReadyAddresses"]
    yield "the admin Service includes pods that are not ready"


def chart() -> Results:
    variants = [[], [ALL_OPTIONS], [OWN_SECRETS], ["--set=tls.enabled=false,networkPolicy.enabled=false"]]
    for replicas in (1, 3, 5):
        files = []
        for number, variant in enumerate(variants):
            options = [*variant, f"--set=replicas={replicas}"]
            run("helm", "lint", "--strict", released("tollbook-chart-*.tgz"), *options)
            files.append(Path(f"{replicas}-{number}.yaml"))
            files[-1].write_text(Release(*options).text)
        for kubernetes in KUBERNETES_VERSIONS:
            report = run("kubernetes-validate", "--strict", "--kubernetes-version", kubernetes, *files)
            assert "WARN" not in report and "ERROR" not in report, report
        yield f"replicas={replicas}: {len(variants)} sets of values pass helm lint and the strict schemas"

    release = Release()
    assert release.container["image"] == f"tollbook:{version()}"
    assert release.pod["securityContext"]["runAsNonRoot"]
    assert release.pod["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
    assert release.container["securityContext"] == {
        "allowPrivilegeEscalation": False,
        "readOnlyRootFilesystem": True,
        "capabilities": {"drop": ["ALL"]},
    }
    assert release.of_kind("PodDisruptionBudget") and not Release(OWN_SECRETS).of_kind("Secret")
    (policy,) = Release("--set-json=networkPolicy.clients=[]", "--set=admin.expose=true").of_kind("NetworkPolicy")
    assert [rule["ports"] for rule in policy["spec"]["ingress"]] == [[{"port": 7302, "protocol": "UDP"}]]
    yield "the pods are restricted by default, and an empty list of clients admits nobody"

    parts = ("podMonitor", "alerts", "dashboard")
    options = [f"--set=monitoring.{part}.enabled=true" for part in parts]
    monitored = Release(*options, "--set=admin.expose=true,monitoring.podMonitor.tokenSecret=token")
    (monitor,), (rules,) = monitored.of_kind("PodMonitor"), monitored.of_kind("PrometheusRule")
    (endpoint,) = monitor["spec"]["podMetricsEndpoints"]
    assert endpoint["port"] in [port["name"] for port in monitored.container["ports"]]
    assert "ca.crt" in monitored.named("Secret", endpoint["tlsConfig"]["ca"]["secret"]["name"])["data"]
    folder = Path(REPOSITORY, "deploy/monitoring")
    assert rules["spec"] == yaml.safe_load((folder / "alerts.yaml").read_text())
    dashboard = monitored.named("ConfigMap", "tollbook-dashboard")["data"]["tollbook.json"]
    assert json.loads(dashboard) == json.loads((folder / "dashboard.json").read_text())
    yield "the monitoring objects have the admin port, the alert rules and the dashboard"

    yield from check_services()

    for setting, named in (
        ("replicas=2", "replicas"),
        ("replica=3", "replica"),
        ("config.listen.data=x", "listen"),
        ("config.log.levle=info", "config.log.levle is not a setting; this section has: format, level"),
        ("config.limit.calls=5", "config.limit is not a section"),
        ("networkPolicy.egress[0].too[0].ipBlock.cidr=10.0.0.0/8", "too"),
        ("networkPolicy.clients[0].namespaceSelector.matchLabel.team=a", "matchLabel"),
        ("resources.limit.memory=4Gi", "limit"),
    ):
        refused = attempt(*template(f"--set={setting}"))
        assert refused.returncode != 0 and named in refused.stderr, refused
    yield "two replicas, misspelt values and a setting that the chart owns are refused"


def check_stays_out(release: Release, pod: Container, member: Container) -> None:
    for _ in range(10):
        assert not release.is_ready(pod), f"{pod.name} was admitted"
        time.sleep(1)
    assert sorted(each["id"] for each in member.members()) == [1, 2, 3]
    assert "rejected" in pod.log() and "token" in pod.log(), "the log does not say what to do"


def check_rolling_restart(release: Release, pods: list[Container], client: Client, upstream: Upstream) -> str:
    endpoints = [pod.address for pod in pods]
    with under_load(client, lambda: f"{random.choice(endpoints)}:7300") as load:
        for pod in reversed(pods):
            endpoints.remove(pod.address)
            time.sleep(release.container["lifecycle"]["preStop"]["sleep"]["seconds"])
            assert pod.stop() == 0
            pod.start()
            release.wait_until_ready(pods)
            endpoints.append(pod.address)
    return load.check(upstream)


def check_backup(pod: Container) -> None:
    """Like `kubectl port-forward`, this reaches the pod's loopback interface from outside the container."""
    token = Path("backup.token")
    token.touch(0o600)
    token.write_text(pod.tollbook("role", "add", "backup", "--role", "backup"))
    cli = ["nsenter", f"--net={pod.namespace}", str(pod.bundle / "rootfs/usr/bin/tollbook")]
    run(*cli, "backup", "create", "backup", "--addr", "http://127.0.0.1:7301", "--token-file", token)
    run(*cli, "backup", "verify", "backup", "--trust-included")
    assert Path("backup/trust.policy").exists()


def check_renewal(pod: Container) -> None:
    """Swaps the TLS Secret's files for those of another rendering, and back."""
    mounted, address = Path(pod.name, "tls/..data"), (pod.address, 7300)
    renewed = Release().named("Secret", "tollbook-tls")["data"]
    original = {key: (mounted / key).read_bytes() for key in renewed}

    def is_served() -> bool:
        return ssl.get_server_certificate(address) == (mounted / "tls.crt").read_text()

    for files in ({key: base64.b64decode(value) for key, value in renewed.items()}, original):
        for key, data in files.items():
            (mounted / key).write_bytes(data)
        wait_until("the certificate is served", is_served)


def grow(release: Release, pods: list[Container]) -> None:
    members, first = list(pods), pods[0]
    for ordinal in range(len(pods), release.stateful_set["spec"]["replicas"]):
        pods.append(release.start_pod(ordinal, first.bundle, first.network))
    for member in members:
        assert member.stop() == 0
        shutil.copy(Path(pods[-1].name, "config/tollbook.toml"), Path(member.name, "config/..data"))
        member.start()
        wait_until("the member is ready again", partial(release.is_ready, member))
    release.wait_until_ready(pods)


def cluster() -> Results:
    bundle, network, release = unpack(), Network(), Release()
    upstream, start = Upstream(BRIDGE), time.monotonic()
    pods = [release.start_pod(ordinal, bundle, network) for ordinal in (0, 1, 2)]
    release.wait_until_ready(pods)
    seconds = time.monotonic() - start
    assert seconds <= 60, seconds
    client = connect(pods[0].tollbook, "--url", upstream.url, ca_file="tollbook-0/tls/ca.crt")
    for pod in pods:
        client.check_allowed_and_denied(f"{pod.address}:7300")
    yield f"3 pods form a cluster in {seconds:.1f} s (limit 60), and each decides calls over TLS"

    check_backup(pods[0])
    check_renewal(pods[0])
    yield "a backup is made through the admin API, and a renewed certificate is served without a restart"

    yield f"rolling restart with new addresses: {check_rolling_restart(release, pods, client, upstream)}"

    for pod in pods:
        pod.stop("KILL")
    start = time.monotonic()
    for pod in pods:
        pod.start()
    release.wait_until_ready(pods)
    yield f"after all pods are killed and get new addresses, the cluster is back in {time.monotonic() - start:.1f} s"

    # The new pod has a list of five nodes, but the members were started with a list of three.
    larger = release.upgraded("replicas=5")
    fourth = larger.start_pod(3, bundle, network)
    check_stays_out(larger, fourth, pods[0])
    fourth.stop()
    yield "a fourth pod with the cluster secret is refused"

    # The first pod is the one that could found a second cluster.
    pods[0].stop("KILL")
    shutil.rmtree(pods[0].name)
    Path(f"{pods[0].name}.log").unlink()
    pods[0] = release.start_pod(0, bundle, network)
    check_stays_out(release, pods[0], pods[1])
    yield "a pod with an emptied volume is refused"

    pods[1].tollbook("cluster", "remove", pods[0].name)
    project(Path(pods[0].name, "cluster"), "join-token", pods[1].tollbook("cluster", "token"), 0o440)
    release.wait_until_ready(pods)
    client.check_allowed_and_denied(f"{pods[0].address}:7300")
    yield "it joins once the Secret has a join token"
    for pod in pods:
        pod.stop()

    for replicas, name, option in ((1, "options", ALL_OPTIONS), (5, "plain", "--set=tls.enabled=false")):
        release, start = Release(option, f"--set=replicas={replicas}", name=name), time.monotonic()
        pods = [release.start_pod(ordinal, bundle, network) for ordinal in range(replicas)]
        release.wait_until_ready(pods)
        seconds = time.monotonic() - start
        client = connect(pods[0].tollbook, "--url", upstream.url, ca_file=f"{pods[0].name}/tls/ca.crt")
        client.check_allowed_and_denied(f"{pods[-1].address}:7300")
        yield f"replicas={replicas} ({name}) serves after {seconds:.1f} s"
        if replicas == 1:
            for larger_size in (3, 5):
                grow(release.upgraded(f"replicas={larger_size}"), pods)
            client.check_allowed_and_denied(f"{pods[-1].address}:7300")
            yield "it grows to 3 and then 5 nodes when its pods are restarted with the longer list"
        for pod in pods:
            pod.stop()
