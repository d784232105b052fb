"""Holds back an added partition until the records that preceded it are handled, so that each key keeps its order.

Only a partition at its start waits, and only for partitions with lower numbers, so no cycle can form. Time alone ends
no wait, unless the earlier partition is paused, or its consumer does not report its progress.
"""

import math
import time
from collections.abc import Callable
from typing import NamedTuple

from ._records import Json
from ._transport import Request, Transport, logger, route

#: The interval at which a waiting partition is checked, in seconds.
CHECK_INTERVAL = 0.25
#: Stored tails are requested again at this interval, because an accepted loss lowers them.
_REFRESH_INTERVAL = 5.0
#: After this many seconds, a wait is logged, and a partition that stands still is skipped if it may be.
_PATIENCE = 60.0


class Progress(NamedTuple):
    """How far an earlier partition is handled."""

    handled: int
    is_remote: bool
    may_skip: bool = False


class GrowthGate:
    """What the waits of one member share."""

    def __init__(self, transport: Transport, topic: str, progress_of: Callable[[int], Progress]) -> None:
        self._transport = transport
        self._topic = topic
        self.progress_of = progress_of
        self._described: Json | None = None
        self._described_at = -math.inf
        self._logged: set[str] = set()

    async def tails_before(self, partition: int, is_canceled: Callable[[], bool]) -> list[float]:
        """Return the offset to pass in each earlier partition, which is infinite until the cluster has stored it."""
        interval = CHECK_INTERVAL if math.inf in self._tails(partition) else _REFRESH_INTERVAL
        if time.monotonic() - self._described_at >= interval:
            self._described_at = time.monotonic()
            request = Request("GET", route("topics", self._topic, settings="true"))
            request.is_canceled = is_canceled
            self._described = await self._transport.try_send(request) or self._described
        return self._tails(partition)

    def _tails(self, partition: int) -> list[float]:
        if self._described is None or partition >= len(self._described["partitions"]):
            return [math.inf] * partition
        growths = [growth for growth in self._described.get("growths") or [] if growth["from"] <= partition]
        return (growths[-1].get("tails") or [math.inf] * growths[-1]["from"]) if growths else []

    def warn_once(self, kind: str, partition: int, predicate: str) -> None:
        if kind not in self._logged:
            self._logged.add(kind)
            extra = {"kind": kind, "topic": self._topic, "partition": partition}
            logger.warning('Partition %d of topic "%s" %s', partition, self._topic, predicate, extra=extra)


class GrowthWait:
    """The wait of one added partition."""

    def __init__(self, gate: GrowthGate, partition: int, is_canceled: Callable[[], bool]) -> None:
        self._gate = gate
        self._partition = partition
        self._is_canceled = is_canceled
        self._began_at = time.monotonic()
        #: The progress of each earlier partition, and since when it has been the same.
        self._seen: dict[int, tuple[Progress, float]] = {}

    async def check(self) -> Json | None:
        """Return the partition and offset that it waits for, or None at the end of the wait."""
        tails = await self._gate.tails_before(self._partition, self._is_canceled)
        progress = {earlier: self._gate.progress_of(earlier) for earlier in range(len(tails))}
        behind = [earlier for earlier, tail in enumerate(tails) if progress[earlier].handled < tail]
        awaited = [earlier for earlier in behind if not self._has_stood_still(earlier, progress[earlier])]
        if not awaited:
            if behind:
                self._warn_of_skip(behind[0])
            return None
        # Other members report their progress only while a wait names one of their partitions, so those come last.
        first = min(awaited, key=lambda earlier: progress[earlier].is_remote)
        offset = None if tails[first] == math.inf else tails[first]
        if time.monotonic() - self._began_at >= _PATIENCE:
            self._log_wait(first, offset)
        return {"partition": first, "offset": offset}

    def _has_stood_still(self, earlier: int, progress: Progress) -> bool:
        if earlier not in self._seen or self._seen[earlier][0] != progress:
            self._seen[earlier] = (progress, time.monotonic())
        return progress.may_skip and time.monotonic() - self._seen[earlier][1] >= _PATIENCE

    def _log_wait(self, earlier: int, offset: float | None) -> None:
        until = f"partition {earlier} is handled up to offset {offset}"
        if offset is None:
            until = "the cluster has stored the tails of the earlier partitions, which needs all their leaders"
        self._gate.warn_once(
            "held-back",
            self._partition,
            f"was added later. To keep the order of each key, it waits until {until}. It has waited for a minute. "
            "To read it without that order, subscribe with keep_key_order=False.",
        )

    def _warn_of_skip(self, earlier: int) -> None:
        self._gate.warn_once(
            "out-of-order",
            self._partition,
            f"no longer waits for partition {earlier}, which is paused, or whose consumer does not report its "
            "progress. That partition has not advanced for a minute. The records of a key may now arrive out of order.",
        )
