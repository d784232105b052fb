"""Tasks that must hand jobs or partitions back to the cluster before they end."""

import asyncio
from collections.abc import Awaitable, Callable

from ._runtime import start_task

#: A canceled worker or subscription gets this many seconds to hand its work back to the cluster.
HANDOVER_TIME = 1.5


class Handover:
    """Runs `work` in a task that outlasts a cancellation by up to `patience` times `HANDOVER_TIME`.

    `shield()` would not do: `asyncio.run()` ends by canceling every task, as many signal handlers do. `work` is then
    called again, and must continue where it was interrupted.
    """

    def __init__(
        self,
        name: str,
        work: Callable[[], Awaitable[None]],
        on_hurry: Callable[[], None] = lambda: None,
        patience: int = 1,
    ) -> None:
        self._on_hurry = on_hurry
        self._time_limit = patience * HANDOVER_TIME
        self._is_hurried = False
        self._is_overdue = False
        self.task = start_task(name, self._run(work))

    def hurry(self) -> None:
        """Tell the work to end, and start its time limit."""
        if not (self._is_hurried or self.task.done()):
            self._is_hurried = True
            self.task.get_loop().call_later(self._time_limit, self._expire)
            self._on_hurry()

    async def wait(self, timeout: float | None = None) -> None:
        """Wait until the task has ended. Canceling the wait only hurries the task."""
        try:
            if not self.task.done():
                await asyncio.wait([self.task], timeout=timeout)
        except asyncio.CancelledError:
            self.hurry()
            raise

    def _expire(self) -> None:
        self._is_overdue = True
        self.task.cancel()

    async def _run(self, work: Callable[[], Awaitable[None]]) -> None:
        while True:
            try:
                return await work()
            except asyncio.CancelledError:
                if self._is_overdue:
                    raise
            except (KeyboardInterrupt, SystemExit) as error:
                # A signal handler raises these in whichever task is running. They must end the loop, not this task.
                self.task.get_loop().call_soon(_raise, error)
            self.hurry()


def _raise(error: BaseException) -> None:
    raise error
