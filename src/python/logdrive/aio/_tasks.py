"""Runs the handlers of a worker as tasks."""

import asyncio
import inspect
from concurrent.futures import Future

from .._errors import LogError
from .._jobs import Handler, Job, call_handler, settle, unfinished
from .._records import Json
from .._transport import logger
from .._worker import Report, Worker
from ._handover import Handover
from ._runtime import start_task

#: Interval in seconds at which timeouts and leases are checked, also while a request hangs.
_CHECK_INTERVAL = 0.1
#: A canceled worker waits this many seconds for the cleanup of its handlers, and then returns their jobs anyway.
_CLEANUP_TIME = 1.0
_INTERRUPTED = {"how": "return", "reason": "The worker was canceled."}


class TaskRunner:
    def __init__(self, handler: Handler) -> None:
        self.tasks: dict[Job, asyncio.Task[None]] = {}
        self._reports: dict[Job, Report] = {}
        self._handler = handler
        #: A private task awaits this. So it is canceled at the moment when all tasks are, including the handlers.
        self._sentinel: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def watch_for_shutdown(self) -> None:
        await self._sentinel

    def start(self, job: Job, report: Report) -> None:
        def on_done(task: asyncio.Task[None]) -> None:
            del self.tasks[job]
            # The handler has not begun, or a signal handler's exception has ended its task.
            if task.cancelled() or task.exception():
                self._report(job, {"how": "return"} if task.cancelled() else _INTERRUPTED)

        self._reports[job] = report
        self.tasks[job] = asyncio.create_task(self._run(job), name="logdrive-job")
        self.tasks[job].add_done_callback(on_done)

    def is_active(self, job: Job) -> bool:
        return job in self.tasks and not self.tasks[job].done()

    def interrupt(self, job: Job) -> None:
        # A second cancellation would interrupt the handler's cleanup.
        if self.is_active(job) and not (job.lost.is_set() or self._sentinel.cancelled()):
            self.tasks[job].cancel()
        job.lost.set()

    def abandon(self) -> None:
        """Return the jobs whose handlers have not ended."""
        for job in self.tasks:
            self._report(job, _INTERRUPTED)

    def _report(self, job: Job, settlement: Json) -> None:
        if report := self._reports.pop(job, None):
            report(job, settlement)

    async def _run(self, job: Job) -> None:
        result, error = await call_handler(self._handler, job, wait_for_result)
        if isinstance(error, KeyboardInterrupt):
            raise error
        was_canceled = job.lost.is_set() or self._sentinel.cancelled()
        if was_canceled and error is None:
            message = "The result of job %s of %s is discarded, because its handler returned after it was canceled."
            logger.warning(message, job.id, job.topic)
        is_interrupted = was_canceled and (error is None or isinstance(error, asyncio.CancelledError))
        self._report(job, _INTERRUPTED if is_interrupted else settle(job, result, error))


async def wait_for_result(_given: object, result: object) -> object:
    if isinstance(result, Future):
        return await asyncio.wrap_future(result)
    if not inspect.isawaitable(result):
        raise unfinished(result)
    return await result


class Supervisor:
    """Runs a worker in a task of its own, which returns the running jobs however the application shuts down."""

    def __init__(self, worker: Worker, runner: TaskRunner) -> None:
        self._worker = worker
        self._runner = runner
        self._is_interrupted = False
        watching = start_task("logdrive-shutdown", runner.watch_for_shutdown())
        self._working = Handover("logdrive-worker", worker.run, self._interrupt)
        self._working.task.add_done_callback(lambda _: watching.cancel())

    async def run(self) -> None:
        try:
            while not self._working.task.done():
                await self._working.wait(_CHECK_INTERVAL)
                self._worker.enforce_deadlines(self._runner.is_active)
                self._worker.report_slow_stop()
        except asyncio.CancelledError:
            await self._working.wait()
            raise
        if self._is_interrupted:
            raise LogError("CLOSED", "The client was closed, or its tasks were canceled.")
        if self._runner.tasks:
            await asyncio.wait(self._runner.tasks.values(), timeout=_CLEANUP_TIME)
        self._working.task.result()

    async def close(self) -> None:
        self._working.hurry()
        await self._working.wait()

    def _interrupt(self) -> None:
        self._is_interrupted = True
        self._worker.interrupt()
        self._working.task.add_done_callback(_log_failed_handover)
        self._working.task.get_loop().call_later(_CLEANUP_TIME, self._runner.abandon)


def _log_failed_handover(working: asyncio.Task[None]) -> None:
    if cause := "it ran out of time" if working.cancelled() else working.exception():
        logger.warning("A canceled worker may have left jobs until their leases expire: %s", cause)
