"""Keeps thousands of waiting `result()` calls from crowding out the other tasks of their event loop."""

import asyncio
import math
import time
from collections.abc import Callable
from typing import Any

from .._queues import JobRef, OnProgress, stopped
from .._readers import POLL_MS, Limits
from .._transport import random

#: Long polls grow by this much with each waiting call. Few calls keep short ones, which detect a hung node sooner.
_POLL_MS_PER_WAIT = 25
#: Proxies commonly end a request after 30 seconds.
_POLL_MS_MAX = 28_000
_STARTS_PER_TURN = 10


class _SharedLimits(Limits):
    def __init__(self, timeout_ms: float | None, poll_ms: Callable[[], float]) -> None:
        super().__init__(None, timeout_ms)
        self._poll_ms = poll_ms

    def wait_ms(self) -> int:
        return math.ceil(min(max(0, self._deadline - time.monotonic()) * 1000, self._poll_ms()))


class Results:
    def __init__(self) -> None:
        self._waits = 0
        self._starting = asyncio.Semaphore(_STARTS_PER_TURN)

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
        limits = _SharedLimits(timeout_ms, self._poll_ms)
        self._waits += 1
        try:
            # Opening all connections in one turn of the loop would delay the renewal of leases by seconds.
            async with self._starting:
                await asyncio.sleep(0)
            return await job.result(on_progress, limits)
        finally:
            self._waits -= 1

    def _poll_ms(self) -> float:
        # Calls that began together must not poll together.
        return max(POLL_MS, min(self._waits * _POLL_MS_PER_WAIT, _POLL_MS_MAX) * random.uniform(0.7, 1))
