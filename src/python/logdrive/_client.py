"""The synchronous client."""

import contextlib
import inspect
import os
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Executor
from datetime import datetime
from typing import Any, Literal

from . import _admin
from ._blocking import BlockingRuntime, run
from ._control import Listeners, OnCompleted, OnJob, WorkerControl
from ._errors import LogError
from ._group_reset import ResetTarget, reset_group
from ._jobs import Handler
from ._member import DEFAULT_SESSION_MS, Member
from ._new_jobs import EncodedJob, NewJob, encode_job, encode_jobs
from ._producers import Producers
from ._queue_setup import QueueSetup, SetupWarnings
from ._queues import JobRef, OnProgress
from ._readers import Limits, MissedDeletions, OnMissedDeletions, Reader, ReadLevel, Start, partition_reader
from ._records import Headers, Json, Key, Record
from ._runners import ExecutorRunner, ThreadRunner, watching_leases
from ._schedules import ScheduleCalls
from ._signals import on_stop_signal
from ._streams import BaseStream, Condition, Folded, StreamAck, Version
from ._subscription import Subscription
from ._topics import Ack, BaseLater, Enqueued, Topics, delivery_time
from ._transport import DEFAULT_REQUEST_TIMEOUT_MS, Transport, custom_request
from ._undecodable import OnUndecodable, screen_for
from ._when_handled import DEFAULT_HANDLED_TIMEOUT_MS, when_handled
from ._work_queue import Queue
from ._worker import DEFAULT_CONCURRENCY, DEFAULT_JOB_TIMEOUT_MS, Worker


class Later(BaseLater):
    """A delayed record that the cluster has accepted."""

    __slots__ = ()

    def cancel(self) -> bool:
        """Cancel the record. Return False if it is too late."""
        return run(self._cancel())


class Stream(BaseStream):
    """One stream of a topic, from `Client.stream`. The first append creates it."""

    def append(
        self, value: Any, *, if_version: Condition | None = None, headers: Headers | None = None, close: bool = False
    ) -> StreamAck:
        """Append a value: bytes as they are, anything else as JSON.

        Args:
            value: The value of the record.
            if_version: Fail with VERSION_CONFLICT unless the stream has this etag, which may be "new".
            headers: The headers of the record.
            close: Also close the stream, atomically.
        """
        return self.append_batch([value], if_version=if_version, headers=headers, close=close)

    def append_batch(
        self,
        values: Iterable[Any],
        *,
        if_version: Condition | None = None,
        headers: Headers | None = None,
        close: bool = False,
    ) -> StreamAck:
        """Append all of the values or none. The options are those of `append`. No values only check `if_version`."""
        return run(self._append(values, if_version, headers, close))

    def read(
        self,
        *,
        after: int | None = None,
        from_: str | None = None,
        last: int | None = None,
        before: int | None = None,
        follow: bool = True,
        stop: threading.Event | None = None,
        timeout_ms: float | None = None,
    ) -> Iterator[Record]:
        """Yield the records after an offset or a saved cursor, then new ones until the stream is closed or deleted.

        With `follow=False`, stop at the last record instead of waiting. `stop` and `timeout_ms` work as in
        `Client.read`. `last` starts at the last so many records, at most 1,000. With `before` too, the read has the
        records just below that offset, and ends there.
        """
        return _Records(self._reader(after, from_, last, before, follow, Limits(stop, timeout_ms)))

    def fold[State](
        self,
        step: Callable[[State, Any], State],
        initial: State | Callable[[], State],
        *,
        from_: Folded[State] | None = None,
        complete: bool = True,
    ) -> Folded[State]:
        """Reduce the stream's values to one state, and return it with the matching version.

        Args:
            step: Returns the next state from a state and a value.
            initial: The state of a stream without records, which is copied, or a function that creates it.
            from_: A snapshot, which is an earlier result. The fold starts at `initial` if the snapshot is outdated.
            complete: Fail if the topic has a retention limit, or if records that the snapshot lacks may be gone.
        """
        fold = self._fold(step, initial, from_, complete)
        while not fold.is_at_end:
            fold.apply(run(fold.fetch()))
        return fold.result

    def version(self) -> Version:
        """Return the current version: the offset of the last record, or "new"."""
        return run(self._version())

    def etag(self) -> str:
        """Return the current entity tag, for `if_version`. It is "new" if the stream does not exist."""
        return run(self._etag())

    def close(self, *, if_version: Condition | None = None) -> None:
        """Close the stream: it takes no more records, and its readers end. Fails with NOT_FOUND if it has no record."""
        run(self._close(if_version))

    def delete(self, *, if_version: Condition | None = None) -> None:
        """Delete the stream's records, also delayed ones, and free its name. Fails with NOT_FOUND if it has none."""
        run(self._delete(if_version))


class Client(ScheduleCalls):
    """A client of one cluster. It connects on first use, and may be shared by threads and across `fork()`.

    Args:
        servers: The nodes, as a list or separated by commas: `host:port`, `http://...` or `https://...`. With a token
            or a CA, `host:port` means TLS, except for this machine.
        token: A token, or a function that returns one for each request. The default is $LOGDRIVE_TOKEN.
        ca: The path of a PEM or DER file with the CAs to trust instead of the system's. The default is $LOGDRIVE_CA.
        plaintext: Allow sending the token to other machines without TLS.
        request_timeout_ms: The time limit of one request, with all its retries.
    """

    def __init__(
        self,
        servers: str | Sequence[str],
        *,
        token: str | Callable[[], str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        plaintext: bool = False,
        request_timeout_ms: float = DEFAULT_REQUEST_TIMEOUT_MS,
    ) -> None:
        self._transport = Transport(BlockingRuntime(), servers, token, ca, plaintext, request_timeout_ms)
        self._producers = Producers(self._transport)
        self._setup_warnings = SetupWarnings(self._transport)
        self._topics = Topics(self._transport, self._producers)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections. Further requests fail with CLOSED."""
        run(self._transport.close())

    def queue(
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
        """Return the work queue with this name. If it is missing, create it and its topic, with bounded retention.

        Defaults apply only at creation, and only creation needs the permission `manage`. A given setting that differs
        from the existing one fails with QUEUE_EXISTS or TOPIC_EXISTS, unless `update` applies it. Of two rates or
        values of `concurrency`, the lower applies. A higher stored partition count only causes a warning.

        Args:
            name: The name of the queue and of its topic.
            partitions: The number of partitions of the topic. The default is 1.
            keep_finished_ms: How long the records and results of finished jobs are kept. The default is seven days.
            keep_dead_ms: How long dead jobs are kept. The default is 30 days.
            update: Apply the given settings to an existing queue, and longer retention to its topics.
            lower_retention: With `update`, also allow shorter retention.
            add_partitions: With `update`, also allow more partitions.
            **settings: As for `ensure_queue`, with the defaults `history=True`, `retries="step"` and `max_crashes=5`.
                None turns a limit off.
        """
        retention = keep_finished_ms, keep_dead_ms
        updates = (update, lower_retention, add_partitions)
        setup = QueueSetup(self._transport, self._setup_warnings, name, partitions, *retention, *updates, settings)
        run(setup.ensure())
        return Queue(self, name, setup)

    def ensure_topic(
        self,
        name: str,
        *,
        update: bool = False,
        lower_retention: bool = False,
        add_partitions: bool = False,
        **settings: Any,
    ) -> Json:
        """Create a topic unless it exists, and return its description.

        The settings are those of the HTTP API in snake case, such as `retention={"max_age_ms": 60_000}`.
        An existing topic gets each given retention limit that keeps more. `retention={}` removes all limits, and
        `streams=True` enables streams. `update=True` also adds replicas, applies `archive`, and may be combined with
        `lower_retention` and `add_partitions`. A longer `tombstone_retention_ms` or `min_lag_ms` fails with
        TOPIC_EXISTS. Other differences are logged as warnings.
        """
        return run(_admin.ensure_topic(self._transport, name, settings, update, lower_retention, add_partitions))

    def delete_topic(self, name: str, *, with_related: bool = False) -> None:
        """Delete a topic and its records, or fail with TOPIC_NOT_FOUND.

        `with_related=True` also deletes `NAME.steps` and `NAME.dead`, atomically. That fails with INVALID if a queue of
        another topic sends its dead letters there.
        """
        run(_admin.delete_topic(self._transport, name, with_related))

    def reset_group(
        self,
        group: str,
        to: ResetTarget,
        *,
        topic: str | None = None,
        partition: int | None = None,
        dry_run: bool = False,
        create: bool = False,
    ) -> Json:
        """Move the positions of a group in one topic, to replay or skip records, and return the moves.

        `to` is "earliest", "latest", an offset or a time. `topic` defaults to the group's only topic. Fails with
        GROUP_IN_USE while a consumer reads one of the partitions. `create=True` accepts a group that does not exist.
        """
        return run(reset_group(self._transport, self._topics.senders, group, to, topic, partition, dry_run, create))

    def when_handled(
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
        run(when_handled(self._transport, group, token, topic, timeout_ms))

    def ensure_queue(self, topic: str, name: str, *, update: bool = False, **settings: Any) -> Json:
        """Create a work queue unless it exists, and return its description.

        The settings are those of the HTTP API in snake case, such as `max_deliveries=3` or `from_="latest"`. Fails with
        QUEUE_EXISTS if the queue has other settings, unless `update=True` applies them.
        """
        return run(_admin.ensure_queue(self._transport, topic, name, settings, update))

    def append(
        self,
        topic: str,
        value: Any,
        *,
        key: Key | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
    ) -> Ack:
        """Append a record, and return once a majority has flushed it. Retries never store a copy.

        Bytes are stored as they are, any other value as JSON. The record goes to `partition`, else to the partition of
        its key, else to any.
        """
        return run(self._topics.append(topic, value, key, headers, partition))

    def append_batch(
        self,
        topic: str,
        values: Iterable[Any],
        *,
        key: Key | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
        if_versions: Mapping[str, Condition] | None = None,
    ) -> list[Ack]:
        """Append many values, and return an `Ack` for each partition that they went to.

        A `NewRecord` among the values overrides `key` and `headers`. The call sends to all partitions together, and
        each stores all its records or none. If one fails and others succeed, the error's outcome is "unknown", and
        `details["acks"]` lists the successes.

        With `if_versions`, all records are appended or none, and only if the named streams have these etags. A batch
        for several streams needs a topic with one partition.
        """
        if if_versions is not None:
            return run(self._topics.append_if_versions(topic, values, key, headers, partition, if_versions))
        return run(self._topics.append_batch(topic, values, key, headers, partition))

    def append_later(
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
        return run(self._topics.append_later(Later, topic, value, key, headers, partition, when))

    def read(
        self,
        topic: str,
        partition: int | None = None,
        offset: Start = "earliest",
        *,
        from_: str | None = None,
        follow: bool = False,
        level: ReadLevel | None = None,
        stop: threading.Event | None = None,
        timeout_ms: float | None = None,
        on_undecodable: OnUndecodable = "error",
        on_missed_deletions: OnMissedDeletions = "error",
    ) -> Iterator[Record]:
        """Yield the records of a partition from an offset on, through the last one acknowledged when the loop begins.

        `from_` continues at the saved `cursor` of a record, and raises STALE_TOKEN in another log. A topic with
        several partitions needs `partition`, and raises INVALID without it. `subscribe` reads all partitions.

        The read fails if the partition stays without a leader. With `level="any"` it needs none, except to start at
        "latest", but it can miss acknowledged records.

        With `follow=True`, go on with new records indefinitely, and wait out outages. Setting `stop` ends the loop.
        It raises TIMEOUT when it has waited `timeout_ms` for the next record. For the `on_` options, see `subscribe`.
        """
        limits = Limits(stop, timeout_ms)
        screen = screen_for(self._topics, topic, on_undecodable)
        missed = MissedDeletions(on_missed_deletions)
        return _Records(
            partition_reader(self._transport, topic, partition, offset, from_, follow, level, limits, screen, missed)
        )

    def subscribe(
        self,
        topic: str,
        *,
        group: str,
        start: Literal["earliest", "latest"] = "earliest",
        session_ms: float = DEFAULT_SESSION_MS,
        stop: threading.Event | None = None,
        timeout_ms: float | None = None,
        on_trimmed: Literal["error", "earliest"] = "error",
        on_undecodable: OnUndecodable = "error",
        on_missed_deletions: OnMissedDeletions = "error",
        keep_key_order: bool = True,
    ) -> Subscription:
        """Read a topic as a member of a consumer group, which divides the partitions and remembers its positions.

        Args:
            topic: The topic to read.
            group: The name of the group.
            start: Where to begin in a partition for which the group has no position.
            session_ms: How long this consumer may be silent before others get its partitions.
            stop: Setting this event ends the loop after the current record.
            timeout_ms: The loop raises TIMEOUT when it has waited this long for the next record.
            on_trimmed: If retention has removed the group's next record, raise TRIMMED, or continue at the earliest.
            on_undecodable: What to do with a value that is not JSON. With "error", `record.value` raises INVALID.
                "skip" omits the record, and `ParkIn(topic)` first copies it to that topic.
            on_missed_deletions: If compaction has removed unread tombstones, raise TRIMMED, or log one warning.
            keep_key_order: Start a partition that was added to the topic only after the records that preceded it.
        """
        limits = Limits(stop, timeout_ms)
        screen = screen_for(self._topics, topic, on_undecodable, group)
        missed = MissedDeletions(on_missed_deletions, group)
        return Subscription(
            Member(self._transport, topic, group, start, session_ms, limits, on_trimmed, screen, missed, keep_key_order)
        )

    def stream(self, topic: str, name: str) -> Stream:
        """Return a stream of a topic that has streams. This sends no request."""
        return Stream(self._transport, self._producers, topic, name)

    def enqueue(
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
        """Append a job for the work queues of a topic, and return its id. Retries never store a copy.

        Args:
            topic: The topic of the queues.
            value: The value of the job.
            name: Makes the job unique among those with its key. While it is taken, the existing job is returned.
            keep_name_ms: How long the name stays taken after the job has ended.
            replace: Always create a job, which takes over the name. The earlier one is not delivered again.
            after_ms: Delays the job, by at most ten years. A negative delay means now.
            at: The earliest start, instead of `after_ms`. A past time means now.
            priority: From 0 to 31. Within a partition, higher priorities start first.
            max_deliveries: Overrides the queue's setting for this job.
            backoff_ms: Overrides the queue's setting for this job.
            key: Selects the partition, and is subject to the queue's rules for keys.
            headers: The headers of the record.
            partition: As for `append`.
        """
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
        return self._enqueue(topic, encode_job(job), partition)

    def _enqueue(self, topic: str, job: EncodedJob, partition: int | None) -> Enqueued:
        return run(self._topics.enqueue(topic, job, partition))

    def enqueue_batch(self, topic: str, jobs: Iterable[Any], *, partition: int | None = None) -> list[Enqueued]:
        """Enqueue up to 1,000 jobs, each a `NewJob` or a plain value, and return one result for each.

        An invalid job refuses the whole list. The call sends to all partitions together, and each stores all its jobs
        or none. If one fails and others succeed, the error's outcome is "unknown", and `details["enqueued"]` has the
        result of each job, or None.
        """
        return self._enqueue_batch(topic, encode_jobs(jobs), partition)

    def _enqueue_batch(self, topic: str, jobs: list[EncodedJob], partition: int | None) -> list[Enqueued]:
        return run(self._topics.enqueue_batch(topic, jobs, partition))

    def result(
        self,
        topic: str,
        queue: str,
        job: str | None = None,
        *,
        name: str | None = None,
        key: Key | None = None,
        on_progress: OnProgress | None = None,
        stop: threading.Event | None = None,
        timeout_ms: float | None = None,
    ) -> Any:
        """Wait until the job with this id or name has completed, and return what its handler returned.

        Without `history`, that is None. Fails with JOB_FAILED if the job dies or is dropped, and waits out outages.

        Args:
            topic: The topic of the queue.
            queue: The name of the queue.
            job: The id of the job.
            name: The name of the job, instead of its id.
            key: The key that the job with this name was enqueued with.
            on_progress: Called with each new value of `job.progress()`. It may skip some. Its exception ends the wait.
            stop: Setting this event ends the wait with ABORTED.
            timeout_ms: Ends the wait with TIMEOUT after this time.
        """
        if on_progress is not None:
            _check_plain("on_progress", on_progress)
        return run(JobRef(self._transport, topic, queue, job, name, key).result(on_progress, Limits(stop, timeout_ms)))

    def get_job(
        self, topic: str, queue: str, job: str | None = None, *, name: str | None = None, key: Key | None = None
    ) -> Json:
        """Describe the job with this id or name, as the HTTP API does. Fails with NOT_FOUND if there is none."""
        return run(JobRef(self._transport, topic, queue, job, name, key).describe())

    def answer(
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
        return run(JobRef(self._transport, topic, queue, job, name, key).answer(question, value))

    def drop_job(
        self, topic: str, queue: str, job: str | None = None, *, name: str | None = None, key: Key | None = None
    ) -> bool:
        """Cancel the job with this id or name. Return False if it is finished, or if no job has the name."""
        return run(JobRef(self._transport, topic, queue, job, name, key).drop())

    def work(
        self,
        topic: str,
        queue: str,
        handler: Handler,
        *,
        concurrency: int = DEFAULT_CONCURRENCY,
        timeout_ms: float | None = DEFAULT_JOB_TIMEOUT_MS,
        wait_for_handler: bool = False,
        executor: Executor | None = None,
        partition: int | None = None,
        stop: threading.Event | None = None,
        control: WorkerControl | None = None,
        on_completed: OnCompleted | None = None,
        on_stalled: OnJob | None = None,
        on_lost: OnJob | None = None,
    ) -> None:
        """Run `handler(job)` for the jobs of a work queue, until SIGINT, SIGTERM or `stop`.

        A job is done when its handler returns, and is retried when the handler raises. The first signal lets running
        jobs finish; the second exits the process at once. Signals are handled only while a worker runs in the main
        thread. They then also stop the workers of other threads, and the main thread's call waits for those.

        Args:
            topic: The topic of the queue.
            queue: The name of the queue, which must exist.
            handler: A function that takes a `Job`. If it returns a `concurrent.futures.Future`, the job ends with that.
                A queue with `history` stores what it returns.
            concurrency: How many jobs run at a time.
            timeout_ms: A job that takes longer is retried, and its `lost` event is set. None means no limit.
            wait_for_handler: Keep a job that has timed out until its handler ends, so that no retry overlaps with it.
            executor: Runs the handlers instead of a thread pool. Pass a `ProcessPoolExecutor` if they hold the GIL for
                long: that would keep this loop from renewing leases.
            partition: Take only the jobs of this partition. Required if the topic has more than 64.
            stop: Setting this event stops this worker as the first signal does.
            control: Pauses, resumes or resizes the worker.
            on_completed: Called with a job and its result, once the cluster has acknowledged the completion.
            on_stalled: Called with a job that has come back because its previous worker lost the lease.
            on_lost: Called with a job whose handler has ended too late, after a cancellation or a lost lease.
        """
        _check_plain("The handler", handler)
        for name, listener in {"on_completed": on_completed, "on_stalled": on_stalled, "on_lost": on_lost}.items():
            if listener is not None:
                _check_plain(name, listener)
        runner = ThreadRunner(handler) if executor is None else ExecutorRunner(handler, executor)
        listeners = Listeners(self._transport.runtime, on_completed, on_stalled, on_lost)
        limits = concurrency, timeout_ms, wait_for_handler
        worker = Worker(self._transport, topic, queue, runner, *limits, partition, stop, control, listeners)
        if isinstance(runner, ThreadRunner):
            with contextlib.closing(runner), watching_leases(worker), on_stop_signal(worker.drain):
                run(worker.run())
        else:
            runner.prepare(concurrency)
            with watching_leases(worker), on_stop_signal(worker.drain, runner.kill):
                run(worker.run())

    def request(self, method: str, path: str, body: Any = None) -> Any:
        """Send any request of the HTTP API, and return its parsed response.

        For example: `client.request("POST", "/v1/topics", {"name": "orders"})`. Except for a GET, the request is
        retried only if it certainly had no effect.
        """
        return run(self._transport.send(custom_request(method, path, body)))


def _check_plain(what: str, function: object) -> None:
    if not callable(function) or inspect.iscoroutinefunction(function):
        raise LogError("INVALID", f"{what} must be a plain function. For `async def`, use logdrive.aio.")


class _Records(Iterator[Record]):
    """Unlike a generator, this continues after a LogError such as TIMEOUT, and reports no end after an exception."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        #: None after the end.
        self._page: Iterator[Record] | None = iter(())

    def __next__(self) -> Record:
        try:
            while self._page is not None:
                if (record := next(self._page, None)) is not None:
                    return record
                records = run(self._reader.next_records())
                self._page = None if records is None else iter(records)
        except LogError:
            raise
        except BaseException:
            self._reader.was_interrupted, self._page = True, iter(())
            raise
        raise StopIteration

    def close(self) -> None:
        """End the iteration."""
        self._page = None
