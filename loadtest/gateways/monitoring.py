"""Turns on traces, one export and Prometheus scrapes for a node. nginx discards what it sends."""

import re
import threading
from contextlib import ExitStack
from urllib.request import ProxyHandler, Request, build_opener

from cluster import Cluster
from machine import BenchmarkError, Machine, progress
from nginx import listen, start_nginx
from tollbook_kit import free_port

SCRAPE_SECONDS = 1
# The position is committed once a second, so that much lag is normal.
LAG_SECONDS_MAX = 3


class Monitoring:
    def __init__(self, stack: ExitStack, machine: Machine) -> None:
        self.stack, self.machine = stack, machine
        self.traces_port, self.export_port = free_port(), free_port()
        listeners = (
            listen(machine, self.traces_port, False),
            listen(machine, self.export_port, True),
        )
        servers = [f"server {{ {each} client_max_body_size 0; return 200; }}" for each in listeners]
        nginx = start_nginx(stack, machine.folder(stack), machine.load_cores(), "".join(servers))
        nginx.wait_for_port(self.export_port)
        self.metrics, self.highest_lag = "", 0.0

    def environment(self, _node: int) -> dict[str, str]:
        return {"TOLLBOOK_TRACES_ENDPOINT": f"http://127.0.0.1:{self.traces_port}"}

    def attach(self, cluster: Cluster) -> None:
        url, ca = f"https://127.0.0.1:{self.export_port}", self.machine.certificate
        cluster.command("destination", "add", "siem", "--type=http", "--url", url, "--receiver-ca-file", ca)
        token = (cluster.nodes[0].dir / "admin.token").read_text().strip()
        url = f"http://{cluster.nodes[0].admin}/metrics"
        request = Request(url, headers={"Authorization": f"Bearer {token}"})
        self.stopped = threading.Event()
        self.scraper = threading.Thread(target=self.scrape, args=(request,), daemon=True)
        self.scraper.start()
        self.stack.callback(self.stopped.set)

    def scrape(self, request: Request) -> None:
        while not self.stopped.wait(SCRAPE_SECONDS):
            with build_opener(ProxyHandler({})).open(request, timeout=10) as response:
                self.metrics = response.read().decode()
            self.highest_lag = max(self.highest_lag, self.value("export_lag_seconds"))

    def value(self, name: str) -> float:
        found = re.search(rf"^tollbook_{re.escape(name)}\S* (\S+)$", self.metrics, re.MULTILINE)
        if not found:
            raise BenchmarkError(f"the node has no metric `tollbook_{name}`")
        return float(found[1])

    def check(self) -> None:
        """A node that fell behind or dropped traces has saved work, so its figures do not count."""
        if not self.scraper.is_alive():
            raise BenchmarkError("a scrape of the metrics failed")
        self.stopped.set()
        self.scraper.join()
        sent, dropped = (self.value(f'traced_calls_total{{result="{it}"') for it in ("sent", "dropped"))
        summary = f"{sent:,.0f} calls traced, {dropped:,.0f} dropped; export lag at most {self.highest_lag:.1f} s"
        if dropped or not sent or self.highest_lag > LAG_SECONDS_MAX:
            raise BenchmarkError(f"monitoring did not keep up: {summary}")
        progress(f"  {summary}")
