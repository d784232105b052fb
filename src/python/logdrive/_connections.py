"""The persistent connections of the synchronous client."""

import contextlib
import http.client
import os
import socket
import ssl
import time
from collections import deque

from ._addresses import Address, Dialer, Trust
from ._errors import no_response
from ._runtime import Attempt, Response


class Connection:
    """An open HTTP connection. It goes straight to the node, whatever proxy the environment names."""

    def __init__(self, address: Address, trust: Trust | None, dialer: Dialer, timeout: float) -> None:
        self.opened_at = time.monotonic()
        context = trust.context() if trust else None
        self._http = (
            http.client.HTTPSConnection(address.host, address.port, timeout=timeout, context=context)
            if context
            else http.client.HTTPConnection(address.host, address.port, timeout=timeout)
        )
        self._pid = os.getpid()
        try:
            self._http.sock = _connect(address, dialer, timeout)
            if context:
                self._http.sock = context.wrap_socket(self._http.sock, server_hostname=address.host)
        except BaseException:
            self.close()
            raise

    def exchange(self, attempt: Attempt) -> Response:
        """Send one request and read its response."""
        if self._http.sock is None:
            raise ConnectionResetError("the server closed the connection")
        self._http.sock.settimeout(attempt.read_timeout)
        # A node may refuse a request and hang up while the body is still being sent. Its response says why.
        with contextlib.suppress(BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
            self._http.request(attempt.method, attempt.path, attempt.body, attempt.headers)
        with self._http.getresponse() as response:
            cursor = response.getheader("logdrive-cursor")
            return Response(response.status, response.getheader("content-type", ""), response.read(), cursor)

    def is_reusable(self) -> bool:
        """Tell whether this process opened the connection and the node has not closed it since."""
        sock = self._http.sock
        if sock is None or self._pid != os.getpid():
            return False
        sock.setblocking(False)
        try:
            sock.recv(1)
        except OSError as error:
            return isinstance(error, (BlockingIOError, ssl.SSLWantReadError))
        return False

    def close(self) -> None:
        self._http.close()


def _connect(address: Address, dialer: Dialer, timeout: float) -> socket.socket:
    found = {str(info[4][0]): info for info in socket.getaddrinfo(address.host, address.port, 0, socket.SOCK_STREAM)}
    failure = OSError("the name has no address")
    for ip in dialer.rank(list(found)):
        try:
            with contextlib.ExitStack() as on_failure:
                sock = on_failure.enter_context(dialer.socket_for(found[ip]))
                sock.settimeout(timeout)
                sock.connect(found[ip][4])
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                on_failure.pop_all()
                return sock
        except OSError as error:
            failure = error
    raise failure


class ConnectionPool:
    """The idle connections to one node. It has no lock, so a fork cannot leave one locked in the child."""

    def __init__(self, address: Address, trust: Trust | None) -> None:
        self.dialer = Dialer()
        self._address = address
        self._trust = trust
        self._is_closed = False
        self._idle: deque[Connection] = deque()

    async def exchange(self, attempt: Attempt) -> Response:
        connection = None
        try:
            connection = self._acquire(attempt.connect_timeout)
            response = connection.exchange(attempt)
        except BaseException as error:
            if connection is not None:
                connection.close()
            if not isinstance(error, (OSError, http.client.HTTPException)):
                raise
            # A network that has silently dropped this connection has probably dropped the others.
            self._close_idle()
            is_timeout = isinstance(error, TimeoutError)
            raise no_response(self._address, error, is_timeout=is_timeout, was_sent=connection is not None) from error
        self._idle.append(connection)
        if self._is_closed:
            self._close_idle()
        return response

    async def close(self) -> None:
        self._is_closed = True
        self._close_idle()

    def _acquire(self, timeout: float) -> Connection:
        while connection := self._pop():
            if connection.opened_at >= self.dialer.left_at and connection.is_reusable():
                return connection
            connection.close()
        return Connection(self._address, self._trust, self.dialer, timeout)

    def _close_idle(self) -> None:
        while connection := self._pop():
            connection.close()

    def _pop(self) -> Connection | None:
        try:
            return self._idle.pop()
        except IndexError:
            return None
