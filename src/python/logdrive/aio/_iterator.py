"""The asynchronous iterator of a partition or stream."""

import asyncio
from collections.abc import AsyncIterator, Iterator

from .._errors import LogError
from .._readers import Reader
from .._records import Record
from ._runtime import start_task

#: A request outlasts a canceled wait by this many seconds. If each wait had its own, short waits would never get a slow
#: response, nor leave a hung node.
_LINGER = 1.0


class Records(AsyncIterator[Record]):
    """Unlike a generator, this continues after a cancellation or a LogError, instead of reporting a normal end."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        #: None after the end.
        self._page: Iterator[Record] | None = iter(())
        self._failure: Exception | None = None
        self._fetching: asyncio.Task[None] | None = None
        self._waiters = 0
        self._linger: asyncio.TimerHandle | None = None

    async def __anext__(self) -> Record:
        while self._page is not None:
            if (record := next(self._page, None)) is not None:
                return record
            failure, self._failure = self._failure, None
            if failure is not None:
                raise failure
            await self._wait()
        raise StopAsyncIteration

    async def aclose(self) -> None:
        """End the iteration."""
        self._page = None
        await self.cancel_request()

    async def cancel_request(self) -> None:
        if self._fetching is not None and self._fetching.cancel():
            await asyncio.wait([self._fetching])

    async def _wait(self) -> None:
        if self._linger is not None:
            self._linger.cancel()
        if self._fetching is None or self._fetching.done():
            self._fetching = start_task("logdrive-read", self._fetch())
        self._waiters += 1
        try:
            await asyncio.wait([self._fetching])
        finally:
            self._waiters -= 1
            if not (self._waiters or self._fetching.done()):
                self._linger = self._fetching.get_loop().call_later(_LINGER, self._fetching.cancel)

    async def _fetch(self) -> None:
        try:
            records = await self._reader.next_records()
            self._page = None if records is None else iter(records)
        except KeyboardInterrupt, SystemExit:
            self._reader.was_interrupted = True
            raise
        except Exception as error:
            self._reader.was_interrupted |= not isinstance(error, LogError)
            self._failure = error
