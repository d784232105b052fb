"""The asynchronous iterator of a consumer group."""

import asyncio
from collections.abc import AsyncIterator

from .._member import Member
from .._records import Record
from ._runtime import HANDOVER_TIME, start_task


class Subscription:
    """A member of a consumer group, from `Client.subscribe`. Iterate over it once, inside `async with`.

    A record counts as handled when the loop asks for the next one. After `break`, an exception or a cancellation, the
    group gets the current record again.
    """

    def __init__(self, member: Member) -> None:
        self._member = member
        self._leaving: asyncio.Task[None] | None = None

    async def __aenter__(self) -> "Subscription":
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        # Leaving has its own task, because anyio cancels every await of a canceled request.
        self._leaving = self._leaving or start_task("logdrive-leave", self._member.leave())
        if isinstance(error, asyncio.CancelledError):
            asyncio.get_running_loop().call_later(HANDOVER_TIME, self._leaving.cancel)
        await asyncio.wait([self._leaving])

    async def __aiter__(self) -> AsyncIterator[Record]:
        self._member.join()
        async with self:
            while (records := await self._member.next_records()) is not None:
                for record in records:
                    # A loop whose body never suspends would otherwise keep the session from being renewed.
                    await asyncio.sleep(0)
                    yield record

    def drain(self) -> None:
        """End the loop after the current record."""
        self._member.drain()

    async def close(self) -> None:
        """Save the positions of handled records and leave the group. The end of the loop does this too."""
        await self.__aexit__(None, None, None)
