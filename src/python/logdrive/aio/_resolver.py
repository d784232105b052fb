"""Name resolution that does not wait for the event loop's thread pool, which `asyncio.to_thread()` can fill."""

import asyncio
import socket
import threading
from concurrent.futures import Future

from aiohttp.abc import AbstractResolver, ResolveResult


class Resolver(AbstractResolver):
    """Starts a thread for each lookup. aiohttp merges concurrent lookups of a host, and caches their result."""

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        lookup: Future[list[ResolveResult]] = Future()
        lookup.set_running_or_notify_cancel()

        def run() -> None:
            try:
                lookup.set_result(_look_up(host, port, family))
            except Exception as error:
                lookup.set_exception(error)

        threading.Thread(target=run, name="logdrive-resolve", daemon=True).start()
        return await asyncio.wrap_future(lookup)

    async def close(self) -> None:
        """A lookup cannot be interrupted. Its thread does not delay the exit."""


def _look_up(host: str, port: int, family: socket.AddressFamily) -> list[ResolveResult]:
    flags = socket.AI_NUMERICHOST | socket.AI_NUMERICSERV
    results = []
    for found_family, _, proto, _, address in socket.getaddrinfo(host, port, family, socket.SOCK_STREAM):
        # A link-local IPv6 address needs its scope.
        ip = f"{address[0]}%{address[3]}" if len(address) == 4 and address[3] else str(address[0])
        results.append(ResolveResult(hostname=host, host=ip, port=port, family=found_family, proto=proto, flags=flags))
    return results
