"""The synchronous iterator of a consumer group."""

import atexit
import contextlib
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import Future
from multiprocessing.pool import AsyncResult
from typing import Any

from ._batch_runner import Batch, BatchRunner
from ._batches import BatchSize, batch_size
from ._blocking import run
from ._jobs import unfinished
from ._member import Member, failed_earlier
from ._records import Record, RecordList


class Subscription:
    """A member of a consumer group, from `Client.subscribe`. Iterate over it once, in one thread.

    A record counts as handled when the loop asks for the next one. After `break` or an exception, the group gets the
    current record again.
    """

    def __init__(self, member: Member) -> None:
        self._member = member

    def __enter__(self) -> Subscription:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Iterator[Record]:
        return _Loop(self._items(None))

    def batches(self, *, max_records: int = 1_000, wait_ms: float = 0) -> Iterator[RecordList]:
        """Iterate over lists of consecutive records of one partition, instead of over records.

        A list has 1 to `max_records` records, and a smaller one waits up to `wait_ms` for more. It counts as handled
        when the loop asks for the next one.
        """
        return _Loop(self._items(batch_size(max_records, wait_ms)))

    def run(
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
        runner = BatchRunner(self._member, handler, _wait_for, exactly_once, max_records, report_messages)
        with contextlib.closing(self._items(batch_size(max_records, wait_ms))) as batches:
            for records in batches:
                run(runner.handle(records))

    def _items(self, size: BatchSize | None) -> Generator[Any]:
        self._member.join(size)
        # An unfinished iterator is closed too late in the interpreter's shutdown to wait for a thread.
        atexit.register(self.close)
        try:
            while (items := run(self._member.next_items())) is not None:
                yield from items
        finally:
            self.close()
            atexit.unregister(self.close)

    def drain(self) -> None:
        """End the loop after the current record or batch. Any thread or signal handler may call this."""
        self._member.drain()

    def close(self) -> None:
        """Save the positions of handled records and leave the group. The end of the loop does this too."""
        run(self._member.leave())


async def _wait_for(_batch: Batch, result: object) -> object:
    if isinstance(result, AsyncResult):
        return result.get()
    if isinstance(result, Future):
        return result.result()
    raise unfinished(result)


class _Loop[Item](Iterator[Item]):
    """Unlike its generator, this does not report a normal end after an exception."""

    def __init__(self, items: Generator[Item]) -> None:
        self._items = items
        self._has_failed = False

    def __next__(self) -> Item:
        try:
            return next(self._items)
        except StopIteration:
            if self._has_failed:
                raise failed_earlier() from None
            raise
        except BaseException:
            self._has_failed = True
            raise

    def close(self) -> None:
        self._items.close()
