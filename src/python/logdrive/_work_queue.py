"""The handle of one work queue, which binds the calls of a client to it."""

import threading
from collections.abc import Iterable, Sequence
from concurrent.futures import Executor
from datetime import datetime
from types import EllipsisType
from typing import TYPE_CHECKING, Any

from ._blocking import run
from ._control import OnCompleted, OnJob, WorkerControl
from ._jobs import Handler
from ._new_jobs import NewJob, encode_job, encode_jobs
from ._queue_calls import QueueCalls
from ._queue_setup import QueueSetup
from ._queues import OnProgress
from ._records import Headers, Json, Key
from ._topics import Enqueued
from ._worker import DEFAULT_CONCURRENCY

if TYPE_CHECKING:
    from ._client import Client


class Queue:
    """A work queue and its topic, from `Client.queue`. The client's calls of the same names describe the arguments."""

    def __init__(self, client: Client, name: str, setup: QueueSetup) -> None:
        self.name = name
        self._setup = setup
        self._client = client
        self._calls = QueueCalls(client._transport, name, name)

    def enqueue(
        self,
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
        """Add a job, and return its id. Its name is taken until `keep_name_ms` after its end, on any topic."""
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
        return self._client._enqueue(self.name, encode_job(job), partition)

    def enqueue_batch(self, jobs: Iterable[Any], *, partition: int | None = None) -> list[Enqueued]:
        """Enqueue up to 1,000 jobs, each a `NewJob` or a plain value, and return one result for each."""
        return self._client._enqueue_batch(self.name, encode_jobs(jobs), partition)

    def work(
        self,
        handler: Handler,
        *,
        concurrency: int = DEFAULT_CONCURRENCY,
        timeout_ms: float | None = None,
        wait_for_handler: bool = True,
        executor: Executor | None = None,
        partition: int | None = None,
        stop: threading.Event | None = None,
        control: WorkerControl | None = None,
        on_completed: OnCompleted | None = None,
        on_stalled: OnJob | None = None,
        on_lost: OnJob | None = None,
    ) -> None:
        """Run a handler for each job. By default, it has no time limit, and keeps its job after one that you set."""
        self._client.work(
            self.name,
            self.name,
            handler,
            concurrency=concurrency,
            timeout_ms=timeout_ms,
            wait_for_handler=wait_for_handler,
            executor=executor,
            partition=partition,
            stop=stop,
            control=control,
            on_completed=on_completed,
            on_stalled=on_stalled,
            on_lost=on_lost,
        )

    def result(
        self,
        job: str | None = None,
        *,
        name: str | None = None,
        key: Key | None = None,
        on_progress: OnProgress | None = None,
        stop: threading.Event | None = None,
        timeout_ms: float | None = None,
    ) -> Any:
        """Wait until the job with this id or name has completed, and return what its handler returned."""
        return self._client.result(
            self.name, self.name, job, name=name, key=key, on_progress=on_progress, stop=stop, timeout_ms=timeout_ms
        )

    def get_job(self, job: str | None = None, *, name: str | None = None, key: Key | None = None) -> Json:
        """Describe the job with this id or name, as the HTTP API does, and with its parsed `value`."""
        return self._calls.with_value(self._client.get_job(self.name, self.name, job, name=name, key=key))

    def answer(
        self, job: str | None = None, *, name: str | None = None, key: Key | None = None, question: str, value: Any
    ) -> bool:
        """Answer a question that a job awaits or will await, and tell whether it was waiting."""
        return self._client.answer(self.name, self.name, job, name=name, key=key, question=question, value=value)

    def drop_job(self, job: str | None = None, *, name: str | None = None, key: Key | None = None) -> bool:
        """Cancel the job with this id or name. Return False if it is finished, or if no job has the name."""
        return self._client.drop_job(self.name, self.name, job, name=name, key=key)

    def run_job(self, job: str | None = None, *, name: str | None = None, key: Key | None = None) -> bool:
        """End the delay of the job with this id or name. Return False if it is not postponed."""
        return run(self._calls.run_job(job, name, key))

    def drop_jobs(self, state: str, *, count: int | None = None) -> int:
        """Cancel all jobs in a state, or the oldest `count` of them, and return their number."""
        return run(self._calls.change_jobs("drop", {"state": state}, count))

    def redrive(self, job: str | EllipsisType = ..., *, count: int | None = None) -> int:
        """Retry the dead job with this id, or all dead jobs up to `count`, and return their number."""
        return run(self._calls.redrive(job, count))

    def set(self, **settings: Any) -> None:
        """Change settings for all workers, such as `paused=True`. None removes a limit."""
        run(self._setup.set(settings))

    def counts(self) -> dict[str, int]:
        """Count the jobs of all partitions by state, including the completed ones that the history has."""
        return run(self._calls.counts())

    def throughput(self, *, intervals: int = 60, interval_ms: float = 60_000) -> Json:
        """Count the retained jobs that `completed` or became `dead` in each recent interval, oldest first."""
        return run(self._calls.throughput(intervals, interval_ms))

    def list_jobs(
        self, state: str, *, values: bool = False, newest: bool | None = None, skip: int = 0, count: int = 100
    ) -> list[Json]:
        """Return a page of the jobs in a state. Finished jobs come newest first by default, and others oldest first.

        With `values`, each job also has its `record`, its parsed `value` and its `result`.
        """
        return run(self._calls.list_jobs(state, values, newest, skip, count))

    def remove_completed_jobs(
        self, job: str | None = None, *, older_than_ms: float | None = None, all: bool = False, count: int | None = None
    ) -> int:
        """Remove one completed job from the history, the older ones, or all of them, and return their number."""
        return run(self._calls.remove_completed_jobs(job, older_than_ms, all, count))
