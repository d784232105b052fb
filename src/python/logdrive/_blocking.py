"""The runtime of the synchronous client: threads and blocking sockets."""

import threading
import time
from collections.abc import Coroutine
from contextvars import Context
from queue import Empty, SimpleQueue
from typing import Any

from ._addresses import Address, Trust
from ._connections import ConnectionPool
from ._runtime import Mailbox, Pool, Task


def run[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that awaits only the blocking runtime, and therefore never suspends."""
    try:
        work.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise RuntimeError("A coroutine of the synchronous client was suspended.")


class _Mailbox[T]:
    def __init__(self) -> None:
        # Unlike other queues, this one may be filled from a signal handler.
        self._items: SimpleQueue[T] = SimpleQueue()

    def put(self, item: T) -> None:
        self._items.put(item)

    async def get(self, timeout: float | None = None) -> T | None:
        try:
            return self._items.get(timeout=timeout)
        except Empty:
            return None


class _Task:
    def __init__(self, name: str, work: Coroutine[Any, Any, None], context: Context | None) -> None:
        self._thread = threading.Thread(target=run, args=(work,), name=name, daemon=True, context=context)
        self._thread.start()

    def interrupt(self) -> None:
        """A thread cannot be interrupted. It ends after its current request."""

    async def join(self) -> None:
        # The garbage collector may close an abandoned iterator in any thread.
        if self._thread is not threading.current_thread():
            self._thread.join()


class BlockingRuntime:
    def pool(self, address: Address, trust: Trust | None) -> Pool:
        return ConnectionPool(address, trust)

    def mailbox(self) -> Mailbox[Any]:
        return _Mailbox()

    def spawn(self, name: str, work: Coroutine[Any, Any, None], context: Context | None = None) -> Task:
        return _Task(name, work, context)

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def resolve(self, result: object, timeout: float | None) -> object:
        return result
