"""The synchronous iterator of a consumer group."""

import atexit
from collections.abc import Iterator

from ._blocking import run
from ._member import Member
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
