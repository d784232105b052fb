"""A TCP relay that fails as networks and proxies do. It carries HTTP, WebSocket and peer traffic alike."""

import contextlib
import socket
import threading
from socketserver import BaseRequestHandler, ThreadingTCPServer


class Relay(ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, target, listen=("127.0.0.1", 0)):
        super().__init__(listen, _Link)
        self.target = target
        self.address = f"{listen[0]}:{self.server_address[1]}"
        #: The open connections.
        self.links = set()
        #: The status of the HTML page that new connections get instead of the node.
        self.status = None
        self.pages_sent = 0
        self.is_cut = False

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
        self.respond_with(None)

    def forget(self):
        """Silently drop the traffic of the open connections, as a NAT does after its timeout."""
        for link in list(self.links):
            link.is_forgotten = True

    def cut(self):
        """Silently drop all traffic."""
        self.is_cut = True

    def respond_with(self, status):
        """Close the open connections. New ones get a page with this status, or with None reach the node."""
        self.status = status
        for link in list(self.links):
            _hang_up(link.request)
        self.is_cut = False


class _Link(BaseRequestHandler):
    is_forgotten = False

    def handle(self):
        self.server.links.add(self)
        with contextlib.suppress(OSError):
            if status := self.server.status:
                self._send_page(status)
            else:
                with socket.create_connection(("127.0.0.1", self.server.target)) as node:
                    responses = threading.Thread(target=self._copy, args=(node, self.request), daemon=True)
                    responses.start()
                    self._copy(self.request, node)
                    _hang_up(node)
                    responses.join()
        self.server.links.remove(self)

    def _send_page(self, status):
        self.request.recv(65_536)
        head = f"HTTP/1.1 {status} Proxy\r\nContent-Type: text/html\r\nContent-Length: 6\r\nConnection: close"
        self.request.sendall(f"{head}\r\n\r\n<html>".encode())
        self.server.pages_sent += 1
        # Closing with unread data would reset the connection.
        while self.request.recv(65_536):
            pass

    def _copy(self, source, sink):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65_536):
                if not (self.is_forgotten or self.server.is_cut):
                    sink.sendall(data)
        if not self.is_forgotten:
            _hang_up(sink)


def _hang_up(connection):
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
