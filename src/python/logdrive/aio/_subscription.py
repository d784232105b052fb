"""The asynchronous iterator of a consumer group."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

from .._batch_runner import Batch, BatchRunner
from .._batches import BatchSize, batch_size
from .._errors import LogError
from .._member import Member, failed_earlier
from .._records import Record, RecordList
from ._handover import Handover
from ._tasks import wait_for_result


class Subscription:
    """A member of a consumer group, from `Client.subscribe`. Iterate over it once, inside `async with`.

    A record counts as handled when the loop asks for the next one. If the loop's body ends with `break`, an exception
    or a cancellation, the group gets the current record again. A canceled wait for a record may be repeated.
    """

    def __init__(self, member: Member) -> None:
        self._member = member
        self._membership: Handover | None = None
        self._closing = asyncio.Event()
        #: None in a loop over records.
        self._size: BatchSize | None = None
        self._page: Iterator[Record | RecordList] = iter(())
        #: A record or batch that was taken from the page, but has not reached the caller.
        self._ready: Record | RecordList | None = None
        #: The number of the latest loop. An earlier one may be garbage collected at any time.
        self._latest_loop = 0
        self._is_in_block = False
        self._is_waiting = False
        self._was_wait_canceled = False
        self._has_failed = False

    async def __aenter__(self) -> Subscription:
        self._is_in_block = True
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if isinstance(error, asyncio.CancelledError):
            self._hurry()
        await self.close()

    def __aiter__(self) -> AsyncIterator[Record]:
        return _Loop(self, None)

    def batches(self, *, max_records: int = 1_000, wait_ms: float = 0) -> AsyncIterator[RecordList]:
        """Iterate over lists of consecutive records of one partition, instead of over records.

        A list has 1 to `max_records` records, and a smaller one waits up to `wait_ms` for more. It counts as handled
        when the loop asks for the next one.
        """
        return _Loop(self, batch_size(max_records, wait_ms))

    async def run(
        self,
        handler: Callable[[Batch], object],
        *,
        exactly_once: bool = False,
        report_messages: bool = False,
        max_records: int = 1_000,
        wait_ms: float = 0,
    ) -> None:
        """Call the handler with each batch until the subscription ends. An exception ends it, and is raised here.

        With `exactly_once`, the records that the handler passes to `batch.append` commit together with the group's
        position, or not at all. The handler can still run twice. The group learns the class or code of an exception,
        or of the error for which a commit waits, and with `report_messages` also its message.
        """
        runner = BatchRunner(self._member, handler, wait_for_result, exactly_once, max_records, report_messages)
        async with self:
            async for records in self.batches(max_records=max_records, wait_ms=wait_ms):
                await runner.handle(records)

    def drain(self) -> None:
        """End the loop after the current record or batch."""
        self._member.drain()

    async def close(self) -> None:
        """Save the positions of handled records and leave the group. The end of the loop does this too."""
        self._closing.set()
        await (self._member.leave() if self._membership is None else self._membership.wait())

    def _hurry(self) -> None:
        if self._membership is not None:
            self._membership.hurry()

    async def _leave_when_closed(self) -> None:
        await self._closing.wait()
        await self._member.hand_over()

    def _begin_loop(self, owner: asyncio.Task[object] | None, size: BatchSize | None) -> int:
        if self._closing.is_set() or not (self._is_in_block and self._was_wait_canceled):
            self._member.join(size)
            self._size = size
            self._membership = Handover("logdrive-leave", self._leave_when_closed, self._closing.set)
            if owner is not None and not self._is_in_block:
                owner.add_done_callback(self._on_owner_done)
                self._membership.task.add_done_callback(lambda _: owner.remove_done_callback(self._on_owner_done))
        elif size != self._size:
            raise LogError("INVALID", "A loop that continues a canceled one must ask for the same records or batches.")
        self._latest_loop += 1
        return self._latest_loop

    def _on_owner_done(self, owner: asyncio.Task[object]) -> None:
        """Leave with a canceled task, whose traceback may keep its iterator alive."""
        if owner.cancelled() and not (self._is_waiting or self._closing.is_set()):
            self._has_failed = True
            self._hurry()

    def _end_loop(self) -> None:
        """Leave the group, unless another loop may continue. The garbage collector may call this in any thread."""
        if self._membership is not None and not (self._is_in_block and self._was_wait_canceled):
            leave = self._membership.hurry if self._was_wait_canceled else self._closing.set
            # The event loop may be closed already.
            with contextlib.suppress(RuntimeError):
                self._membership.task.get_loop().call_soon_threadsafe(leave)

    async def _next(self) -> Any:
        if self._has_failed:
            raise failed_earlier()
        if self._is_waiting:
            raise RuntimeError("Another task is already waiting for a record of this subscription.")
        self._is_waiting, self._was_wait_canceled = True, False
        try:
            return await self._receive()
        except asyncio.CancelledError:
            self._was_wait_canceled = True
            raise
        except Exception as error:
            self._has_failed = not isinstance(error, StopAsyncIteration)
            await self.close()
            raise
        finally:
            self._is_waiting = False

    async def _receive(self) -> Record | RecordList:
        while not self._closing.is_set():
            item = self._ready = self._ready or next(self._page, None)
            if item is not None:
                # A loop whose body never suspends would otherwise keep the session from being renewed.
                await asyncio.sleep(0)
                self._ready = None
                return item
            if (page := await self._member.next_items()) is None:
                break
            self._page = page
        raise StopAsyncIteration


class _Loop[Item](AsyncIterator[Item]):
    """One loop over a subscription. As with a generator, it has ended when nothing refers to it."""

    def __init__(self, subscription: Subscription, size: BatchSize | None) -> None:
        self._subscription = subscription
        self._size = size
        self._number: int | None = None
        self._owner: asyncio.Task[object] | None = None
        # An iterator may be created outside the event loop.
        with contextlib.suppress(RuntimeError):
            self._owner = asyncio.current_task()

    async def __anext__(self) -> Item:
        if self._number is None:
            self._number = self._subscription._begin_loop(self._owner, self._size)
        try:
            item: Item = await self._subscription._next()
            return item
        finally:
            # The traceback of a cancellation must not keep the loop alive.
            del self

    async def aclose(self) -> None:
        await self._subscription.close()

    def __del__(self) -> None:
        if self._number == self._subscription._latest_loop:
            self._subscription._end_loop()
