"""A web service that answers each request with the name of its pod."""

import os
import signal
import socket
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        body = socket.gethostname().encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    # This accepts IPv4 too.
    address_family = socket.AF_INET6
    request_queue_size = 128

    def server_bind(self):
        # The inherited method would also wait for a reverse lookup.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(self.server_address)


signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
Server(("::", 8080), Handler).serve_forever()
