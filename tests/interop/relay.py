"""An HTTP relay that a test stands between two peers: it passes requests on as they are, or does to
them what its `meddle` wants."""

import http.client
import http.server
import socket
import threading
import urllib.parse

HOP = {"connection", "content-length", "transfer-encoding", "keep-alive", "date", "server"}


class Reply:
    def __init__(self, status, headers, body):
        self.status, self.headers, self.body = status, headers, body


class Relay:
    """Before `target`, an address. `meddle(request)` returns a reply of its own, `DROP` to hang up, or
    None to pass the request on as it is then."""

    DROP = object()

    def __init__(self, target, meddle):
        self.target, self.meddle, self.open = urllib.parse.urlsplit(target), meddle, set()
        self.server, self.port = None, 0
        self.start()

    def start(self):
        """Listens, always on the same port."""
        relay = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def setup(self):
                super().setup()
                relay.open.add(self.connection)

            def finish(self):
                relay.open.discard(self.connection)
                super().finish()

            def log_message(self, *_):
                pass

            def any(self):
                self.body = self.rfile.read(int(self.headers.get("content-length") or 0))
                self.fields = [(k, v) for k, v in self.headers.items() if k.lower() not in HOP | {"host"}]
                reply = relay.meddle(self) or relay.send(self)
                if reply is Relay.DROP:
                    self.connection.shutdown(socket.SHUT_RDWR)
                    self.close_connection = True
                    return
                self.send_response(reply.status)
                for name, value in reply.headers:
                    if name.lower() not in HOP:
                        self.send_header(name, value)
                self.send_header("Content-Length", str(len(reply.body)))
                self.end_headers()
                self.wfile.write(reply.body)

            do_GET = do_POST = do_DELETE = any

        class Server(http.server.ThreadingHTTPServer):
            daemon_threads, request_queue_size = True, 64

            def handle_error(self, *_):
                pass  # a peer that hung up

        self.server = Server(("127.0.0.1", self.port), Handler)
        self.port = self.server.server_port
        threading.Thread(target=self.server.serve_forever, args=(0.01,), daemon=True).start()

    def stop(self):
        """Nobody answers at its port from here on."""
        self.server.shutdown()
        self.server.server_close()
        for connection in list(self.open):
            try:
                connection.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass

    def send(self, request):
        """The target's reply to the request as it is now; headers may stand twice."""
        link = http.client.HTTPConnection(self.target.hostname, self.target.port, timeout=60)
        link.putrequest(request.command, request.path, skip_accept_encoding=True)
        for name, value in request.fields:
            link.putheader(name, value)
        link.putheader("Content-Length", str(len(request.body)))
        link.endheaders(request.body)
        got = link.getresponse()
        reply = Reply(got.status, got.getheaders(), got.read())
        link.close()
        return reply

    def url(self, path):
        return f"http://127.0.0.1:{self.port}{path}"
