"""Runs the monitoring test suites. Start it through the script `run`, which installs the tools."""

import os
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterator
from contextlib import ExitStack, chdir
from pathlib import Path

import test_alerts
import test_exports
import test_rules
import test_traces

SUITES: dict[str, Callable[[ExitStack], Iterator[str]]] = {
    "rules": test_rules.rules,
    "alerts": test_alerts.alerts,
    "formats": test_exports.formats,
    "syslog": test_exports.client_certificate,
    "traces": test_traces.traces,
    "failover": test_exports.failover,
}


def passes(name: str) -> bool:
    with tempfile.TemporaryDirectory(prefix="tollbook-monitoring-") as work, chdir(work), ExitStack() as stack:
        try:
            for result in SUITES[name](stack):
                print(f"ok    {name}: {result}", flush=True)
        except Exception:
            traceback.print_exc()
            for log in sorted([*Path().glob("*.out"), *Path().glob("n?.log")]):
                print(f"--- {log}", *log.read_text(errors="replace").splitlines()[-20:], sep="\n", file=sys.stderr)
            print(f"FAIL  {name}", flush=True)
            return False
    return True


if __name__ == "__main__":
    for variable in [name for name in os.environ if name.startswith("TOLLBOOK_") or name.lower().endswith("_proxy")]:
        del os.environ[variable]
    if unknown := set(sys.argv[1:]) - set(SUITES):
        sys.exit(f"error: no suite is named {', '.join(unknown)}; use {', '.join(SUITES)}")
    sys.exit([passes(name) for name in sys.argv[1:] or SUITES].count(False))
