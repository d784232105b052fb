"""Node addresses and trusted CAs, in the spellings that the command line takes."""

import os
import re
import socket
import ssl
import time
from collections.abc import Sequence
from ipaddress import ip_address
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from ._errors import LogError

_DEFAULT_PORTS = {"": 4437, "ws": 4437, "http": 80, "wss": 443, "https": 443}
#: Behind a proxy's path prefix, the command line takes the whole URL of the WebSocket.
_PATH = re.compile(r"/?|/v1/?|([!-~]*)/v1/ws")


class Address(NamedTuple):
    host: str
    port: int
    uses_tls: bool
    path_prefix: str

    @classmethod
    def parse(cls, server: str, *, prefer_tls: bool) -> Address:
        """Parse `host:port` or a URL. Without a scheme, `prefer_tls` decides, except for this machine."""
        # The message does not quote the address, which might contain a password.
        invalid = LogError(
            "INVALID", "A server is host:port, or a URL without a user, whose path is empty or ends in /v1/ws."
        )
        try:
            url = urlsplit(server if "://" in server else f"//{server}")
            port = url.port
        except ValueError:
            raise invalid from None
        path = _PATH.fullmatch(url.path)
        if not (url.hostname and path) or url.query or "@" in url.netloc or url.scheme not in _DEFAULT_PORTS:
            raise invalid
        uses_tls = url.scheme in ("https", "wss") if url.scheme else prefer_tls and not is_loopback(url.hostname)
        return cls(url.hostname, port or _DEFAULT_PORTS[url.scheme], uses_tls, path[1] or "")

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class Dialer:
    """Keeps to one IP address of a host name until it is left. A node that hangs still accepts connections."""

    def __init__(self) -> None:
        #: Older connections are not reused, which also lets a load balancer choose another node.
        self.left_at = 0.0
        #: The addresses of the last lookup, the preferred one first. Threads replace the list, and never change it.
        self.ips: list[str] = []

    def rank(self, found: Sequence[str]) -> list[str]:
        """Order the result of a lookup. Known addresses keep their order, however the DNS shuffles them."""
        ips = self.ips = [ip for ip in dict.fromkeys([*self.ips, *found]) if ip in found]
        return ips

    def socket_for(self, info: tuple[Any, ...]) -> socket.socket:
        """Create the socket for a result of getaddrinfo(). The addresses before it have failed, and go last."""
        ips, ip = self.ips, info[4][0]
        if ip in ips:
            self.ips = ips[ips.index(ip) :] + ips[: ips.index(ip)]
        return socket.socket(*info[:3])

    def leave(self, sent_at: float) -> None:
        """Prefer the next address, unless that has already happened since the failed request was sent."""
        if sent_at > self.left_at:
            ips = self.ips
            # The other IP version leads to the same nodes, and may not work in this network.
            self.ips = sorted(ips[1:] + ips[:1], key=lambda ip: (":" in ip) != (":" in ips[0]))
            self.left_at = time.monotonic()


def parse_servers(servers: str | Sequence[str], *, prefer_tls: bool) -> list[Address]:
    text = unquoted(servers) if isinstance(servers, str) else ",".join(servers)
    addresses = [Address.parse(server, prefer_tls=prefer_tls) for server in re.findall(r"[^\s,;]+", text)]
    if not addresses:
        raise LogError("INVALID", "At least one server is required.")
    return addresses


def unquoted(text: str) -> str:
    """Remove surrounding whitespace, and the quotes that the env file of `docker run` keeps."""
    text = text.strip()
    return text[1:-1].strip() if text[:1] in ("'", '"') and text.endswith(text[0]) else text


def is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


class Trust:
    """The CAs of a file, or else those of the system."""

    def __init__(self, ca: str | os.PathLike[str] | None) -> None:
        try:
            self._source = ssl.create_default_context() if ca is None else Path(ca).absolute()
            self.context()
        except OSError as error:
            raise LogError("INVALID", f"ca must be the path of a PEM or DER file: {error}") from error

    def version(self) -> object:
        """Return a value that changes when the file is written or replaced, or raise OSError."""
        if isinstance(self._source, ssl.SSLContext):
            return None
        status = self._source.stat()
        return status.st_ino, status.st_mtime_ns, status.st_size

    def context(self) -> ssl.SSLContext:
        """Return a TLS context, or raise OSError. The file is read again, so that the CA can be rotated."""
        if isinstance(self._source, ssl.SSLContext):
            return self._source
        content = self._source.read_bytes()
        # PEM is ASCII. Dropping all other bytes removes a byte order mark, and decodes UTF-16.
        text = content.replace(b"\0", b"").decode("ascii", "ignore")
        parts = text.count("-----BEGIN")
        try:
            # With an empty file, `ssl` would trust the CAs of the system.
            if not content or parts != text.count("-----END"):
                raise ValueError("the file is empty or cut off")
            return ssl.create_default_context(cadata=text if parts else content)
        except (ValueError, ssl.SSLError) as error:
            raise OSError(f"{self._source} has no certificate, or a damaged one") from error
