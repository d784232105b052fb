"""The asyncio client."""

import asyncio
import os
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any, Literal

from .. import _admin
from .._control import Listeners, OnCompleted, OnJob, WorkerControl
from .._errors import LogError
from .._group_reset import ResetTarget, reset_group
from .._jobs import Job
from .._member import DEFAULT_SESSION_MS, Member
from .._new_jobs import EncodedJob, NewJob, encode_job, encode_jobs
from .._producers import Producers
from .._queue_setup import QueueSetup, SetupWarnings
from .._queues import JobRef, OnProgress
from .._readers import Limits, MissedDeletions, OnMissedDeletions, Reader, ReadLevel, Start, partition_reader
from .._records import Headers, Json, Key, NewRecord, Record, check_batch
from .._streams import BaseStream, Condition, Folded, StreamAck, Version
from .._topics import Ack, BaseLater, Enqueued, Topics, delivery_time
from .._transport import DEFAULT_REQUEST_TIMEOUT_MS, Transport, custom_request
from .._undecodable import OnUndecodable, screen_for
from .._when_handled import DEFAULT_HANDLED_TIMEOUT_MS, when_handled
from .._worker import DEFAULT_CONCURRENCY, DEFAULT_JOB_TIMEOUT_MS, Worker
from ._handover import Handover
from ._iterator import Records
from ._results import Results
from ._runtime import AsyncioRuntime
from ._schedules import ScheduleCalls
from ._slots import AppendSlots
from ._subscription import Subscription
from ._tasks import Supervisor, TaskRunner
from ._work_queue import Queue


class Later(BaseLater):
    """A delayed record that the cluster has accepted."""

    __slots__ = ()

    async def cancel(self) -> bool:
        """Cancel the record. Return False if it is too late."""
        return await self._cancel()


class Stream(BaseStream):
    """One stream of a topic, from `Client.stream`. The first append creates it."""

    def __init__(
        self,
        transport: Transport,
        producers: Producers,
        topic: str,
        name: str,
        append_slots: AppendSlots,
        iterate: Callable[[Reader], Records],
    ) -> None:
        super().__init__(transport, producers, topic, name)
        self._append_slots = append_slots
        self._iterate = iterate

    async def append(
        self, value: Any, *, if_version: Condition | None = None, headers: Headers | None = None, close: bool = False
    ) -> StreamAck:
        """Append a value: bytes as they are, anything else as JSON."""
        return await self.append_batch([value], if_version=if_version, headers=headers, close=close)

    async def append_batch(
        self,
        values: Iterable[Any],
        *,
        if_version: Condition | None = None,
        headers: Headers | None = None,
        close: bool = False,
    ) -> StreamAck:
        """Append all of the values or none. The options are those of `append`. No values only check `if_version`."""
        async with self._append_slots.hold(self.topic, [self.name], None):
            return await self._append(values, if_version, headers, close)

    def read(
        self,
        *,
        after: int | None = None,
        from_: str | None = None,
        last: int | None = None,
        before: int | None = None,
        follow: bool = True,
        stop: asyncio.Event | None = None,
        timeout_ms: float | None = None,
    ) -> AsyncIterator[Record]:
        """Yield the records after an offset or a saved cursor, then new ones until the stream is closed or deleted."""
        return self._iterate(self._reader(after, from_, last, before, follow, Limits(stop, timeout_ms)))

    async def fold[State](
        self,
        step: Callable[[State, Any], State],
        initial: State | Callable[[], State],
        *,
        from_: Folded[State] | None = None,
        complete: bool = True,
    ) -> Folded[State]:
        """Reduce the stream's values to one state, and return it with the matching version."""
        fold = self._fold(step, initial, from_, complete)
        while not fold.is_at_end:
            fold.apply(await fold.fetch())
        return fold.result

    async def version(self) -> Version:
        """Return the current version: the offset of the last record, or "new"."""
        return await self._version()

    async def etag(self) -> str:
        """Return the current entity tag, for `if_version`. It is "new" if the stream does not exist."""
        return await self._etag()

    async def close(self, *, if_version: Condition | None = None) -> None:
        """Close the stream: it takes no more records, and its readers end. Fails with NOT_FOUND if it has no record."""
        await self._close(if_version)

    async def delete(self, *, if_version: Condition | None = None) -> None:
        """Delete the stream's records, also delayed ones, and free its name. Fails with NOT_FOUND if it has none."""
        await self._delete(if_version)


class Client(ScheduleCalls):
    """A client of one cluster. It connects on first use, and then belongs to that event loop.

    Its arguments and calls are those of `logdrive.Client`, which describes them. `token` may also be an `async def`
    function. Any call may be canceled. A canceled append is stored once or not at all.
    """

    def __init__(
        self,
        servers: str | Sequence[str],
        *,
        token: str | Callable[[], str | Awaitable[str]] | None = None,
        ca: str | os.PathLike[str] | None = None,
        plaintext: bool = False,
        request_timeout_ms: float = DEFAULT_REQUEST_TIMEOUT_MS,
    ) -> None:
        self._transport = Transport(AsyncioRuntime(), servers, token, ca, plaintext, request_timeout_ms)
        self._producers = Producers(self._transport)
        self._setup_warnings = SetupWarnings(self._transport)
        self._topics = Topics(self._transport, self._producers)
        self._append_slots = AppendSlots(self._topics)
        self._results = Results()
        # Waits for results have their own connections, or they would take over those that renew leases.
        self._result_transport = Transport(AsyncioRuntime(), servers, token, ca, plaintext, request_timeout_ms)
        self._consumers: weakref.WeakSet[Subscription | Supervisor] = weakref.WeakSet()
        self._reads: weakref.WeakSet[Records] = weakref.WeakSet()

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Return running jobs, leave consumer groups, and close the connections. Further requests fail with CLOSED."""
        # Closing has its own task, because anyio cancels every await of a canceled scope. It outlasts the consumers.
        closing = Handover("logdrive-close", self._close, self._hurry, patience=2)
        await closing.wait()
        closing.task.result()

    def _hurry(self) -> None:
        for consumer in self._consumers:
            if isinstance(consumer, Subscription):
                consumer._hurry()

    async def _close(self) -> None:
        await asyncio.gather(*[consumer.close() for consumer in self._consumers])
        await self._transport.close()
        await self._result_transport.close()
        await asyncio.gather(*[records.cancel_request() for records in self._reads])

    async def queue(
        self,
        name: str,
        *,
        partitions: int | None = None,
        keep_finished_ms: float | None = None,
        keep_dead_ms: float | None = None,
        update: bool = False,
        lower_retention: bool = False,
        add_partitions: bool = False,
        **settings: Any,
    ) -> Queue:
        """Return the work queue with this name. If it is missing, create it and its topic, with bounded retention."""
        retention = keep_finished_ms, keep_dead_ms
        updates = (update, lower_retention, add_partitions)
        setup = QueueSetup(self._transport, self._setup_warnings, name, partitions, *retention, *updates, settings)
        await setup.ensure()
        return Queue(self, name, setup)

    async def ensure_topic(
        self,
        name: str,
        *,
        update: bool = False,
        lower_retention: bool = False,
        add_partitions: bool = False,
        **settings: Any,
    ) -> Json:
        """Create a topic unless it exists, and return its description."""
        return await _admin.ensure_topic(self._transport, name, settings, update, lower_retention, add_partitions)

    async def delete_topic(self, name: str, *, with_related: bool = False) -> None:
        """Delete a topic and its records. `with_related=True` also deletes `NAME.steps` and `NAME.dead`."""
        await _admin.delete_topic(self._transport, name, with_related)

    async def reset_group(
        self,
        group: str,
        to: ResetTarget,
        *,
        topic: str | None = None,
        partition: int | None = None,
        dry_run: bool = False,
        create: bool = False,
    ) -> Json:
        """Move the positions of a group in one topic, to replay or skip records. Stop its consumers first."""
        return await reset_group(self._transport, self._topics.senders, group, to, topic, partition, dry_run, create)

    async def when_handled(
        self,
        group: str,
        token: str | None = None,
        *,
        topic: str | None = None,
        timeout_ms: float = DEFAULT_HANDLED_TIMEOUT_MS,
    ) -> None:
        """Wait until a group has handled the record of an ack's `token`, or all records that `topic` has now.

        It fails with TIMEOUT, which says where the group is, or with STALE_TOKEN if the topic has lost the record.
        """
        await when_handled(self._transport, group, token, topic, timeout_ms)

    async def ensure_queue(self, topic: str, name: str, *, update: bool = False, **settings: Any) -> Json:
        """Create a work queue unless it exists, and return its description."""
        return await _admin.ensure_queue(self._transport, topic, name, settings, update)

    async def append(
        self,
        topic: str,
        value: Any,
        *,
        key: Key | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
    ) -> Ack:
        """Append a record, and return once a majority has flushed it. Retries never store a copy."""
        async with self._append_slots.hold(topic, [key], partition):
            return await self._topics.append(topic, value, key, headers, partition)

    async def append_batch(
        self,
        topic: str,
        values: Iterable[Any],
        *,
        key: Key | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
        if_versions: Mapping[str, Condition] | None = None,
    ) -> list[Ack]:
        """Append many values, and return an `Ack` for each partition that they went to."""
        check_batch(values)
        values = list(values)
        keys = (item.key if isinstance(item, NewRecord) and item.key is not None else key for item in values)
        async with self._append_slots.hold(topic, keys, partition):
            if if_versions is not None:
                return await self._topics.append_if_versions(topic, values, key, headers, partition, if_versions)
            return await self._topics.append_batch(topic, values, key, headers, partition)

    async def append_later(
        self,
        topic: str,
        value: Any,
        *,
        after_ms: float | None = None,
        at: datetime | None = None,
        key: Key | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
    ) -> Later:
        """Have the cluster append a record after a delay or at a time, at most 90 days from now."""
        when = delivery_time(after_ms, at)
        async with self._append_slots.hold(topic, [key], partition):
            return await self._topics.append_later(Later, topic, value, key, headers, partition, when)

    def read(
        self,
        topic: str,
        partition: int | None = None,
        offset: Start = "earliest",
        *,
        from_: str | None = None,
        follow: bool = False,
        level: ReadLevel | None = None,
        stop: asyncio.Event | None = None,
        timeout_ms: float | None = None,
        on_undecodable: OnUndecodable = "error",
        on_missed_deletions: OnMissedDeletions = "error",
    ) -> AsyncIterator[Record]:
        """Yield the records of a partition from an offset up to its tail, or with `follow=True` indefinitely."""
        limits = Limits(stop, timeout_ms)
        screen = screen_for(self._topics, topic, on_undecodable)
        missed = MissedDeletions(on_missed_deletions)
        return self._iterate(
            partition_reader(self._transport, topic, partition, offset, from_, follow, level, limits, screen, missed)
        )

    def subscribe(
        self,
        topic: str,
        *,
        group: str,
        start: Literal["earliest", "latest"] = "earliest",
        session_ms: float = DEFAULT_SESSION_MS,
        stop: asyncio.Event | None = None,
        timeout_ms: float | None = None,
        on_trimmed: Literal["error", "earliest"] = "error",
        on_undecodable: OnUndecodable = "error",
        on_missed_deletions: OnMissedDeletions = "error",
        keep_key_order: bool = True,
    ) -> Subscription:
        """Read a topic as a member of a consumer group, which divides the partitions and remembers its positions."""
        limits = Limits(stop, timeout_ms)
        screen = screen_for(self._topics, topic, on_undecodable, group)
        missed = MissedDeletions(on_missed_deletions, group)
        subscription = Subscription(
            Member(self._transport, topic, group, start, session_ms, limits, on_trimmed, screen, missed, keep_key_order)
        )
        self._consumers.add(subscription)
        return subscription

    def stream(self, topic: str, name: str) -> Stream:
        """Return a stream of a topic that has streams. This sends no request."""
        return Stream(self._transport, self._producers, topic, name, self._append_slots, self._iterate)

    async def enqueue(
        self,
        topic: str,
        value: Any,
        *,
        name: str | None = None,
        keep_name_ms: float | None = None,
        replace: bool = False,
        after_ms: float = 0,
        at: datetime | None = None,
        priority: int = 0,
        max_deliveries: int | None = None,
        backoff_ms: Sequence[float] | None = None,
        key: Key | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
    ) -> Enqueued:
        """Append a job for the work queues of a topic, and return its id. Retries never store a copy."""
        job = NewJob(
            value,
            key=key,
            headers=headers,
            name=name,
            keep_name_ms=keep_name_ms,
            replace=replace,
            after_ms=after_ms,
            at=at,
            priority=priority,
            max_deliveries=max_deliveries,
            backoff_ms=backoff_ms,
        )
        return await self._enqueue(topic, encode_job(job), partition)

    async def _enqueue(self, topic: str, encoded: EncodedJob, partition: int | None) -> Enqueued:
        async with self._append_slots.hold(topic, [encoded.routing_key], partition):
            return await self._topics.enqueue(topic, encoded, partition)

    async def enqueue_batch(self, topic: str, jobs: Iterable[Any], *, partition: int | None = None) -> list[Enqueued]:
        """Enqueue up to 1,000 jobs, each a `NewJob` or a plain value, and return one result for each."""
        return await self._enqueue_batch(topic, encode_jobs(jobs), partition)

    async def _enqueue_batch(self, topic: str, encoded: list[EncodedJob], partition: int | None) -> list[Enqueued]:
        async with self._append_slots.hold(topic, (job.routing_key for job in encoded), partition):
            return await self._topics.enqueue_batch(topic, encoded, partition)

    async def result(
        self,
        topic: str,
        queue: str,
        job: str | None = None,
        *,
        name: str | None = None,
        key: Key | None = None,
        on_progress: OnProgress | None = None,
        stop: asyncio.Event | None = None,
        timeout_ms: float | None = None,
    ) -> Any:
        """Wait until the job with this id or name has completed, and return what its handler returned.

        `on_progress` may be an `async def` function. Canceling this call does not cancel the job.
        """
        ref = JobRef(self._result_transport, topic, queue, job, name, key)
        return await self._results.wait(ref, on_progress, stop, timeout_ms)

    async def get_job(
        self, topic: str, queue: str, job: str | None = None, *, name: str | None = None, key: Key | None = None
    ) -> Json:
        """Describe the job with this id or name, as the HTTP API does. Fails with NOT_FOUND if there is none."""
        return await JobRef(self._transport, topic, queue, job, name, key).describe()

    async def answer(
        self,
        topic: str,
        queue: str,
        job: str | None = None,
        *,
        name: str | None = None,
        key: Key | None = None,
        question: str,
        value: Any,
    ) -> bool:
        """Answer a question that a job awaits or will await, and tell whether it was waiting. The first answer wins."""
        return await JobRef(self._transport, topic, queue, job, name, key).answer(question, value)

    async def drop_job(
        self, topic: str, queue: str, job: str | None = None, *, name: str | None = None, key: Key | None = None
    ) -> bool:
        """Cancel the job with this id or name. Return False if it is finished, or if no job has the name."""
        return await JobRef(self._transport, topic, queue, job, name, key).drop()

    async def work(
        self,
        topic: str,
        queue: str,
        handler: Callable[[Job], Awaitable[object]],
        *,
        concurrency: int = DEFAULT_CONCURRENCY,
        timeout_ms: float | None = DEFAULT_JOB_TIMEOUT_MS,
        wait_for_handler: bool = False,
        partition: int | None = None,
        stop: asyncio.Event | None = None,
        control: WorkerControl | None = None,
        on_completed: OnCompleted | None = None,
        on_stalled: OnJob | None = None,
        on_lost: OnJob | None = None,
    ) -> None:
        """Run `await handler(job)` in a task for each job of a work queue. Signals are left to the application.

        A timeout or a lost lease cancels the handler. Setting `stop` lets running jobs finish. Canceling this call
        or closing the client cancels them, and returns them to the queue. The listeners may be `async def` functions.
        """
        if not callable(handler):
            raise LogError("INVALID", "The handler must be an `async def` function.")
        runner = TaskRunner(handler)
        listeners = Listeners(self._transport.runtime, on_completed, on_stalled, on_lost)
        limits = concurrency, timeout_ms, wait_for_handler
        worker = Worker(self._transport, topic, queue, runner, *limits, partition, stop, control, listeners)
        supervisor = Supervisor(worker, runner)
        self._consumers.add(supervisor)
        await supervisor.run()

    async def request(self, method: str, path: str, body: Any = None) -> Any:
        """Send any request of the HTTP API, and return its parsed response."""
        return await self._transport.send(custom_request(method, path, body))

    def _iterate(self, reader: Reader) -> Records:
        records = Records(reader)
        self._reads.add(records)
        return records
