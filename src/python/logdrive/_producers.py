"""Numbers appends, so that a node recognizes a retry and stores it only once."""

import contextlib
import os
import secrets
import time
from collections import OrderedDict
from collections.abc import Hashable
from dataclasses import dataclass, field, replace

from ._errors import LogError
from ._records import Json, Record
from ._transport import Request, Transport, logger, route

_SCOPES_MAX = 10_000
#: After this many seconds without an append, the process may be one of several clones of a memory snapshot.
_SNAPSHOT_TIME = 5.0
#: The range of a random step for each second of pause. The epochs of an id then last a week, as its row does.
_EPOCH_STEP_PER_SECOND = 7_000
_EPOCH_STEP_MAX = 2**22
_EPOCH_MAX = 2**31
#: The time limit in seconds for reading the original of a duplicate.
_CHECK_TIME = 1.0
#: Far more seconds than synchronized clocks differ, and fewer than a wrong time zone.
_AHEAD_MAX = 600.0

#: The kind of an append, its topic, and its place in that topic.
Scope = tuple[Hashable, ...]


@dataclass(slots=True)
class _Producer:
    id: str = field(default_factory=lambda: secrets.token_hex(16))
    pid: int = field(default_factory=os.getpid)
    epoch: int = 0
    sequence: int = 0
    #: The total length in seconds of the client's pauses before this producer's last append.
    pauses: float = 0.0

    def diverged(self, pauses: float) -> _Producer:
        """Return a successor whose numbers no clone uses.

        Each id needs a row in the partition, so only the first pause, which is the usual time of a snapshot, gets a new
        one. Later pauses get a random epoch. The clone with the highest fences the others, which then take new ids.
        """
        # Threads add to the total without a lock, so it may even have shrunk.
        pause = max(pauses - self.pauses, _SNAPSHOT_TIME)
        step = 1 + secrets.randbelow(min(int(pause * _EPOCH_STEP_PER_SECOND), _EPOCH_STEP_MAX))
        return _Producer(self.id, epoch=self.epoch + step) if 0 < self.epoch < _EPOCH_MAX else _Producer(epoch=step)


class Producers:
    """A pool of idempotent producers for each scope: a partition, its jobs, its delayed records, or a stream.

    An append has a producer to itself, so a sequence never has two requests in flight. The producer returns to the pool
    only if its next sequence number is certain. Otherwise later records could pass for duplicates and be lost.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._idle: OrderedDict[Scope, list[_Producer]] = OrderedDict()
        self._used_at = time.time()
        self._pauses = 0.0
        self._has_warned_of_clock = False

    async def send(self, scope: Scope, request: Request, count: int = 1) -> Json:
        """Send an append that uses up `count` sequence numbers."""
        if producer := self._acquire(scope):
            producer = producer if producer.pauses == self._pauses else producer.diverged(self._pauses)
            if result := await self._try_as(producer, scope, request, count):
                return result
        return await self._send_as(_Producer(), scope, request, count)

    async def resume(self, scope: Scope, request: Request, count: int) -> Json | None:
        """Like `send`, but only to continue a sequence. Return None, with nothing stored, if that is impossible."""
        if producer := self._acquire(scope):
            if producer.sequence and producer.pauses == self._pauses:
                return await self._try_as(producer, scope, request, count)
            self._release(scope, producer)
        return None

    async def _try_as(self, producer: _Producer, scope: Scope, request: Request, count: int) -> Json | None:
        try:
            return await self._send_as(producer, scope, request, count)
        except LogError as error:
            if error.code == "PRODUCER_FENCED":
                # A clone has inherited the other producers too.
                self._idle.clear()
            if error.code != "SEQUENCE_GAP" or error.outcome != "none":
                raise
        # The cluster has forgotten the producer, or its topic or stream was deleted.
        return None

    async def _send_as(self, producer: _Producer, scope: Scope, request: Request, count: int) -> Json:
        producer.pauses = self._pauses
        numbering = {
            "Producer-Id": producer.id,
            "Producer-Epoch": str(producer.epoch),
            "Producer-Seq": str(producer.sequence),
        }
        request = replace(request, headers={**request.headers, **numbering}, idempotent=True)
        try:
            result: Json = await self._transport.send(request)
        except LogError as error:
            # Only this refusal comes after the node's check for duplicates. Any other might be the response to a
            # proxy's repetition of a request that was stored.
            if error.code == "VERSION_CONFLICT" and error.outcome == "none":
                self._release(scope, producer)
            raise
        if producer.sequence and await self._is_foreign(request, result):
            message = "A clone of this process has used its producer, so records may be missing. Append them again."
            raise LogError("PRODUCER_FENCED", message, outcome="unknown")
        producer.sequence += count
        self._release(scope, producer)
        self._warn_if_cluster_is_ahead(scope, result)
        return result

    def _warn_if_cluster_is_ahead(self, scope: Scope, result: Json) -> None:
        """Compare an append time with this clock, because nodes cannot notice that most of them are ahead."""
        if self._has_warned_of_clock or (result.get("timestamp") or 0) / 1000 - time.time() <= _AHEAD_MAX:
            return
        self._has_warned_of_clock = True
        logger.warning(
            'The append times of topic "%s" are over ten minutes ahead of this clock. '
            "If this clock is right, retention can remove records early: correct the nodes' clocks.",
            scope[1],
        )

    async def _is_foreign(self, request: Request, result: Json) -> bool:
        """Tell whether the node has provably taken records for duplicates of other ones.

        A duplicate proves nothing by itself, even at the first attempt: nodes and proxies repeat requests too.
        """
        if not (result.get("duplicate") and "offset" in result):
            return "duplicates" in result
        topic, partition, first, sent = result["topic"], result["partition"], result["offset"], request.body["records"]
        # A node remembers the offset of a producer's latest batch.
        if first is None:
            return request.attempts == 1
        path = route("topics", topic, "records", partition=partition, offset=first, limit=len(sent))
        try:
            page = await self._transport.send(Request("GET", path, cutoff=time.monotonic() + _CHECK_TIME))
        except LogError as error:
            logger.debug("Could not compare a duplicate with its original: %s", error)
            return False
        stored = {fields["offset"]: _value_of(fields) for fields in page["records"]}
        return any(stored[at] != _value_of(fields) for at, fields in enumerate(sent, first) if at in stored)

    def _acquire(self, scope: Scope) -> _Producer | None:
        # The monotonic clock may stand still while a process is a snapshot.
        now = time.time()
        if (pause := abs(now - self._used_at)) >= _SNAPSHOT_TIME:
            self._pauses += pause
        self._used_at = now
        with contextlib.suppress(LookupError):
            self._idle.move_to_end(scope)
            producer = self._idle[scope].pop()
            # After fork(), the parent goes on using this producer.
            if producer.pid == os.getpid():
                return producer
        return None

    def _release(self, scope: Scope, producer: _Producer) -> None:
        self._idle.setdefault(scope, []).append(producer)
        if len(self._idle) > _SCOPES_MAX:
            self._idle.popitem(last=False)


def _value_of(fields: Json) -> bytes:
    return Record("", None, {"offset": 0, **fields}).data
