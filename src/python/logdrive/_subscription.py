"""The synchronous iterator of a consumer group."""

import atexit
from collections.abc import Generator, Iterator

from ._blocking import run
from ._member import Member, failed_earlier
from ._records import Record


class Subscription:
    """A member of a consumer group, from `Client.subscribe`. Iterate over it once, in one thread.

    A record counts as handled when the loop asks for the next one. After `break` or an exception, the group gets the
    current record again.
    """

    def __init__(self, member: Member) -> None:
        self._member = member

    def __enter__(self) -> "Subscription":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Iterator[Record]:
        return _Loop(self._records())

    def _records(self) -> Generator[Record, None, None]:
        self._member.join()
        # An unfinished iterator is closed too late in the interpreter's shutdown to wait for a thread.
        atexit.register(self.close)
        try:
            while (records := run(self._member.next_records())) is not None:
                yield from records
        finally:
            self.close()
            atexit.unregister(self.close)

    def drain(self) -> None:
        """End the loop after the current record. Any thread or signal handler may call this."""
        self._member.drain()

    def close(self) -> None:
        """Save the positions of handled records and leave the group. The end of the loop does this too."""
        run(self._member.leave())


class _Loop(Iterator[Record]):
    """Unlike its generator, this does not report a normal end after an exception."""

    def __init__(self, records: Generator[Record, None, None]) -> None:
        self._records = records
        self._has_failed = False

    def __next__(self) -> Record:
        try:
            return next(self._records)
        except StopIteration:
            if self._has_failed:
                raise failed_earlier() from None
            raise
        except BaseException:
            self._has_failed = True
            raise

    def close(self) -> None:
        self._records.close()
