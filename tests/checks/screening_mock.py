"""Stands in for OPA in the payments tutorial where OPA is not installed. `make suite NAME=checks` uses the real one."""

import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"decision": b"GB82" not in request}).encode())


HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
