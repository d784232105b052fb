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


class Topics:
    """Chooses partitions on the client, because a node ignores keys when a request has producer headers."""

    def __init__(self, transport: Transport, producers: Producers) -> None:
        self._transport = transport
        self._producers = producers
        self._layouts: dict[str, _Layout] = {}

    def append(self, topic: str, records: Sequence[tuple[Key | None, Json]], partition: int | None) -> list[Ack]:
        """Append one batch to each partition that the records belong to."""
        acks: list[Ack] = []
        for target, batch in self._split(topic, records, partition).items():
            request = Request("POST", route("topics", topic, "records", partition=target), {"records": batch})
            try:
                result = self._producers.send(("records", topic, target), request, len(batch))
            except LogError as error:
                # The topic may have been recreated with fewer partitions.
                if error.code == "PARTITION_NOT_FOUND":
                    self._layouts.pop(topic, None)
                if acks:
                    error.outcome = "unknown"
                    error.details["acks"] = acks
                raise
            acks.append(Ack(topic, target, result["offset"], result["count"], result["timestamp"]))
        return acks

    def append_later(self, topic: str, key: Key | None, record: Json, partition: int | None, **when: int) -> Later:
        # The id must be current: cancel() would miss the record in a topic that was just recreated.
        topic_id = self._load_layout(topic).topic_id
        [target] = self._split(topic, [(key, record)], partition)
        request = Request("POST", route("topics", topic, "records", partition=target, **when), {"records": [record]})
        result = self._producers.send(("later", topic, target), request)
        return Later(result["id"], topic, target, result["dueMs"], topic_id, self._transport)

    def read(self, topic: str, partition: int, start: Start) -> Iterator[Page]:
        """Yield pages up to the leader's tail at the time of the first request."""
        end = None
        while True:
            path = route("topics", topic, "records", partition=partition, offset=start, level="linearizable")
            result = self._transport.send(Request("GET", path))
            end = result["tail"] if end is None else end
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

    def _split(
        self, topic: str, records: Sequence[tuple[Key | None, Json]], partition: int | None
    ) -> dict[int, list[Json]]:
        if not records:
            return {}
        if partition is not None:
            return {partition: [record for _, record in records]}
        layout = self._layouts.get(topic)
        if layout is None or layout.expires < time.monotonic():
            layout = self._load_layout(topic)
        keyless = random.choice(layout.with_leader or range(layout.partitions))
        batches = defaultdict(list)
        for key, record in records:
            batches[keyless if key is None else partition_of_key(key, layout.partitions)].append(record)
        return batches

    def _load_layout(self, topic: str) -> _Layout:
        info = self._transport.send(Request("GET", route("topics", topic)))
        with_leader = [row["partition"] for row in info["partitions"] if row["leader"] is not None]
        layout = _Layout(info["id"], len(info["partitions"]), with_leader, time.monotonic() + _LAYOUT_MAX_AGE)
        self._layouts[topic] = layout
        return layout
