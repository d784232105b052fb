"""Reads of partitions and streams, page by page."""

import math
import time
from collections.abc import Iterable
from itertools import takewhile
from typing import Literal, Protocol

from ._errors import LogError, milliseconds
from ._records import Json, Record
from ._runtime import Stop
from ._topics import topic_id_of
from ._transport import Request, Transport, route

Start = int | Literal["earliest", "latest"]

POLL_MS = 5_000
#: A read that has a stop event checks it at this interval.
_STOP_POLL_MS = 1_000
#: The request that is in flight at a timeout gets this many more seconds for its response.
_GRACE = 1.0


class Limits:
    """What ends a read early: an event, or too long a wait for the next record or a result."""

    def __init__(self, stop: Stop | None, timeout_ms: float | None) -> None:
        self._stop = stop
        self._timeout_ms = math.inf if timeout_ms is None else milliseconds("timeout_ms", timeout_ms, 1)
        self._deadline = math.inf

    def begin_wait(self) -> None:
        self._deadline = time.monotonic() + self._timeout_ms / 1000

    def is_stopped(self) -> bool:
        return self._stop is not None and self._stop.is_set()

    def check_timeout(self, awaited: str = "record") -> None:
        if time.monotonic() >= self._deadline and not self.is_stopped():
            raise LogError("TIMEOUT", f"No {awaited} arrived within {self._timeout_ms} ms.", retriable=True)

    def wait_ms(self) -> int:
        """Return how long the next wait may take."""
        left_ms = max(0, self._deadline - time.monotonic()) * 1000
        return math.ceil(min(left_ms, POLL_MS if self._stop is None else _STOP_POLL_MS))

    def request(self, path: str, wait_ms: int = 0) -> Request:
        return Request("GET", path, wait_ms=wait_ms, is_canceled=self.is_stopped, cutoff=self._deadline + _GRACE)

    def until_stopped(self, records: Iterable[Record]) -> Iterable[Record]:
        return records if self._stop is None else takewhile(lambda _: not self.is_stopped(), records)


class Cursor(Protocol):
    is_at_end: bool

    async def fetch(self, limits: Limits) -> list[Record]:
        """Request the next page, which may be empty."""


class Reader:
    def __init__(self, cursor: Cursor, limits: Limits) -> None:
        self._cursor = cursor
        self._limits = limits

    async def next_records(self) -> Iterable[Record] | None:
        """Wait for more records. Return None at the end."""
        self._limits.begin_wait()
        while not (self._cursor.is_at_end or self._limits.is_stopped()):
            try:
                if records := await self._cursor.fetch(self._limits):
                    return self._limits.until_stopped(records)
            except LogError as error:
                if not (error.retriable and self._limits.is_stopped()):
                    raise
            if not self._cursor.is_at_end:
                self._limits.check_timeout()
        return None


def partition_reader(
    transport: Transport, topic: str, partition: int, start: Start, follow: bool, limits: Limits
) -> Reader:
    return Reader((FollowingCursor if follow else _BoundedCursor)(transport, topic, partition, start), limits)


class _PartitionCursor:
    def __init__(self, transport: Transport, topic: str, partition: int, start: Start) -> None:
        self.is_at_end = False
        self._transport = transport
        self._topic = topic
        self._partition = partition
        self._next = start

    def _path(self, **query: object) -> str:
        return route("topics", self._topic, "records", partition=self._partition, offset=self._next, **query)


class _BoundedCursor(_PartitionCursor):
    """Reads a partition up to the leader's tail at the time of the first request."""

    _end: int | None = None
    _topic_id: int | None = None

    async def fetch(self, limits: Limits) -> list[Record]:
        topic, partition = self._topic, self._partition
        page = await self._transport.send(limits.request(self._path(level="linearizable")))
        end = self._end = page["tail"] if self._end is None else self._end
        # A linearizable read takes no token, so the node cannot tell that the topic was recreated.
        topic_id = topic_id_of(page)
        self._topic_id = self._topic_id or topic_id
        if page["tail"] < end or topic_id not in (None, self._topic_id):
            raise LogError("STALE_TOKEN", f'Topic "{topic}" was recreated during the read.')
        self._next = page["nextOffset"]
        self.is_at_end = page["nextOffset"] >= end
        return [Record(topic, partition, fields) for fields in page["records"] if fields["offset"] < end]


class FollowingCursor(_PartitionCursor):
    """Reads a partition indefinitely, across outages."""

    #: The token of the last record makes the read fail if the topic is recreated, instead of skipping records.
    _token: str | None = None
    _has_begun = False

    async def fetch(self, limits: Limits) -> list[Record]:
        page = await self.send(limits.request(*self.next_path(limits.wait_ms())))
        return self.records_of(page) if page else []

    def next_path(self, wait_ms: int, limit: int | None = None) -> tuple[str, int]:
        """Return the path and wait of the next request. The first does not wait, so that "latest" is fixed at once."""
        wait_ms = wait_ms if self._has_begun else 0
        return self._path(token=self._token, waitMs=wait_ms, limit=limit), wait_ms

    async def send(self, request: Request) -> Json | None:
        """Return the page and move past it, or return None during an outage."""
        page: Json | None = await self._transport.try_send(request)
        if page:
            self._next, self._token, self._has_begun = page["nextOffset"], page.get("token") or self._token, True
        return page

    def records_of(self, page: Json) -> list[Record]:
        return [Record(self._topic, self._partition, fields) for fields in page["records"]]


class StreamCursor:
    """Reads a stream until it is closed, or without `follow` up to its last record."""

    def __init__(self, transport: Transport, topic: str, name: str, after: int | None, follow: bool) -> None:
        self.is_at_end = False
        self._send = transport.try_send if follow else transport.send
        self._topic = topic
        self._name = name
        self._after = after
        self._follow = follow
        self._was_empty = False

    async def fetch(self, limits: Limits) -> list[Record]:
        wait_ms = limits.wait_ms() if self._follow else 0
        path = route("topics", self._topic, "streams", self._name, after=self._after, waitMs=wait_ms)
        page = await self._send(limits.request(path, wait_ms))
        if page is None:
            return []
        # An empty page that moves on may have held only a hidden record, such as that of a trim.
        is_at_tail = not page["records"] and (self._was_empty or page["after"] == self._after)
        self.is_at_end = page["isClosed"] or (is_at_tail and not self._follow)
        self._after, self._was_empty = page["after"], not page["records"]
        return [Record(self._topic, None, fields) for fields in page["records"]]
