"""How an application steers a worker, and how the worker reports to it."""

import contextlib
import inspect
from collections.abc import Awaitable, Callable, Iterator
from contextvars import copy_context
from typing import Any

from ._errors import check_range
from ._jobs import Job
from ._runtime import Mailbox, Runtime, Task
from ._takes import JOBS_MAX
from ._transport import logger

OnCompleted = Callable[[Job, Any], object]
OnJob = Callable[[Job], object]


class WorkerControl:
    """Pauses or resizes the workers that get it as `control`. Any thread may call its methods, which never block."""

    def __init__(self) -> None:
        self._is_paused = False
        self._concurrency: int | None = None

    @property
    def is_paused(self) -> bool:
        return self._is_paused

    @property
    def concurrency(self) -> int | None:
        """The value of `set_concurrency()`, or None while that of `work()` applies."""
        return self._concurrency

    def pause(self) -> None:
        """Start no more jobs until `resume()`. Running handlers continue."""
        self._is_paused = True

    def resume(self) -> None:
        self._is_paused = False

    def set_concurrency(self, concurrency: int) -> None:
        """Change how many jobs run at a time. The handlers above a lower limit finish first."""
        check_range("concurrency", concurrency, 1, JOBS_MAX)
        self._concurrency = concurrency


class Listeners:
    """Calls the application's functions in order, in a thread or task of its own, so that they delay no renewal."""

    def __init__(
        self, runtime: Runtime, on_completed: OnCompleted | None, on_stalled: OnJob | None, on_lost: OnJob | None
    ) -> None:
        self._runtime = runtime
        self._functions: dict[str, Callable[..., object] | None] = {
            "on_completed": on_completed,
            "on_stalled": on_stalled,
            "on_lost": on_lost,
        }
        self.wants_outcomes = on_completed is not None or on_lost is not None
        self._running: tuple[Mailbox[tuple[str, tuple[Any, ...]] | None], Task] | None = None
        #: Each of the two threads writes only one counter.
        self._queued = self._called = 0
        self._has_warned = False

    @property
    def is_behind(self) -> bool:
        """Whether the worker must wait before it takes more jobs, or the pending calls would grow without a limit."""
        return self._queued - self._called >= JOBS_MAX

    @property
    def is_idle(self) -> bool:
        return self._queued == self._called

    def report(self, name: str, job: Job, *arguments: object) -> None:
        if self._functions[name] is None:
            return
        if self._running is None:
            calls = self._runtime.mailbox()
            self._running = calls, self._runtime.spawn("logdrive-listeners", self._serve(calls))
        self._queued += 1
        self._running[0].put((name, (job, *arguments)))
        if self.is_behind and not self._has_warned:
            self._has_warned = True
            logger.warning("The worker of %s takes no jobs while its listeners are slow or hang.", job.topic)

    def close(self) -> Task | None:
        """Let the task end after the pending calls, and return it."""
        if self._running is None:
            return None
        (calls, task), self._running = self._running, None
        calls.put(None)
        return task

    async def _serve(self, calls: Mailbox[tuple[str, tuple[Any, ...]] | None]) -> None:
        while call := await calls.get():
            name, arguments = call
            result = None
            with _logging_failure(name, arguments[0]):
                if function := self._functions[name]:
                    result = copy_context().run(function, *arguments)
            if inspect.isawaitable(result):
                # A task that is canceled before it has begun ends as a timeout.
                with contextlib.suppress(TimeoutError):
                    await self._runtime.resolve(_await_listener(name, arguments[0], result), None)
            self._called += 1


async def _await_listener(name: str, job: Job, result: Awaitable[object]) -> None:
    with _logging_failure(name, job):
        await result


@contextlib.contextmanager
def _logging_failure(name: str, job: Job) -> Iterator[None]:
    """A listener's SystemExit or CancelledError must end neither the event loop nor the task of the listeners."""
    try:
        yield
    except KeyboardInterrupt, GeneratorExit:
        raise
    except BaseException:
        logger.exception("%s failed for job %s of %s.", name, job.id, job.topic)
