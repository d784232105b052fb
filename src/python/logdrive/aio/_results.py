"""Keeps thousands of waiting `result()` calls from crowding out the other tasks and connections of their process."""

import asyncio
import contextlib
import math
import sys
import time
from collections.abc import AsyncIterator, Callable
from typing import Any

from .._queues import JobRef, OnProgress, stopped
from .._readers import POLL_MS, Limits
from .._transport import random

#: Long polls grow by this much with each waiting call. Few calls keep short ones, which detect a hung node sooner.
_POLL_MS_PER_WAIT = 25
#: Proxies commonly end a request after 30 seconds.
_POLL_MS_MAX = 28_000
_STARTS_PER_TURN = 10
#: Each poll occupies a connection. A node accepts this many by default.
_POLLS_MAX = 10_000
#: The share of the process's file descriptors that polls may use.
_DESCRIPTOR_SHARE = 0.75


def _polls_max() -> int:
    if sys.platform == "win32":
        return _POLLS_MAX
    import resource

    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return _POLLS_MAX if limit == resource.RLIM_INFINITY else min(_POLLS_MAX, math.ceil(limit * _DESCRIPTOR_SHARE))


class _SharedLimits(Limits):
    def __init__(self, timeout_ms: float | None, poll_ms: Callable[[], float], polls: asyncio.Semaphore) -> None:
        super().__init__(None, timeout_ms)
        self._poll_ms = poll_ms
        self._polls = polls

    @contextlib.asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        if not self._polls.locked() or self._deadline == math.inf:
            await self._polls.acquire()
        else:
            try:
                await asyncio.wait_for(self._polls.acquire(), self._deadline - time.monotonic())
            except TimeoutError:
                raise self._timeout("result") from None
        try:
            yield
        finally:
            self._polls.release()

    def wait_ms(self) -> int:
        return math.ceil(min(max(0, self._deadline - time.monotonic()) * 1000, self._poll_ms()))


class Results:
    def __init__(self) -> None:
        self._waits = 0
        self._starting = asyncio.Semaphore(_STARTS_PER_TURN)
        self._polls_max = _polls_max()
        self._polls = asyncio.Semaphore(self._polls_max)

    async def wait(
        self, job: JobRef, on_progress: OnProgress | None, stop: asyncio.Event | None, timeout_ms: float | None
    ) -> Any:
        if stop is None:
            return await self._poll(job, on_progress, timeout_ms)
        # An event of `threading` cannot be awaited, and is checked between short polls.
        if not isinstance(stop, asyncio.Event):
            return await job.result(on_progress, Limits(stop, timeout_ms))
        polling = asyncio.create_task(self._poll(job, on_progress, timeout_ms), name="logdrive-result")
        stopping = asyncio.create_task(stop.wait(), name="logdrive-stop")
        try:
            await asyncio.wait([polling, stopping], return_when=asyncio.FIRST_COMPLETED)
            if not polling.done():
                raise stopped()
            return polling.result()
        finally:
            polling.cancel()
            stopping.cancel()

    async def _poll(self, job: JobRef, on_progress: OnProgress | None, timeout_ms: float | None) -> Any:
        limits = _SharedLimits(timeout_ms, self._poll_ms, self._polls)
        self._waits += 1
        try:
            # Opening all connections in one turn of the loop would delay the renewal of leases by seconds.
            async with self._starting:
                await asyncio.sleep(0)
            return await job.result(on_progress, limits)
        finally:
            self._waits -= 1

    def _poll_ms(self) -> float:
        if self._waits > self._polls_max:
            # The calls take turns, and a long poll would keep a finished job waiting.
            return POLL_MS * random.uniform(0.7, 1)
        # Calls that began together must not poll together.
        return max(POLL_MS, min(self._waits * _POLL_MS_PER_WAIT, _POLL_MS_MAX) * random.uniform(0.7, 1))
