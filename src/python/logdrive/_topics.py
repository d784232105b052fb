"""Appends to and reads from the partitions of topics."""

import random
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from ._errors import LogError
from ._partitioning import partition_of_key
from ._producers import Producers
from ._records import Json, Key, Record
from ._transport import Request, Transport, route

Start = int | Literal["earliest", "latest"]

POLL_MS = 5_000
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
class Later:
    """A delayed record that the cluster has accepted."""

    id: str
    topic: str
    partition: int
    due_ms: int
    _topic_id: int = field(repr=False)
    _transport: Transport = field(repr=False, compare=False)

    def cancel(self) -> bool:
        """Cancel the record. Return False if it is too late."""
        path = route("topics", self.topic, "later", self.id)
        try:
            # A topic that was recreated may have another record with this id.
            result = self._transport.send(Request("DELETE", path, {"topicId": self._topic_id}))
        except LogError as error:
            if error.code != "INVALID":
                raise
            # Nodes of 0.3.0 refuse the field.
            result = self._transport.send(Request("DELETE", path))
        return bool(result["cancelled"])


class Page(NamedTuple):
    records: list[Record]
    next_offset: int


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

    def append(self, topic: str, records: Sequence[tuple[Key | None, Json]], partition: int | None) -> list[Ack]:
        """Append one batch to each partition that the records belong to."""
        if not records:
            return []
        if partition is not None:
            return self._append_batches(topic, None, {partition: [record for _, record in records]}, [])
        layout = self._layouts.get(topic)
        if layout is not None and time.monotonic() < layout.expires:
            batches = layout.split(records)
            target = next(iter(batches))
            if ack := self._try_cached_layout(topic, layout.topic_id, target, batches.pop(target)):
                return self._append_batches(topic, layout.topic_id, batches, [ack])
        layout = self._load_layout(topic)
        return self._append_batches(topic, layout.topic_id, layout.split(records), [])

    def append_later(self, topic: str, key: Key | None, record: Json, partition: int | None, **when: int) -> Later:
        # The id must be current: cancel() would miss the record in a topic that was just recreated.
        layout = self._load_layout(topic)
        [target] = layout.split([(key, record)]) if partition is None else [partition]
        request = Request("POST", route("topics", topic, "records", partition=target, **when), {"records": [record]})
        result = self._producers.send(("later", topic, target), request)
        return Later(result["id"], topic, target, result["dueMs"], layout.topic_id, self._transport)

    def read(self, topic: str, partition: int, start: Start) -> Iterator[Page]:
        """Yield pages up to the leader's tail at the time of the first request."""
        end = topic_id = None
        while True:
            path = route("topics", topic, "records", partition=partition, offset=start, level="linearizable")
            result = self._transport.send(Request("GET", path))
            end = result["tail"] if end is None else end
            # A linearizable read takes no token, so the node cannot tell that the topic was recreated.
            page_topic_id = _topic_id_of(result)
            topic_id = topic_id or page_topic_id
            if result["tail"] < end or page_topic_id not in (None, topic_id):
                raise LogError("STALE_TOKEN", f'Topic "{topic}" was recreated during the read.')
            start = result["nextOffset"]
            records = [Record(topic, partition, fields) for fields in result["records"] if fields["offset"] < end]
            yield Page(records, result["nextOffset"])
            if start >= end:
                return

    def follow(
        self, topic: str, partition: int, start: Start, is_canceled: Callable[[], bool] = lambda: False
    ) -> Iterator[Page]:
        """Yield pages until canceled, across outages."""
        # The token of the last record makes the read fail if the topic is recreated, instead of skipping records.
        token = None
        wait_ms = 0
        while not is_canceled():
            path = route("topics", topic, "records", partition=partition, offset=start, waitMs=wait_ms, token=token)
            if result := self._transport.try_send(Request("GET", path, wait_ms=wait_ms, is_canceled=is_canceled)):
                start, token, wait_ms = result["nextOffset"], result.get("token") or token, POLL_MS
                yield Page([Record(topic, partition, fields) for fields in result["records"]], result["nextOffset"])

    def _try_cached_layout(self, topic: str, topic_id: int, partition: int, batch: list[Json]) -> Ack | None:
        """Append a batch only if the topic was not recreated. Otherwise store nothing and return None.

        A request cannot name a topic id. But a recreated topic refuses the producers of its predecessor.
        """
        request = _append_request(topic, partition, batch)
        try:
            result = self._producers.resume(("records", topic, topic_id, partition), request, len(batch))
        except LogError as error:
            if error.code != "PARTITION_NOT_FOUND" or error.outcome != "none":
                raise
            return None
        return None if result is None else self._acknowledge(topic, topic_id, result)

    def _append_batches(
        self, topic: str, topic_id: int | None, batches: dict[int, list[Json]], acks: list[Ack]
    ) -> list[Ack]:
        """Append the batches in turn, and add to the `acks` of the same call."""
        for partition, batch in batches.items():
            request = _append_request(topic, partition, batch)
            try:
                result = self._producers.send(("records", topic, topic_id, partition), request, len(batch))
            except LogError as error:
                if acks:
                    error.outcome = "unknown"
                    error.details["acks"] = acks
                raise
            acks.append(self._acknowledge(topic, topic_id, result))
        return acks

    def _acknowledge(self, topic: str, topic_id: int | None, result: Json) -> Ack:
        # If the topic was recreated during this append, its producer would vouch for the old layout.
        if topic_id is not None and _topic_id_of(result) != topic_id:
            self._layouts.pop(topic, None)
        return Ack(topic, result["partition"], result["offset"], result["count"], result["timestamp"])

    def _load_layout(self, topic: str) -> _Layout:
        info = self._transport.send(Request("GET", route("topics", topic)))
        with_leader = [row["partition"] for row in info["partitions"] if row["leader"] is not None]
        layout = _Layout(info["id"], len(info["partitions"]), with_leader, time.monotonic() + _LAYOUT_MAX_AGE)
        self._layouts[topic] = layout
        return layout


def _append_request(topic: str, partition: int, batch: list[Json]) -> Request:
    return Request("POST", route("topics", topic, "records", partition=partition), {"records": batch})


def _topic_id_of(result: Json) -> int | None:
    """Return the first field of a response's read token, if it has one."""
    token = result.get("token")
    return int(token.partition(".")[0]) if token else None
