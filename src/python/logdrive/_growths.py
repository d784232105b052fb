"""Holds back an added partition until the records that preceded it are handled, so that each key keeps its order.

Only a partition at its start waits, and only for partitions with lower numbers, so no cycle can form. Time alone ends
no wait.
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
#: After this many seconds, a wait is logged.
_PATIENCE = 60.0


class Progress(NamedTuple):
    """How far an earlier partition is handled."""

    handled: int
    is_remote: bool


class GrowthGate:
    """What the waits of one member share."""

    def __init__(self, transport: Transport, topic: str, progress_below: Callable[[int], list[Progress]]) -> None:
        self._transport = transport
        self._topic = topic
        self._progress_below = progress_below
        self._described: Json | None = None
        self._described_at = -math.inf
        #: For each growth, by its earlier count, the wait that was last found, and when. Its partitions share it.
        self._waits: dict[int, tuple[Json, float]] = {}
        self._has_logged = False

    async def check(self, partition: int, began_at: float, is_canceled: Callable[[], bool]) -> Json | None:
        """Return the partition and offset that an added partition waits for, or None at the end of its wait."""
        tails = await self._tails_before(partition, is_canceled)
        wait, found_at = self._waits.get(len(tails), (None, -math.inf))
        if time.monotonic() - found_at >= CHECK_INTERVAL:
            wait = self._find_wait(tails)
        if wait is not None and time.monotonic() - began_at >= _PATIENCE:
            self._log_wait(partition, wait["partition"], wait["offset"])
        return wait

    def _find_wait(self, tails: list[float]) -> Json | None:
        progress = self._progress_below(len(tails))
        behind = [earlier for earlier, tail in enumerate(tails) if progress[earlier].handled < tail]
        if not behind:
            return None
        # Other members report their progress only while a wait names one of their partitions, so those come last.
        first = min(behind, key=lambda earlier: progress[earlier].is_remote)
        wait = {"partition": first, "offset": None if tails[first] == math.inf else tails[first]}
        self._waits[len(tails)] = (wait, time.monotonic())
        return wait

    async def _tails_before(self, partition: int, is_canceled: Callable[[], bool]) -> list[float]:
        """Return the offset to pass in each earlier partition, which is infinite until the cluster has stored it."""
        interval = CHECK_INTERVAL if self._tails(partition)[:1] == [math.inf] else _REFRESH_INTERVAL
        if time.monotonic() - self._described_at >= interval:
            self._described_at = time.monotonic()
            request = Request("GET", route("topics", self._topic))
            request.is_canceled = is_canceled
            self._described = await self._transport.try_send(request) or self._described
        return self._tails(partition)

    def _tails(self, partition: int) -> list[float]:
        if self._described is None or partition >= len(self._described["partitions"]):
            return [math.inf] * partition
        growths = [growth for growth in self._described.get("growths") or [] if growth["from"] <= partition]
        return (growths[-1].get("tails") or [math.inf] * growths[-1]["from"]) if growths else []

    def _log_wait(self, partition: int, earlier: int, offset: float | None) -> None:
        if self._has_logged:
            return
        self._has_logged = True
        until = f"partition {earlier} is handled up to offset {offset}"
        if offset is None:
            until = "the cluster has stored the tails of the earlier partitions, which needs all their leaders"
        logger.warning(
            'Partition %d of topic "%s" was added later. To keep the order of each key, it waits until %s. '
            "It has waited for a minute. To read it without that order, subscribe with keep_key_order=False.",
            partition,
            self._topic,
            until,
            extra={"kind": "held-back", "topic": self._topic, "partition": partition},
        )
