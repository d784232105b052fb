"""Name resolution that does not wait for the event loop's thread pool, which `asyncio.to_thread()` can fill."""

import asyncio
import socket
import threading
import time
from concurrent.futures import Future

from aiohttp.abc import AbstractResolver, ResolveResult

from .._addresses import Dialer

#: The connections of this many seconds share a lookup.
_CACHE_TIME = 10.0


class Resolver(AbstractResolver):
    """Resolves one host, in a thread. It replaces aiohttp's cache, which gives each connection another address."""

    def __init__(self, dialer: Dialer) -> None:
        self._dialer = dialer
        self._lookup: Future[list[ResolveResult]] | None = None
        self._expiry = 0.0

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        if self._lookup is None or time.monotonic() >= self._expiry:
            self._lookup, self._expiry = _start_lookup(host, port, family), time.monotonic() + _CACHE_TIME
        found = {result["host"]: result for result in await asyncio.wrap_future(self._lookup)}
        return [found[ip] for ip in self._dialer.rank(list(found))]

    async def close(self) -> None:
        """A lookup cannot be interrupted. Its thread does not delay the exit."""


def _start_lookup(host: str, port: int, family: socket.AddressFamily) -> Future[list[ResolveResult]]:
    lookup: Future[list[ResolveResult]] = Future()
    lookup.set_running_or_notify_cancel()

    def run() -> None:
        try:
            lookup.set_result(_look_up(host, port, family))
        except Exception as error:
            lookup.set_exception(error)

    threading.Thread(target=run, name="logdrive-resolve", daemon=True).start()
    return lookup


def _look_up(host: str, port: int, family: socket.AddressFamily) -> list[ResolveResult]:
    flags = socket.AI_NUMERICHOST | socket.AI_NUMERICSERV
    results = []
    for found_family, _, proto, _, address in socket.getaddrinfo(host, port, family, socket.SOCK_STREAM):
        # A link-local IPv6 address needs its scope.
        ip = f"{address[0]}%{address[3]}" if len(address) == 4 and address[3] else str(address[0])
        results.append(ResolveResult(hostname=host, host=ip, port=port, family=found_family, proto=proto, flags=flags))
    return results
