"""Sends the requests of one call together, so that the call does not wait for each partition in turn."""

import contextlib
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Coroutine
from contextvars import copy_context
from typing import Any

from ._errors import LogError
from ._runtime import Runtime, Task

#: Each sender needs a connection, and in the synchronous client a thread.
_SENDERS_MAX = 32

#: Tells whether the caller has left, as after KeyboardInterrupt. Its requests are then not retried.
type IsAbandoned = Callable[[], bool]


class Senders:
    """Extra tasks that all calls of a client share. A call that finds none free sends its requests in turn.

    It has no lock, so a fork cannot leave one locked in the child.
    """

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._free = deque(range(_SENDERS_MAX))

    async def send[T](
        self, partitions: Collection[int], send: Callable[[int, IsAbandoned], Awaitable[T]]
    ) -> dict[int, T | LogError]:
        """Return the result for each partition that was begun, once all have ended. None is begun after a failure."""
        left = deque(partitions)
        results: dict[int, T | LogError] = {}
        defects: list[Exception] = []
        is_over = False

        async def work() -> None:
            while (partition := _pop(left)) is not None:
                try:
                    results[partition] = await send(partition, lambda: is_over)
                except LogError as error:
                    left.clear()
                    results[partition] = error
                except Exception as error:
                    left.clear()
                    defects.append(error)
                except BaseException:
                    # The application may cancel this task alone. Its request must not be taken for an unsent one.
                    left.clear()
                    results[partition] = LogError("ABORTED", "The request was canceled.", outcome="unknown")
                    raise

        started: list[tuple[int, Task]] = []
        try:
            while len(started) + 1 < len(partitions) and left and (sender := self._start(work)):
                started.append(sender)
            await work()
            for _, task in started:
                await task.join()
        finally:
            is_over = True
            left.clear()
            for slot, task in started:
                task.interrupt()
                self._free.append(slot)
        if defects:
            raise defects[0]
        return {partition: results[partition] for partition in partitions if partition in results}

    def _start(self, work: Callable[[], Coroutine[Any, Any, None]]) -> tuple[int, Task] | None:
        if (slot := _pop(self._free)) is None:
            return None
        coroutine = work()
        # An interpreter that is shutting down, or has too many threads, starts none.
        with contextlib.suppress(RuntimeError):
            # The token function may depend on the caller's context.
            return slot, self._runtime.spawn("logdrive-send", coroutine, copy_context())
        coroutine.close()
        self._free.append(slot)
        return None


def _pop(items: deque[int]) -> int | None:
    try:
        return items.popleft()
    except IndexError:
        return None
