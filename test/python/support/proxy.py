"""An HTTP proxy in front of a node, which loses responses and switches nodes on demand."""

import contextlib
import threading
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Proxy(ThreadingHTTPServer):
    def __init__(self, node_port):
        super().__init__(("127.0.0.1", 0), _Forwarder)
        self.node_port = node_port
        self.address = f"127.0.0.1:{self.server_port}"
        #: The next so many POST or DELETE requests reach the node, but their responses are lost.
        self.responses_to_lose = 0
        #: A status to send in place of a lost response. None closes the connection.
        self.gateway_status = None
        #: A larger request is refused with status 413.
        self.body_bytes_max = float("inf")
        #: The path and headers of each POST or DELETE request.
        self.posts = []
        #: The path of each GET request.
        self.gets = []

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class _Forwarder(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def forward(self):
        proxy = self.server
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        if len(body) > proxy.body_bytes_max:
            self.send_error(413)
            return
        with contextlib.closing(HTTPConnection("127.0.0.1", proxy.node_port)) as node:
            node.request(self.command, self.path.removeprefix("/prefix"), body or None, dict(self.headers))
            response = node.getresponse()
            content = response.read()
        if self.command == "GET":
            proxy.gets.append(self.path)
        if self.command in ("POST", "DELETE"):
            proxy.posts.append((self.path, self.headers))
            if proxy.responses_to_lose > 0:
                proxy.responses_to_lose -= 1
                self.close_connection = True
                if proxy.gateway_status:
                    self.send_error(proxy.gateway_status)
                return
        with contextlib.suppress(ConnectionError):
            self.send_response(response.status)
            self.send_header("content-type", response.getheader("content-type", ""))
            self.send_header("content-length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

    do_GET = do_POST = do_PUT = do_DELETE = forward

    def log_message(self, *_):
        """Keep the output of the tests clean."""
