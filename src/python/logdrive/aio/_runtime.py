"""The runtime of the asyncio client: tasks on the caller's event loop."""

import asyncio
import inspect
from collections import deque
from collections.abc import Coroutine
from contextvars import Context
from typing import Any

from .._addresses import Address, Trust
from .._runtime import Mailbox, Pool, Task
from ._connections import SessionPool

#: The event loop keeps only weak references to its tasks.
_background: set[asyncio.Task[None]] = set()


def start_task(name: str, work: Coroutine[Any, Any, None], context: Context | None = None) -> asyncio.Task[None]:
    task = asyncio.create_task(work, name=name, context=context)
    _background.add(task)
    task.add_done_callback(_background.discard)
    return task


class _Mailbox[T]:
    """A timeout loses neither an item nor a cancellation."""

    def __init__(self) -> None:
        self._items: deque[T] = deque()
        self._changed = asyncio.Event()
        self._turn = asyncio.Lock()

    def put(self, item: T) -> None:
        self._items.append(item)
        self._changed.set()

    async def get(self, timeout: float | None = None) -> T | None:
        async with self._turn:
            if not self._items and timeout != 0:
                self._changed.clear()
                timer = None if timeout is None else asyncio.get_running_loop().call_later(timeout, self._changed.set)
                try:
                    await self._changed.wait()
                finally:
                    if timer is not None:
                        timer.cancel()
            return self._items.popleft() if self._items else None


class _Task:
    def __init__(self, name: str, work: Coroutine[Any, Any, None], context: Context | None) -> None:
        self._task = start_task(name, work, context)

    def interrupt(self) -> None:
        self._task.cancel()

    async def join(self) -> None:
        await asyncio.wait([self._task])


class AsyncioRuntime:
    def pool(self, address: Address, trust: Trust | None) -> Pool:
        return SessionPool(address, trust)

    def mailbox(self) -> Mailbox[Any]:
        return _Mailbox()

    def spawn(self, name: str, work: Coroutine[Any, Any, None], context: Context | None = None) -> Task:
        return _Task(name, work, context)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def resolve(self, result: object, timeout: float | None) -> object:
        if not inspect.isawaitable(result):
            return result
        future = asyncio.ensure_future(result)
        try:
            await asyncio.wait([future], timeout=timeout)
            if not future.done() or future.cancelled():
                raise TimeoutError
            return future.result()
        finally:
            # The application may share a future of its own between requests.
            if future is not result:
                future.cancel()
