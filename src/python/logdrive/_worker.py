"""The loop of a worker: one `take` request settles finished jobs, renews leases and gets new jobs."""

import contextlib
import json
import os
import secrets
import signal
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future
from queue import Empty, SimpleQueue
from typing import NamedTuple

from ._errors import LogError
from ._jobs import Handler, Job, run_handler, settle_failure
from ._records import Json
from ._transport import Request, Transport, logger, route

#: An idle worker waits this long on the node, so it also notices a signal within this time.
_IDLE_WAIT_MS = 1_000
#: While handlers run, waiting on the node would delay their results. So a worker with free slots polls, in seconds.
_SHORTEST_POLL = 0.01
_LONGEST_POLL = 0.25
#: A result waits this long for others, so that short jobs share a request.
_LINGER = 0.001
#: Once the results in a request have this many bytes, the others wait for the next request.
_SETTLE_BYTES = 512 * 1024


class _Lease(NamedTuple):
    partition: int
    offset: int
    grant: int


class _Running(NamedTuple):
    job: Job
    deadline: float


class Worker:
    """All state belongs to the thread that calls `run`. Handlers report to it through a queue."""

    def __init__(
        self,
        transport: Transport,
        topic: str,
        queue: str,
        handler: Handler,
        *,
        executor: Executor,
        concurrency: int,
        timeout_ms: int,
        partition: int | None,
        stop: threading.Event,
    ) -> None:
        self._transport = transport
        self._topic = topic
        self._path = route("topics", topic, "queues", queue, "take")
        name = f"{socket.gethostname()}:{os.getpid()}/{secrets.token_hex(8)}"
        self._identity = {"worker": name} | ({} if partition is None else {"partition": partition})
        #: Sent back to the node, because a recreated topic reuses the offsets and grants of this worker's jobs.
        self._topic_id: int | None = None
        self._handler = handler
        self._executor = executor
        self._timeout_ms = timeout_ms
        self._stop = stop
        self._is_draining = False
        self._executor_failure: RuntimeError | None = None
        #: A handler whose job is lost keeps its slot until it returns.
        self._free_slots = concurrency
        #: Leased jobs, the oldest first.
        self._running: dict[_Lease, _Running] = {}
        self._finished: SimpleQueue[tuple[_Lease, Job, Future[Json]]] = SimpleQueue()
        self._settlements: list[Json] = []
        self._renewal_interval = _LONGEST_POLL

    def run(self) -> None:
        """Work until told to stop, then settle the jobs that are running."""
        poll = _SHORTEST_POLL
        try:
            with _on_stop_signal(self._drain):
                while self._running or self._settlements or not self._is_stopping():
                    poll = _SHORTEST_POLL if self._take() else min(2 * poll, _LONGEST_POLL)
                    self._collect(self._time_to_wait(poll))
                    self._expire()
        finally:
            for job, _ in self._running.values():
                job.lost.set()
        if self._executor_failure is not None:
            raise self._executor_failure

    def _drain(self) -> None:
        self._is_draining = True

    def _is_stopping(self) -> bool:
        return self._is_draining or self._stop.is_set()

    def _take(self) -> bool:
        """Exchange results for new jobs, and tell whether there were any."""
        is_stopping = self._is_stopping()
        settle, unsent = self._next_settlements()
        room = 0 if is_stopping or unsent else self._free_slots
        wait_ms = _IDLE_WAIT_MS if room and not self._running else 0
        held = [lease._asdict() for lease in self._running]
        held += [{name: settlement[name] for name in _Lease._fields} for settlement in unsent]
        body = {**self._identity, "max": room, "waitMs": wait_ms, "held": held, "settle": settle}
        if self._topic_id is not None:
            body["topicId"] = self._topic_id
        request = Request("POST", self._path, body, idempotent=True, wait_ms=wait_ms)
        if not is_stopping:
            request.is_canceled = self._is_stopping
        # Only the last results may fail the worker: until then it waits for the cluster.
        is_last = is_stopping and not self._running
        try:
            response = self._transport.send(request) if is_last else self._transport.try_send(request)
        except LogError as error:
            # Nodes of 0.3.0 refuse `topicId` and `error`. After a lost response, their refusal is the error's cause.
            refusal = error.__cause__ if isinstance(error.__cause__, LogError) else error
            if refusal.code != "INVALID" or self._topic_id is None:
                raise
            self._topic_id = None
            return self._take()
        if response is None:
            return False
        self._settlements = unsent
        self._topic_id = response.get("topicId")
        self._renewal_interval = response["holdMs"] / 3_000
        for fields in response["notHeld"]:
            if running := self._running.pop(_Lease(fields["partition"], fields["offset"], fields["grant"]), None):
                logger.warning("Job %s of %s was canceled or went to another worker.", running.job.id, self._topic)
                running.job.lost.set()
        for fields in response["jobs"]:
            self._start(Job(self._topic, fields))
        return bool(response["jobs"])

    def _next_settlements(self) -> tuple[list[Json], list[Json]]:
        """Split the results into those for the next request and the rest."""
        if self._topic_id is None:
            # Only a node that names the topic's id accepts whole errors.
            return [{name: one[name] for name in one if name != "error"} for one in self._settlements], []
        count = size = 0
        while count < len(self._settlements) and size < _SETTLE_BYTES:
            size += len(json.dumps(self._settlements[count]))
            count += 1
        return self._settlements[:count], self._settlements[count:]

    def _start(self, job: Job) -> None:
        lease = _Lease(job.partition, job.offset, job.grant)
        if self._is_stopping() or not self._free_slots:
            self._settle(lease, {"how": "return"})
            return
        try:
            future = self._executor.submit(run_handler, self._handler, job)
        except RuntimeError as error:
            # The executor is broken or shut down, and would fail every job of the queue.
            self._executor_failure = error
            self._drain()
            self._settle(lease, {"how": "return"})
            return
        self._free_slots -= 1
        self._running[lease] = _Running(job, time.monotonic() + self._timeout_ms / 1000)
        future.add_done_callback(lambda done: self._finished.put((lease, job, done)))

    def _time_to_wait(self, poll: float) -> float:
        if self._settlements or (not self._running and (self._free_slots or self._is_stopping())):
            return 0
        if not self._running:
            return _LONGEST_POLL
        until_timeout = next(iter(self._running.values())).deadline - time.monotonic()
        wait = min(self._renewal_interval, max(0, until_timeout))
        return min(wait, poll) if self._free_slots and not self._is_stopping() else wait

    def _collect(self, timeout: float) -> None:
        """Wait for one handler to return, and gather the results of all that have."""
        linger_end = None
        with contextlib.suppress(Empty):
            while True:
                lease, job, future = self._finished.get(timeout=timeout)
                self._free_slots += 1
                if self._running.pop(lease, None) is not None:
                    self._settle(lease, _settlement_of(job, future))
                linger_end = linger_end or time.monotonic() + _LINGER
                timeout = max(0, linger_end - time.monotonic()) if self._running else 0

    def _expire(self) -> None:
        now = time.monotonic()
        for lease in [lease for lease, running in self._running.items() if running.deadline <= now]:
            job = self._running.pop(lease).job
            job.lost.set()
            self._settle(lease, settle_failure(job, TimeoutError(f"The handler ran for over {self._timeout_ms} ms.")))

    def _settle(self, lease: _Lease, settlement: Json) -> None:
        self._settlements.append(lease._asdict() | settlement)


def _settlement_of(job: Job, future: Future[Json]) -> Json:
    if future.cancelled():
        return {"how": "return"}
    # `run_handler` catches what the handler raises, so an exception here is the executor's.
    error = future.exception()
    return future.result() if error is None else settle_failure(job, error)


@contextlib.contextmanager
def _on_stop_signal(drain: Callable[[], None]) -> Iterator[None]:
    """Call `drain` at the first SIGINT or SIGTERM, and exit at the second. Only the main thread can handle signals."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    pid = os.getpid()
    was_signaled = False

    def on_signal(number: int, _frame: object) -> None:
        nonlocal was_signaled
        # Forked children inherit this function, and multiprocessing relies on SIGTERM to end them.
        if was_signaled or (number == signal.SIGTERM and os.getpid() != pid):
            os._exit(128 + number)
        was_signaled = True
        drain()

    previous = {number: signal.signal(number, on_signal) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, signal.SIG_DFL if handler is None else handler)
