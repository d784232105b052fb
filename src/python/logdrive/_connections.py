"""Node addresses and their persistent connections."""

import contextlib
import http.client
import os
import ssl
from collections import deque
from collections.abc import Callable, Mapping
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from ._errors import LogError

_DEFAULT_PORT = 4437


class Address(NamedTuple):
    host: str
    port: int
    uses_tls: bool

    @classmethod
    def parse(cls, server: str, *, prefer_tls: bool) -> "Address":
        """Parse `host:port` or a URL. Without a scheme, `prefer_tls` decides, except for this machine."""
        # The message does not quote the address, which might contain a password.
        invalid = LogError("INVALID", "A server is host:port, or an http:// or https:// URL without a path or user.")
        try:
            url = urlsplit(server if "://" in server else f"//{server}")
            port = url.port
        except ValueError:
            raise invalid from None
        has_extras = url.path not in ("", "/") or url.query or "@" in url.netloc or " " in url.netloc
        if not url.hostname or has_extras or url.scheme not in ("", "http", "https"):
            raise invalid
        if not url.scheme:
            return cls(url.hostname, port or _DEFAULT_PORT, prefer_tls and not is_loopback(url.hostname))
        uses_tls = url.scheme == "https"
        return cls(url.hostname, port or (443 if uses_tls else 80), uses_tls)

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def tls_contexts(ca: str | os.PathLike[str] | None) -> Callable[[], ssl.SSLContext]:
    """Return the source of each connection's TLS context. It reads the CA file again, so that the CA can be rotated."""
    try:
        context = ssl.create_default_context(cafile=ca)
    except OSError as error:
        raise LogError("INVALID", f"ca must be the path of a PEM file: {error}") from error
    if ca is None:
        return lambda: context
    path = Path(ca).absolute()
    return lambda: ssl.create_default_context(cafile=path)


class Response(NamedTuple):
    status: int
    content_type: str
    body: bytes


class Connection:
    """An open HTTP connection. It goes straight to the node, whatever proxy the environment names."""

    def __init__(self, address: Address, tls: ssl.SSLContext | None, timeout: float) -> None:
        self._http = (
            http.client.HTTPSConnection(address.host, address.port, timeout=timeout, context=tls)
            if address.uses_tls
            else http.client.HTTPConnection(address.host, address.port, timeout=timeout)
        )
        self._pid = os.getpid()
        try:
            self._http.connect()
        except BaseException:
            self.close()
            raise

    def exchange(
        self, method: str, path: str, body: bytes | None, headers: Mapping[str, str], timeout: float
    ) -> Response:
        """Send one request and read its response."""
        if self._http.sock is None:
            raise ConnectionResetError("the server closed the connection")
        self._http.sock.settimeout(timeout)
        # A node may refuse a request and hang up while the body is still being sent. Its response says why.
        with contextlib.suppress(BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
            self._http.request(method, path, body, headers)
        with self._http.getresponse() as response:
            return Response(response.status, response.getheader("content-type", ""), response.read())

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


class ConnectionPool:
    """The idle connections to one node. It has no lock, so a fork cannot leave one locked in the child."""

    def __init__(self, address: Address, tls: Callable[[], ssl.SSLContext] | None) -> None:
        self.address = address
        self.is_closed = False
        self._tls = tls
        self._idle: deque[Connection] = deque()

    def acquire(self, timeout: float) -> Connection:
        while connection := self._pop():
            if connection.is_reusable():
                return connection
            connection.close()
        return Connection(self.address, self._tls() if self._tls else None, timeout)

    def release(self, connection: Connection) -> None:
        self._idle.append(connection)
        if self.is_closed:
            self.close()

    def close(self) -> None:
        self.is_closed = True
        while connection := self._pop():
            connection.close()

    def _pop(self) -> Connection | None:
        try:
            return self._idle.pop()
        except IndexError:
            return None
