"""Limits the appends in flight, because each needs a connection and a producer."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Hashable, Iterable
from weakref import WeakValueDictionary

from .._errors import LogError
from .._partitioning import partition_of_key
from .._records import Key
from .._topics import Topics

_TOPIC_SLOTS = 100
_PARTITION_SLOTS_MIN = 4


class AppendSlots:
    """Divides a topic's slots among its partitions, so that one without a leader blocks no other."""

    def __init__(self, topics: Topics) -> None:
        self._topics = topics
        self._semaphores: WeakValueDictionary[Hashable, asyncio.Semaphore] = WeakValueDictionary()
        #: The topics that the user may not describe.
        self._forbidden: set[str] = set()

    @contextlib.asynccontextmanager
    async def hold(self, topic: str, keys: Iterable[Key | None], partition: int | None) -> AsyncIterator[None]:
        async with await self._choose(topic, {key for key in keys if isinstance(key, (str, bytes))}, partition):
            yield

    async def _choose(self, topic: str, keys: set[Key], partition: int | None) -> asyncio.Semaphore:
        if partition is None and not keys:
            return self._semaphore(topic, "any partition")
        count = self._topics.known_partitions(topic) or await self._load_partitions(topic)
        targets = {partition_of_key(key, count) for key in keys} if partition is None else {partition}
        if len(targets) > 1:
            return self._semaphore(topic, "several partitions")
        return self._semaphore(topic, targets.pop(), max(_TOPIC_SLOTS // count, _PARTITION_SLOTS_MIN))

    async def _load_partitions(self, topic: str) -> int:
        async with self._semaphore(topic, "layout"):
            if topic not in self._forbidden:
                try:
                    return self._topics.known_partitions(topic) or (await self._topics.load_layout(topic)).partitions
                except LogError as error:
                    if error.code != "FORBIDDEN":
                        raise
                    self._forbidden.add(topic)
            return 1

    def _semaphore(self, topic: str, target: int | str, slots: int = _TOPIC_SLOTS) -> asyncio.Semaphore:
        return self._semaphores.setdefault((topic, target), asyncio.Semaphore(slots))
