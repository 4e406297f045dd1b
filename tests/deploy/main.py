"""Runs the deployment test suites. Start it through the script `run`, which installs the tools.

Each suite runs in its own network, mount and process namespaces. It can reach nothing but the
servers that it starts, and everything that it starts ends with it.
"""

import os
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from pathlib import Path

import containers
import test_balancer
import test_chart
import test_files
import test_image
import test_production
import test_recovery
import test_rpm
import test_systemd
import test_upgrade
from harness import Results, run

SUITE_SECONDS = 600
SUITES: dict[str, Callable[[], Results]] = {
    "files": test_files.files,
    "systemd": test_systemd.systemd,
    "rpm": test_rpm.under_systemd,
    "production": test_production.production,
    "balancer": test_balancer.balancer,
    "tarball": test_files.tarball,
    "cargo-install": test_files.cargo_install,
    "image": test_image.image,
    "containerfile": test_image.containerfile,
    "compose": test_image.compose,
    "chart": test_chart.chart,
    "cluster": test_chart.cluster,
    "recovery": test_recovery.recovery,
    "upgrade": test_upgrade.upgrade,
}


def run_inside(name: str) -> int:
    run("ip", "link", "set", "lo", "up")
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    try:
        for result in SUITES[name]():
            print(f"ok    {name}: {result}", flush=True)
    except Exception:
        traceback.print_exc()
        for log in sorted(Path().glob("*.log")):
            print(f"--- {log}", *log.read_text(errors="replace").splitlines()[-25:], sep="\n", file=sys.stderr)
        return 1
    finally:
        containers.remove_all()
    return 0


def main(names: list[str]) -> int:
    passed = failed = 0
    for name in names:
        start = time.monotonic()
        with tempfile.TemporaryDirectory(prefix="tollbook-deploy-") as work:
            command = ["timeout", "--foreground", "--signal=KILL", str(SUITE_SECONDS)]
            command += ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
            # The shell is process 1 and reaps orphans.
            command += ["bash", "-c", '"$@"; exit', "bash", sys.executable, __file__, "--inside", name]
            environment = {
                key: value for key, value in os.environ.items() if not key.startswith(("TOLLBOOK_", "HELM_"))
            }
            with subprocess.Popen(command, cwd=work, env=environment, stdout=subprocess.PIPE, text=True) as suite:
                for line in suite.stdout or []:
                    print(line, end="", flush=True)
                    passed += line.startswith("ok ")
            if suite.returncode != 0:
                print(f"FAIL  {name}: exit status {suite.returncode}; its remaining tests did not run", flush=True)
                failed += 1
        print(f"time  {name}: {time.monotonic() - start:.0f} s", flush=True)
    print(f"{passed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(run_inside(sys.argv[2]) if sys.argv[1] == "--inside" else main(sys.argv[1:]))
