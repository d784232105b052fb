"""Collects the pages of a group's partitions into batches of the size that the reader wants."""

import math
import time
from collections import deque
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from ._errors import check_range, milliseconds
from ._records import Record

#: When the waiting batches of all partitions have this many bytes, the oldest one stops waiting.
_WAITING_BYTES_MAX = 4 * 1024 * 1024


class BatchSize(NamedTuple):
    max_records: int
    wait_ms: int


def batch_size(max_records: int, wait_ms: float) -> BatchSize:
    check_range("max_records", max_records, 1, 100_000)
    return BatchSize(max_records, milliseconds("wait_ms", wait_ms, 0, 3_600_000))


class _Revocable(Protocol):
    is_revoked: bool


@dataclass(slots=True)
class Page[Claim: _Revocable]:
    claim: Claim
    #: The records that have not been delivered yet.
    records: deque[Record]
    next_offset: int
    #: The approximate size of the records in bytes.
    size: int


@dataclass(slots=True)
class _Waiting[Claim: _Revocable]:
    page: Page[Claim]
    #: The monotonic times at which the wait ends for the first record, and for those of the latest page.
    due: float
    last_due: float


class Batches[Claim: _Revocable]:
    """The records that have arrived and are not delivered yet. Add a page only when no batch is due."""

    def __init__(self, size: BatchSize) -> None:
        self._size = size
        #: Oldest first.
        self._waiting: dict[Claim, _Waiting[Claim]] = {}

    def add(self, page: Page[Claim]) -> None:
        # A page without records only moves the position, and has nothing to wait for.
        due = time.monotonic() + (self._size.wait_ms / 1000 if page.records else 0)
        waiting = self._waiting.setdefault(page.claim, _Waiting(page, due, due))
        waiting.last_due = due
        if waiting.page is not page:
            waiting.page.records += page.records
            waiting.page.next_offset = page.next_offset
            waiting.page.size += page.size

    def wait(self) -> float:
        """Return the seconds until the next batch is due, or infinity if no record waits."""
        return max(0, min((waiting.due for waiting in self._waiting.values()), default=math.inf) - time.monotonic())

    def take_due(self) -> Page[Claim] | None:
        now, max_records = time.monotonic(), self._size.max_records
        is_full = sum(waiting.page.size for waiting in self._waiting.values()) >= _WAITING_BYTES_MAX
        for claim, waiting in self._waiting.items():
            if len(waiting.page.records) > max_records and not claim.is_revoked:
                return self._split(waiting)
            if is_full or claim.is_revoked or waiting.due <= now or len(waiting.page.records) == max_records:
                return self._waiting.pop(claim).page
        return None

    def _split(self, waiting: _Waiting[Claim]) -> Page[Claim]:
        rest, count = waiting.page, self._size.max_records
        size = rest.size * count // len(rest.records)
        records = deque(rest.records.popleft() for _ in range(count))
        rest.size -= size
        # The records before the latest page were fewer than a batch, so the rest is from that page.
        waiting.due = waiting.last_due
        return Page(rest.claim, records, records[-1].offset + 1, size)
