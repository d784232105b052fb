"""The loop of a worker: one `take` request settles finished jobs, renews leases and gets new jobs."""

import math
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from ._control import Listeners, WorkerControl
from ._errors import check_range, milliseconds
from ._jobs import OMISSION_CAUSE, Job, Reporting, progress_of, result_of, settle_failure
from ._records import Json
from ._runtime import Mailbox, Stop
from ._takes import JOBS_MAX, Lease, Takes
from ._transport import Transport, logger

DEFAULT_CONCURRENCY = 10
DEFAULT_JOB_TIMEOUT_MS = 600_000

#: An idle worker waits this long on the node, so it also notices a signal within this time.
_IDLE_WAIT_MS = 1_000
#: While handlers run, waiting on the node would delay their results. So a worker with free slots polls, in seconds.
_SHORTEST_POLL = 0.01
_LONGEST_POLL = 0.25
#: A result waits this long for others, so that short jobs share a request.
_LINGER = 0.001
#: New progress is sent within this many seconds.
_PROGRESS_INTERVAL = 0.1
#: Leases are renewed at least this often, in seconds, because the response tells which jobs were canceled.
_RENEWAL_INTERVAL_MAX = 1.0
#: Omitted results are logged at most once in this many seconds.
_WARNING_INTERVAL = 60.0
#: The fraction of a lease that the worker relies on, so that a handler ends before another worker gets its job.
_LEASE_FRACTION = 0.9
#: A handler is reported as stuck if it still runs this many seconds after its job has timed out or was lost.
_STUCK_TIME = 60.0
_STUCK_MAX = 10
#: A worker that has been stopping for this many seconds says what it waits for.
_SLOW_STOP_TIME = 10.0
_NAMED_JOBS_MAX = 3
_LEASE_EXPIRED = {"how": "retry", "afterMs": 0, "reason": "lease expired"}
_BLOCKING_HINT = "A handler must not hold the GIL, or block the event loop, for as long as the queue's hold_ms."

Report = Callable[[Job, Json], None]


class Runner(Protocol):
    def start(self, job: Job, report: Report) -> None:
        """Start the handler, and report its settlement once. Raise RuntimeError if no handler can start."""

    def interrupt(self, job: Job) -> None:
        """Tell the handler that its job is lost."""


@dataclass(slots=True)
class _Running:
    job: Job
    deadline: float
    lease_end: float
    #: The end of the first lease, counted from its arrival. `lease_end` counts from the start of a long poll.
    first_lease_end: float
    #: The settlement of a job that has timed out, and is kept until its handler ends.
    timeout: Json | None = None
    #: The lease has run out during a request. The job may still complete, unless its handler has noticed that.
    was_overdue: bool = False


class Worker:
    """All state belongs to the thread that calls `run`. Handlers report to it through a mailbox."""

    def __init__(
        self,
        transport: Transport,
        topic: str,
        queue: str,
        runner: Runner,
        concurrency: int,
        timeout_ms: float | None,
        wait_for_handler: bool,
        partition: int | None,
        stop: Stop | None,
        control: WorkerControl | None,
        listeners: Listeners,
    ) -> None:
        check_range("concurrency", concurrency, 1, JOBS_MAX)
        self._timeout_ms = math.inf if timeout_ms is None else milliseconds("timeout_ms", timeout_ms, 1)
        self._waits_for_handler = wait_for_handler
        self._concurrency = concurrency
        self._control = control or WorkerControl()
        self._listeners = listeners
        self._reporting = Reporting(has_history=False)
        self._takes = Takes(transport, topic, queue, partition, self._reporting)
        self._topic = topic
        self._runner = runner
        self._stop = stop
        self._is_draining = False
        self._runner_failure: RuntimeError | None = None
        #: A handler whose job is lost keeps its slot until it returns.
        self._handlers = 0
        #: When each handler that still runs was told to stop.
        self._interrupted: dict[Job, float] = {}
        #: Those of their jobs that were canceled, or whose lease was lost.
        self._lost: set[Job] = set()
        #: The jobs whose settlement is not confirmed yet, if a listener awaits that.
        self._settling: dict[Lease, tuple[Job, Json]] = {}
        #: Leased jobs, the oldest first.
        self._running: dict[Lease, _Running] = {}
        self._finished: Mailbox[tuple[Job, Json]] = transport.runtime.mailbox()
        self._renewal_interval = _LONGEST_POLL
        #: How many jobs the request in flight may bring. If it is canceled, they are requested again, to be returned.
        self._requested = 0
        self._next_warning = 0.0
        #: When a shutdown counts as slow. None before it begins, and infinite once it is reported or over.
        self._slow_stop_at: float | None = None

    async def run(self) -> None:
        """Work until told to stop, then settle the jobs that are running. A second call continues a canceled one."""
        poll = _SHORTEST_POLL
        try:
            while self._running or self._takes.settlements or self._requested or not self._is_stopping():
                poll = _SHORTEST_POLL if await self._take() else min(2 * poll, _LONGEST_POLL)
                await self._wait(self._time_to_wait(poll))
                self._expire(lambda _: True)
        finally:
            self.interrupt()
            reporting = self._listeners.close()
        if reporting is not None:
            await reporting.join()
        # After a signal, the main thread goes on to wait for other workers, which report for themselves.
        self._slow_stop_at = math.inf
        if self._runner_failure is not None:
            raise self._runner_failure

    def drain(self) -> None:
        """Take no more jobs."""
        self._is_draining = True

    def interrupt(self) -> None:
        """Take no more jobs, and interrupt the running ones."""
        self.drain()
        for running in self._running.values():
            self._runner.interrupt(running.job)

    def enforce_deadlines(self, is_active: Callable[[Job], bool]) -> None:
        """Give up the active jobs whose time or lease has run out. This may be called while a request is in flight."""
        self._expire(is_active)
        now = time.monotonic()
        for lease, running in list(self._running.items()):
            if running.lease_end <= now and is_active(running.job):
                self._warn_of_overdue_lease(running.job)
                self._lost.add(running.job)
                self._give_up(lease, dict(_LEASE_EXPIRED))

    def flag_overdue_leases(self) -> None:
        """Tell the handlers whose lease has run out. Another thread may call this while a request is in flight."""
        now = time.monotonic()
        for running in self._running.copy().values():
            is_overdue = max(running.lease_end, running.first_lease_end) <= now
            if is_overdue != running.job.lost.is_overdue:
                running.was_overdue = True
                running.job.lost.set_overdue(is_overdue)

    def report_slow_stop(self) -> None:
        """Say once what a long shutdown waits for. Another thread may call this while a request is in flight."""
        if not self._is_stopping():
            return
        now = time.monotonic()
        self._slow_stop_at = self._slow_stop_at or now + _SLOW_STOP_TIME
        if now >= self._slow_stop_at:
            self._slow_stop_at = math.inf
            message = "The worker of %s has been stopping for %g s, and still waits for %s."
            logger.warning(message, self._topic, _SLOW_STOP_TIME, self._awaited())

    def _awaited(self) -> str:
        if jobs := [running.job.id for running in self._running.copy().values()]:
            others = f" and {len(jobs) - _NAMED_JOBS_MAX} more" if len(jobs) > _NAMED_JOBS_MAX else ""
            return f"the handlers of its jobs: {', '.join(jobs[:_NAMED_JOBS_MAX])}{others}"
        if self._takes.settlements or self._requested or self._listeners.is_idle:
            return "a response of the cluster"
        return "a call of on_completed, on_stalled or on_lost"

    @property
    def _free_slots(self) -> int:
        if self._control.is_paused or self._listeners.is_behind:
            return 0
        return max(0, (self._control.concurrency or self._concurrency) - self._handlers)

    def _is_stopping(self) -> bool:
        return self._is_draining or (self._stop is not None and self._stop.is_set())

    async def _take(self) -> bool:
        """Exchange results for new jobs, and tell whether there were any."""
        was_stopping = self._is_stopping()
        room = self._requested = self._requested if was_stopping else self._free_slots
        self._reporting.has_new_progress = False
        stuck_since = time.monotonic() - _STUCK_TIME
        stuck = [_lease_of(job) for job, since in self._interrupted.items() if since <= stuck_since]
        self._takes.stuck = stuck[:_STUCK_MAX]
        completed = {lease for lease, settlement in self._takes.settlements.items() if "how" not in settlement}
        response = await self._takes.send(
            {lease: progress_of(running.job) for lease, running in self._running.items()},
            room,
            wait_ms=_IDLE_WAIT_MS if room and not (self._running or was_stopping) else 0,
            is_canceled=lambda: self._is_stopping() and not was_stopping,
            is_last=was_stopping and not self._running,
        )
        self._requested = 0
        if response is None:
            return False
        # The rest of the lease suffices to give up one node and wait for a leaderless partition on the next.
        self._renewal_interval = min(response["holdMs"] / 4_000, _RENEWAL_INTERVAL_MAX)
        lease_end = self._takes.confirmed_at + _LEASE_FRACTION * response["holdMs"] / 1000
        not_held = {Lease(fields["partition"], fields["offset"], fields["grant"]) for fields in response["notHeld"]}
        self._report_settled(not_held)
        for partition, offset, _ in not_held & completed:
            message = "The job at %s/%d/%d has finished after its cancellation or its lease, and may run again. %s"
            logger.warning(message, self._topic, partition, offset, _BLOCKING_HINT)
        for lease in not_held:
            if lost := self._running.pop(lease, None):
                logger.warning("Job %s of %s was canceled or went to another worker.", lost.job.id, self._topic)
                self._lost.add(lost.job)
                self._interrupt(lost.job)
        for lease, running in self._running.items():
            if lease.partition not in self._takes.unavailable:
                running.lease_end = lease_end
        for fields in response["jobs"]:
            self._start(Job(self._topic, fields, self._reporting), lease_end, is_stalled="stalled" in fields)
        return bool(response["jobs"])

    def _report_settled(self, not_held: set[Lease]) -> None:
        for lease in [lease for lease in self._settling if lease not in self._takes.settlements]:
            job, settlement = self._settling.pop(lease)
            if lease in not_held:
                self._listeners.report("on_lost", job)
            elif "how" not in settlement:
                self._listeners.report("on_completed", job, result_of(job, settlement))

    def _start(self, job: Job, lease_end: float, is_stalled: bool) -> None:
        lease = _lease_of(job)
        # A finished job comes again if the request had no room to list it.
        if lease in self._takes.settlements:
            return
        if self._free_slots and not self._is_stopping():
            try:
                self._runner.start(job, self._report)
            except RuntimeError as error:
                # The executor is broken or shut down, and would fail every job of the queue.
                self._runner_failure = error
                self.drain()
            else:
                self._handlers += 1
                if is_stalled:
                    self._listeners.report("on_stalled", job)
                now = time.monotonic()
                first_lease_end = now + lease_end - self._takes.confirmed_at
                self._running[lease] = _Running(job, now + self._timeout_ms / 1000, lease_end, first_lease_end)
                return
        self._takes.settlements[lease] = {"how": "return"}

    def _report(self, job: Job, settlement: Json) -> None:
        self._finished.put((job, settlement))

    def _time_to_wait(self, poll: float) -> float:
        if self._takes.can_settle(self._takes.settlements):
            return 0
        if not self._running:
            return 0 if self._free_slots or self._is_stopping() else _LONGEST_POLL
        timeout = next((each.deadline for each in self._running.values() if each.timeout is None), math.inf)
        renewal = self._takes.confirmed_at + self._renewal_interval
        wait = max(0, min(timeout, renewal) - time.monotonic())
        return min(wait, poll) if self._free_slots and not self._is_stopping() else wait

    async def _wait(self, timeout: float) -> None:
        """Wait until a handler has returned or reported progress."""
        end = time.monotonic() + timeout
        while not await self._collect(min(timeout, _PROGRESS_INTERVAL)):
            timeout = end - time.monotonic()
            if timeout <= 0 or self._reporting.has_new_progress:
                return

    async def _collect(self, timeout: float) -> bool:
        """Wait for one handler to return, gather the results of all that have, and tell whether there were any."""
        linger_end = None
        while finished := await self._finished.get(timeout):
            job, settlement = finished
            self._handlers -= 1
            self._interrupted.pop(job, None)
            if OMISSION_CAUSE in settlement:
                self._warn_of_omission(job, settlement.pop(OMISSION_CAUSE))
            running = self._running.pop(lease := _lease_of(job), None)
            if running and running.was_overdue and job.lost.was_seen and running.timeout is None:
                self._warn_of_overdue_lease(job)
                self._takes.settlements[lease] = dict(_LEASE_EXPIRED)
                self._listeners.report("on_lost", job)
            elif running:
                # A handler that returns after its timeout may only have noticed `job.lost`, so it still fails.
                settlement = running.timeout or settlement
                if self._listeners.wants_outcomes:
                    # Otherwise the acknowledgment of a job that has just been canceled would succeed.
                    settlement = settlement | {"strict": True}
                    self._settling[lease] = job, settlement
                self._takes.settlements[lease] = settlement
            elif job in self._lost:
                self._lost.remove(job)
                self._listeners.report("on_lost", job)
            linger_end = linger_end or time.monotonic() + _LINGER
            timeout = max(0, linger_end - time.monotonic()) if self._running else 0
        return linger_end is not None

    def _warn_of_overdue_lease(self, job: Job) -> None:
        logger.warning("The lease of job %s of %s could not be renewed. %s", job.id, self._topic, _BLOCKING_HINT)

    def _warn_of_omission(self, job: Job, cause: str) -> None:
        if self._reporting.has_history and time.monotonic() >= self._next_warning:
            self._next_warning = time.monotonic() + _WARNING_INTERVAL
            logger.warning("Job %s of %s has completed, but its result is not stored: %s", job.id, self._topic, cause)

    def _expire(self, is_active: Callable[[Job], bool]) -> None:
        now = time.monotonic()
        for lease, running in list(self._running.items()):
            if running.deadline <= now and running.timeout is None and is_active(running.job):
                error = TimeoutError(f"The handler ran for over {self._timeout_ms} ms.")
                running.timeout = settle_failure(running.job, error)
                if self._waits_for_handler:
                    self._interrupt(running.job)
                else:
                    self._give_up(lease, running.timeout)

    def _interrupt(self, job: Job) -> None:
        self._interrupted.setdefault(job, time.monotonic())
        self._runner.interrupt(job)

    def _give_up(self, lease: Lease, settlement: Json) -> None:
        self._interrupt(self._running.pop(lease).job)
        self._takes.settlements[lease] = settlement


def _lease_of(job: Job) -> Lease:
    return Lease(job.partition, job.offset, job.grant)
