"""Where the handlers of a synchronous worker run: in its own threads, or in the application's executor."""

import contextlib
import functools
import multiprocessing
import os
import signal
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future, ProcessPoolExecutor, wait
from contextvars import Context, copy_context
from multiprocessing.pool import AsyncResult
from multiprocessing.process import BaseProcess
from queue import SimpleQueue
from typing import Any

from ._blocking import run
from ._errors import LogError
from ._jobs import Handler, Job, call_handler, settle, settle_failure, unfinished
from ._records import Json
from ._worker import Report, Worker

#: Interval in seconds of checks that have no event to wait for.
_CHECK_INTERVAL = 0.25
#: Interval in seconds at which leases are checked.
_LEASE_CHECK_INTERVAL = 0.1


@contextlib.contextmanager
def watching_leases(worker: Worker) -> Iterator[None]:
    """Check the leases and the shutdown in another thread, because a request may block that of the worker."""
    ended = threading.Event()

    def watch() -> None:
        while not ended.wait(_LEASE_CHECK_INTERVAL):
            worker.flag_overdue_leases()
            worker.report_slow_stop()

    watcher = threading.Thread(target=watch, name="logdrive-leases", daemon=True)
    watcher.start()
    try:
        yield
    finally:
        ended.set()
        watcher.join()


def run_handler(handler: Handler, job: Job) -> Json:
    """Run a handler and return its settlement. In a process pool this runs in the child, which has the traceback."""
    pid = os.getpid()
    result, error = run(call_handler(handler, job, _wait_for))
    if os.getpid() != pid:
        _end_forked_child(error)
    return settle(job, result, error)


def _run_isolated(handler: Handler, job: Job) -> Json:
    """Start with the context variables that the executor's initializer has set, and pass none on to the next job."""
    return copy_context().run(run_handler, handler, job)


async def _wait_for(job: Job, result: object) -> object:
    if isinstance(result, AsyncResult):
        return result.get()
    if not isinstance(result, Future):
        raise unfinished(result)
    while not result.done():
        if job.lost.is_final:
            result.cancel()
        wait([result], _CHECK_INTERVAL)
    return result.result()


def _end_forked_child(error: BaseException | None) -> None:
    """Exit a process that the handler forked. It has no worker to return to, and would wait for a job forever."""
    code = error.code if isinstance(error, SystemExit) else error
    try:
        if error is not None and not isinstance(error, SystemExit):
            sys.excepthook(type(error), error, error.__traceback__)
        sys.stdout.flush()
    finally:
        os._exit(code if isinstance(code, int) else int(code is not None))


class _HandlerThread(threading.Thread):
    """A daemon that does not pass this on: the interpreter waits for the threads that a handler starts."""

    def __init__(self, target: Callable[[], None]) -> None:
        self._is_worker_daemon = threading.current_thread().daemon
        self._has_begun = False
        super().__init__(target=target, name="logdrive-job", daemon=True)

    def run(self) -> None:
        self._has_begun = True
        super().run()

    @property
    def daemon(self) -> bool:  # type: ignore[override]
        # A new thread takes its default from this property of the thread that creates it.
        return self._is_worker_daemon if self._has_begun and threading.current_thread() is self else True


class ThreadRunner:
    """Daemon threads. A `ThreadPoolExecutor` refuses work after the main thread, and a hung handler blocks its exit."""

    def __init__(self, handler: Handler) -> None:
        self._handler = handler
        self._jobs: SimpleQueue[tuple[Job, Report] | None] = SimpleQueue()
        #: One item for each idle thread.
        self._idle: deque[None] = deque()

    def start(self, job: Job, report: Report) -> None:
        if self._idle:
            self._idle.pop()
        else:
            _HandlerThread(self._serve).start()
        self._jobs.put((job, report))

    def interrupt(self, job: Job) -> None:
        job.lost.set()

    def close(self) -> None:
        self._jobs.put(None)

    def _serve(self) -> None:
        for job, report in iter(self._jobs.get, None):
            # Copies of a context would share its objects, such as the rounding of `decimal` or a database session.
            settlement = Context().run(run_handler, self._handler, job)
            self._idle.append(None)
            report(job, settlement)
        # Each thread wakes the next one.
        self.close()


class ExecutorRunner:
    def __init__(self, handler: Handler, executor: Executor) -> None:
        self._handler = handler
        self._executor = executor
        self._run: Callable[[Handler, Job], Json] = _run_isolated

    def prepare(self, concurrency: int) -> None:
        if isinstance(self._executor, ProcessPoolExecutor):
            self._run = functools.partial(_in_pool_process, _run_isolated)
            _prepare_pool(self._executor, self._handler, concurrency)

    def start(self, job: Job, report: Report) -> None:
        future = self._executor.submit(self._run, self._handler, job)
        future.add_done_callback(lambda done: report(job, _settlement_of(job, done)))

    def interrupt(self, job: Job) -> None:
        job.lost.set()

    def kill(self) -> None:
        """Kill a pool's processes. One that holds the GIL would not notice the end of its parent."""
        # The public kill_workers() takes a lock that a signal handler must not wait for.
        for process in list((getattr(self._executor, "_processes", None) or {}).values()):
            with contextlib.suppress(ProcessLookupError, ValueError):
                process.kill()


def _settlement_of(job: Job, future: Future[Json]) -> Json:
    if future.cancelled():
        return {"how": "return"}
    # `run_handler` catches what the handler raises, so an exception here is the executor's.
    error = future.exception()
    return future.result() if error is None else settle_failure(job, error)


def _prepare_pool(pool: ProcessPoolExecutor, handler: Handler, concurrency: int) -> None:
    """Start the pool's processes, and make sure that the handler reaches them, before any job is taken."""
    # Only the initializer reaches processes that never get a job, and a pool has no public way to extend it.
    initializer = vars(pool).get("_initializer")
    if getattr(initializer, "func", None) is not _in_pool_process:
        vars(pool)["_initializer"] = functools.partial(_in_pool_process, initializer)
    probe = pool.submit(callable, handler)
    others = [pool.submit(_in_pool_process, None) for _ in range(concurrency - 1)]
    wait([probe, *others])
    if error := probe.exception():
        advice = "Define it at the top level of a module."
        raise LogError("INVALID", f"The process pool cannot run the handler: {error!r}. {advice}") from error


def _in_pool_process(function: Callable[..., Any] | None, *arguments: object) -> Any:
    _tie_to_parent(os.getpid())
    return function(*arguments) if function else None


@functools.cache
def _tie_to_parent(_pid: int) -> None:
    """Once in each process: leave Ctrl-C to the worker, and end when the worker's process does."""
    # Unlike SIG_IGN, a function is not inherited by the programs that a handler starts.
    signal.signal(signal.SIGINT, lambda *_: None)
    parent = (multiprocessing.parent_process(), os.getppid())
    threading.Thread(target=_exit_after, args=parent, name="logdrive-parent", daemon=True).start()


def _exit_after(parent: BaseProcess, parent_pid: int) -> None:
    # Forked siblings keep the parent's sentinel open, and the children of a fork server keep their parent's pid.
    while parent.is_alive() and os.getppid() == parent_pid:
        parent.join(_CHECK_INTERVAL)
    os._exit(1)
