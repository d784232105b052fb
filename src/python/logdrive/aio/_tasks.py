"""Runs the handlers of a worker as tasks."""

import asyncio
import inspect
from concurrent.futures import Future

from .._jobs import Handler, Job, call_handler, settle, unfinished
from .._records import Json
from .._transport import logger
from .._worker import Report, Worker
from ._runtime import HANDOVER_TIME, start_task

#: Interval in seconds at which timeouts and leases are checked, also while a request hangs.
_CHECK_INTERVAL = 0.1


class TaskRunner:
    def __init__(self, handler: Handler) -> None:
        self.tasks: dict[Job, asyncio.Task[Json]] = {}
        self._handler = handler

    def start(self, job: Job, report: Report) -> None:
        def on_done(task: asyncio.Task[Json]) -> None:
            del self.tasks[job]
            report(job, {"how": "return"} if task.cancelled() else task.result())

        self.tasks[job] = asyncio.create_task(self._run(job), name="logdrive-job")
        self.tasks[job].add_done_callback(on_done)

    def is_active(self, job: Job) -> bool:
        return job in self.tasks and not self.tasks[job].done()

    def interrupt(self, job: Job) -> None:
        # A second cancellation would interrupt the handler's cleanup.
        if self.is_active(job) and not job.lost.is_set():
            self.tasks[job].cancel()
        job.lost.set()

    async def _run(self, job: Job) -> Json:
        result, error = await call_handler(self._handler, job, _wait_for)
        if isinstance(error, KeyboardInterrupt):
            raise error
        if job.lost.is_set() and (error is None or isinstance(error, asyncio.CancelledError)):
            return {"how": "return", "reason": "The worker was canceled."}
        return settle(job, result, error)


async def _wait_for(_job: Job, result: object) -> object:
    if isinstance(result, Future):
        return await asyncio.wrap_future(result)
    if not inspect.isawaitable(result):
        raise unfinished(result)
    return await result


async def supervise(worker: Worker, runner: TaskRunner) -> None:
    """Run a worker in a task of its own, so that a cancellation does not lose the jobs of a response on its way."""
    working = start_task("logdrive-worker", worker.run())
    try:
        while not working.done():
            await asyncio.wait([working], timeout=_CHECK_INTERVAL)
            worker.enforce_deadlines(runner.is_active)
    except asyncio.CancelledError:
        worker.interrupt()
        working.add_done_callback(_log_failed_handover)
        asyncio.get_running_loop().call_later(HANDOVER_TIME, working.cancel)
        raise
    finally:
        await asyncio.wait([working, *runner.tasks.values()], timeout=HANDOVER_TIME)
    working.result()


def _log_failed_handover(working: asyncio.Task[None]) -> None:
    if cause := "it ran out of time" if working.cancelled() else working.exception():
        logger.warning("A canceled worker may have left jobs until their leases expire: %s", cause)
