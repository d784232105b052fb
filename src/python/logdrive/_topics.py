"""Appends to the partitions of topics."""

import math
import time
import warnings
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import NamedTuple, TypeVar

from ._errors import LogError
from ._partitioning import partition_of_key
from ._producers import Producers
from ._records import Json, Key
from ._transport import Request, Transport, random, route

_LAYOUT_MAX_AGE = 5.0


@dataclass(frozen=True, slots=True)
class Ack:
    """Confirms that a majority has flushed `count` consecutive records, from `offset` on."""

    topic: str
    partition: int
    #: None if the append was retried and the node no longer knows the original offset.
    offset: int | None
    count: int
    timestamp: int


@dataclass(frozen=True, slots=True)
class BaseLater:
    """A delayed record that the cluster has accepted."""

    id: str
    topic: str
    partition: int
    due_ms: int
    _topic_id: int = field(repr=False)
    _transport: Transport = field(repr=False, compare=False)

    async def _cancel(self) -> bool:
        path = route("topics", self.topic, "later", self.id)
        try:
            # A topic that was recreated may have another record with this id.
            result = await self._transport.send(Request("DELETE", path, {"topicId": self._topic_id}))
        except LogError as error:
            if error.code != "INVALID":
                raise
            # Nodes of 0.3.0 refuse the field.
            result = await self._transport.send(Request("DELETE", path))
        return bool(result["cancelled"])


_Later = TypeVar("_Later", bound=BaseLater)


class _Layout(NamedTuple):
    topic_id: int
    partitions: int
    with_leader: Sequence[int]
    expires: float

    def split(self, records: Sequence[tuple[Key | None, Json]]) -> dict[int, list[Json]]:
        keyless = random.choice(self.with_leader or range(self.partitions))
        batches = defaultdict(list)
        for key, record in records:
            batches[keyless if key is None else partition_of_key(key, self.partitions)].append(record)
        return batches


class Topics:
    """Chooses partitions on the client, because a node ignores keys when a request has producer headers."""

    def __init__(self, transport: Transport, producers: Producers) -> None:
        self._transport = transport
        self._producers = producers
        self._layouts: dict[str, _Layout] = {}

    async def append(self, topic: str, records: Sequence[tuple[Key | None, Json]], partition: int | None) -> list[Ack]:
        """Append one batch to each partition that the records belong to."""
        if not records:
            return []
        if partition is not None:
            return await self._append_batches(topic, None, {partition: [record for _, record in records]}, [])
        layout = self._layouts.get(topic)
        if layout is not None and time.monotonic() < layout.expires:
            batches = layout.split(records)
            target = next(iter(batches))
            if ack := await self._try_cached_layout(topic, layout.topic_id, target, batches.pop(target)):
                return await self._append_batches(topic, layout.topic_id, batches, [ack])
        layout = await self._load_layout(topic)
        return await self._append_batches(topic, layout.topic_id, layout.split(records), [])

    async def append_later(
        self, kind: type[_Later], topic: str, key: Key | None, record: Json, partition: int | None, when: Json
    ) -> _Later:
        # The id must be current: cancel() would miss the record in a topic that was just recreated.
        layout = await self._load_layout(topic)
        [target] = layout.split([(key, record)]) if partition is None else [partition]
        request = Request("POST", route("topics", topic, "records", partition=target, **when), {"records": [record]})
        result = await self._producers.send(("later", topic, target), request)
        return kind(result["id"], topic, target, result["dueMs"], layout.topic_id, self._transport)

    async def _try_cached_layout(self, topic: str, topic_id: int, partition: int, batch: list[Json]) -> Ack | None:
        """Append a batch only if the topic was not recreated. Otherwise store nothing and return None.

        A request cannot name a topic id. But a recreated topic refuses the producers of its predecessor.
        """
        request = _append_request(topic, partition, batch)
        try:
            result = await self._producers.resume(("records", topic, topic_id, partition), request, len(batch))
        except LogError as error:
            if error.code != "PARTITION_NOT_FOUND" or error.outcome != "none":
                raise
            return None
        return None if result is None else self._acknowledge(topic, topic_id, result)

    async def _append_batches(
        self, topic: str, topic_id: int | None, batches: dict[int, list[Json]], acks: list[Ack]
    ) -> list[Ack]:
        """Append the batches in turn, and add to the `acks` of the same call."""
        for partition, batch in batches.items():
            request = _append_request(topic, partition, batch)
            try:
                result = await self._producers.send(("records", topic, topic_id, partition), request, len(batch))
            except LogError as error:
                if acks:
                    error.outcome = "unknown"
                    error.details["acks"] = acks
                raise
            acks.append(self._acknowledge(topic, topic_id, result))
        return acks

    def _acknowledge(self, topic: str, topic_id: int | None, result: Json) -> Ack:
        # If the topic was recreated during this append, its producer would vouch for the old layout.
        if topic_id is not None and topic_id_of(result) != topic_id:
            self._layouts.pop(topic, None)
        return Ack(topic, result["partition"], result["offset"], result["count"], result["timestamp"])

    async def _load_layout(self, topic: str) -> _Layout:
        info = await self._transport.send(Request("GET", route("topics", topic)))
        with_leader = [row["partition"] for row in info["partitions"] if row["leader"] is not None]
        layout = _Layout(info["id"], len(info["partitions"]), with_leader, time.monotonic() + _LAYOUT_MAX_AGE)
        self._layouts[topic] = layout
        return layout


def delivery_time(after_ms: float | None, at: datetime | None) -> Json:
    """Return the parameter that says when a delayed record is due."""
    if after_ms is not None and at is None:
        is_fractional = isinstance(after_ms, float) and math.isfinite(after_ms)
        return {"deliverAfterMs": math.ceil(after_ms) if is_fractional else after_ms}
    if not isinstance(at, datetime) or after_ms is not None:
        raise LogError("INVALID", "append_later() takes either after_ms or at, a datetime.")
    if at.utcoffset() is None:
        warnings.warn("at has no time zone, and is read as local time. Give it a tzinfo.", stacklevel=3)
    at_ms = round(at.timestamp() * 1000)
    # Nodes refuse a small positive number as a mistaken delay. Zero means now, as any past time does.
    return {"deliverAtMs": 0 if 0 < at_ms < 100_000_000 else at_ms}


def _append_request(topic: str, partition: int, batch: list[Json]) -> Request:
    return Request("POST", route("topics", topic, "records", partition=partition), {"records": batch})


def topic_id_of(result: Json) -> int | None:
    """Return the first field of a response's read token, if it has one."""
    token = result.get("token")
    return int(token.partition(".")[0]) if token else None
