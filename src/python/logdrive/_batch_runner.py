"""Serves `Subscription.run`: calls the handler, and with `exactly_once` commits its output with the batch's position.

The cluster accepts a commit only under the partition's present grant, and only if the position has not passed the
start of the batch. Repeating a commit is therefore always safe. So is halving a batch after a timeout, because its
first half starts at the same offset as the unanswered commit.
"""

import math
import time
from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Any, Protocol

from ._errors import LogError, check_text
from ._jobs import WaitFor, call_handler
from ._member import Member
from ._new_jobs import NewJob, encode_job
from ._queue_calls import QueueCalls
from ._records import Headers, Json, Key, Record, is_unmarked, to_json_bytes, undecoded, unmarked_error
from ._transport import Request, Transport, logger, route

#: The limits of one request.
_RECORDS_MAX = 4_096
_BYTES_MAX = 4 * 1024 * 1024
#: Halved batches double again when their output is below this share of the output that was too large, and their commit
#: takes less than this share of the time after which the transport first repeats a request.
_REGROWTH_SHARE = 1 / 3
#: The size of a smaller output does not explain a timeout.
_SLOW_BYTES_MIN = 16 * 1024
_MESSAGE_BYTES_MAX = 1024


class _Queue(Protocol):
    name: str
    _calls: QueueCalls


class Batch:
    """Consecutive records of one partition, which `Subscription.run` passes to its handler."""

    def __init__(self, records: list[Record], transport: Transport, *, exactly_once: bool) -> None:
        self.records = records
        # The handler may change the list.
        self._last = records[-1]
        self._transport = transport
        self._is_open = exactly_once
        self._output: list[Json] = []
        self._size = 0

    @property
    def cursor(self) -> str | None:
        """The position after this batch in its partition, to store with its results and pass as `from_`."""
        return self._last.cursor

    def append(
        self,
        topic: str | _Queue,
        value: Any,
        *,
        key: Key | None = None,
        headers: Headers | None = None,
        after_ms: float = 0,
        at: datetime | None = None,
        priority: int = 0,
        max_deliveries: int | None = None,
        backoff_ms: Sequence[float] | None = None,
    ) -> None:
        """Add a record or job to the output, which is committed when the handler returns. Do not await this call."""
        if not self._is_open:
            message = "append() works only while the handler of run(..., exactly_once=True) runs."
            # A thread pool would hide the exception.
            logger.error("A record was not appended: %s", message)
            raise LogError("INVALID", message)
        name = self._name_of(topic)
        job = NewJob(
            value,
            key=key,
            headers=headers,
            after_ms=after_ms,
            at=at,
            priority=priority,
            max_deliveries=max_deliveries,
            backoff_ms=backoff_ms,
        )
        try:
            encoded = encode_job(job)
            fields = {"topic": name} | encoded.record | encoded.options
            self._size += len(to_json_bytes(fields))
        except LogError as error:
            index = len(self._output)
            details = error.details | {"topic": name, "records": str(index)}
            raise LogError(error.code, f"Output record {index}: {error.message}", details=details) from error
        self._output.append(fields)

    def _name_of(self, topic: str | _Queue) -> str:
        if isinstance(topic, str) or not hasattr(topic, "_calls"):
            return check_text("topic", topic)
        # Another client may be connected to another cluster.
        if topic._calls._transport is not self._transport:
            raise LogError("INVALID", f"The queue {topic.name} must come from the client that has subscribed.")
        return topic.name


class BatchRunner:
    def __init__(
        self,
        member: Member,
        handler: Callable[[Batch], object],
        wait_for: WaitFor[Batch],
        exactly_once: bool,
        records_max: int,
        report_messages: bool,
    ) -> None:
        if not callable(handler):
            raise LogError("INVALID", f"run() needs a function, not {handler!r}.")
        for name, flag in (("exactly_once", exactly_once), ("report_messages", report_messages)):
            if not isinstance(flag, bool):
                raise LogError("INVALID", f"{name} must be True or False, not {flag!r}.")
        self._member = member
        self._handler = handler
        self._wait_for = wait_for
        self._is_exactly_once = exactly_once
        self._records_max = records_max
        #: The size of the last output that was too large.
        self._refused_size = math.inf
        self._reports_messages = report_messages
        #: The topics that may get an unmarked empty value.
        self._uncompacted: set[str] = set()

    async def handle(self, records: list[Record]) -> None:
        """Handle the list that the member has just delivered, in parts if its output is too much for one commit."""
        # The handler may change the list.
        offsets = [record.offset for record in records]
        try:
            await self._handle(records)
        except Exception as error:
            self._member.report_failure(self._describe(error) | {"isFatal": True}, offsets, _offset_of(error))
            raise

    async def _handle(self, records: list[Record]) -> None:
        if not self._is_exactly_once:
            await self._call(records)
            return
        while records:
            position = await self._attempt(records[: self._records_max])
            if position is None:
                return
            records = [record for record in records if record.offset >= position]

    async def _call(self, records: list[Record]) -> Batch:
        batch = Batch(records, self._member._transport, exactly_once=self._is_exactly_once)
        result, error = await call_handler(self._handler, batch, self._wait_for)
        batch._is_open = False
        if error is not None:
            raise error
        if self._is_exactly_once:
            _expect_finished(result)
        return batch

    async def _attempt(self, records: list[Record]) -> int | None:
        """Return the offset at which to continue, or None if the member has given up the partition."""
        first = records[0]
        # The handler may change the values, and may get the records again.
        batch = await self._call([undecoded(record) for record in records])

        def is_too_slow(error: LogError) -> bool:
            return len(records) > 1 and batch._size >= _SLOW_BYTES_MIN and _is_unanswered(error)

        def on_stall(error: LogError) -> None:
            target = {"target": error.details["target"]} if "target" in error.details else {}
            self._member.report_failure(
                self._describe(error) | {"isStalled": True, **target}, [one.offset for one in records]
            )
            if is_too_slow(error):
                logger.warning("A commit of %d bytes got no response, so its batch is halved: %s", batch._size, error)
                raise error

        await self._expect_marked(batch._output)
        sent_at = time.monotonic()
        try:
            if len(batch._output) > _RECORDS_MAX or batch._size > _BYTES_MAX:
                message = f"A commit takes at most {_BYTES_MAX} bytes of JSON and {_RECORDS_MAX} records."
                raise LogError("TOO_LARGE", message)
            position = await self._member.commit(first.offset, records[-1].offset + 1, batch._output, on_stall)
        except LogError as error:
            if error.code == "TOO_LARGE":
                self._refused_size = batch._size
            elif not is_too_slow(error):
                raise
            if len(records) > 1:
                self._records_max = (len(records) + 1) // 2
                return first.offset
            message = f"The output for {first.topic}/{first.partition} at {first.offset} is too large. {error.message}"
            raise LogError(error.code, message, details=error.details) from error
        is_quick = time.monotonic() - sent_at < self._member._transport._timeout / 3 * _REGROWTH_SHARE
        if is_quick and len(records) == self._records_max and batch._size < self._refused_size * _REGROWTH_SHARE:
            self._records_max *= 2
        return position

    def _describe(self, error: Exception) -> Json:
        failure = {"code": error.code if isinstance(error, LogError) else type(error).__name__}
        if self._reports_messages:
            message = error.message if isinstance(error, LogError) else str(error)
            failure["message"] = message.encode(errors="replace")[:_MESSAGE_BYTES_MAX].decode(errors="ignore")
        return failure

    async def _expect_marked(self, output: list[Json]) -> None:
        """Refuse an unmarked empty value for a compacted topic, as a failure of the batch."""
        for topic in {fields["topic"] for fields in output if is_unmarked(fields)} - self._uncompacted:
            if (await self._member._transport.send(Request("GET", route("topics", topic)))).get("compaction"):
                raise unmarked_error(topic)
            self._uncompacted.add(topic)


def _offset_of(error: Exception) -> int | None:
    """Return the offset of the record whose `value` has raised the error."""
    if isinstance(error, LogError) and error.code == "INVALID" and set(error.details) == {"offset"}:
        return int(error.details["offset"])
    return None


def _is_unanswered(error: LogError) -> bool:
    """Tell whether a commit was sent, and no node has answered it. The answer to a stalled commit names the group."""
    return error.code in ("TIMEOUT", "CONNECTION") and error.outcome == "unknown" and "group" not in error.details


def _expect_finished(result: object) -> None:
    """Refuse a result that can hide work whose output the commit would lose, as an iterator can."""
    if isinstance(result, list):
        for item in result:
            _expect_finished(item)
    elif result is not None and not isinstance(result, (int, float, str, bytes)):
        message = f"The exactly_once handler returned an object of type {type(result).__name__}."
        raise LogError("INVALID", f"{message} Wait for its work, and return nothing.")
