"""A node of its own for a test with real peers."""

import json
import os
import pathlib
import subprocess
import sys
import threading


class Gate:
    def __init__(self, tollbook, work, **environment):
        self.program, self.work, self.log = tollbook, pathlib.Path(work), []
        self.dir = str(self.work / "node")
        made = [tollbook, "init", "--dir", self.dir, "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"]
        subprocess.run(made, check=True, capture_output=True)
        environment = {**os.environ, "TOLLBOOK_PROGRAMS_MODE": "confined", **environment}
        self.process = subprocess.Popen(
            [tollbook, "serve", "--dir", self.dir], stderr=subprocess.PIPE, text=True, env=environment
        )
        ready = threading.Event()
        threading.Thread(target=self._listen, args=(ready,), daemon=True).start()
        if not ready.wait(60):
            sys.exit(f"tollbook serve was not ready: {self.log}")

    def _listen(self, ready):
        for line in self.process.stderr:
            self.log.append(line)
            if line.startswith("ready "):
                ready.set()

    def run(self, *arguments, last=()):
        """A command's stdout; `last` stands after `--`."""
        command = [self.program, *arguments, "--dir", self.dir, *(["--", *last] if last else [])]
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode:
            sys.exit(f"{' '.join(command)}: {done.stderr}")
        return done.stdout

    def policy(self, name, policy):
        file = self.work / f"{name}.json"
        file.write_text(json.dumps(policy))
        self.run("policy", "apply", name, str(file))

    def grant(self, name, server, policy):
        made = self.run("grant", "create", name, "--server", server, "--policy", policy, "--output", "json")
        return json.loads(made)

    def stop(self):
        """Stops it; its book must be valid then."""
        self.process.terminate()
        self.process.wait(60)
        verify = [self.program, "audit", "verify", self.dir]
        verdict = subprocess.run(verify, capture_output=True, text=True)
        if verdict.returncode:
            sys.exit(f"the book is not valid: {verdict.stdout}")
