"""Graceful shutdown of the synchronous workers of a process.

Only the main thread can handle signals. So the worker that runs there also stops those of the other threads.
"""

import contextlib
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

#: Signals within this many seconds of the first are copies of it: a terminal or supervisor signals the whole process
#: group, and a wrapper such as `uv run` forwards the signal as well.
_COPY_TIME = 0.5


class _Stoppable(NamedTuple):
    drain: Callable[[], None]
    before_exit: Callable[[], None]
    ended: threading.Event


class _Workers:
    """The running workers. A signal handler uses this, so it has no lock."""

    def __init__(self) -> None:
        self.forget()

    def forget(self) -> None:
        self.running: list[_Stoppable] = []
        self.is_stopping = False


_workers = _Workers()
if hasattr(os, "register_at_fork"):
    # A forked child has none of its parent's workers.
    os.register_at_fork(after_in_child=_workers.forget)


@contextlib.contextmanager
def on_stop_signal(drain: Callable[[], None], before_exit: Callable[[], None] = lambda: None) -> Iterator[None]:
    """Call `drain` at the first SIGINT or SIGTERM, and exit at the second, while a worker runs in the main thread."""
    is_main = threading.current_thread() is threading.main_thread()
    worker, running = _Stoppable(drain, before_exit, threading.Event()), _workers.running
    with _handling_signals() if is_main else contextlib.nullcontext():
        running.append(worker)
        try:
            if _workers.is_stopping:
                drain()
            yield
        finally:
            running.remove(worker)
            worker.ended.set()


@contextlib.contextmanager
def _handling_signals() -> Iterator[None]:
    pid = os.getpid()
    copies_end: float | None = None

    def on_signal(number: int, _frame: object) -> None:
        nonlocal copies_end
        # Forked children inherit this function, and multiprocessing relies on SIGTERM to end them.
        is_child = os.getpid() != pid
        if (is_child and number == signal.SIGTERM) or (copies_end is not None and time.monotonic() > copies_end):
            for worker in _workers.running.copy():
                worker.before_exit()
            os._exit(128 + number)
        copies_end = copies_end or time.monotonic() + _COPY_TIME
        _workers.is_stopping = True
        for worker in _workers.running.copy():
            worker.drain()

    previous = {number: signal.signal(number, on_signal) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield
        if copies_end is not None:
            # The application may close its client next, which the other workers need to settle their jobs.
            for worker in _workers.running.copy():
                worker.ended.wait()
            # A copy that is still on its way would interrupt the application's cleanup.
            time.sleep(max(0, copies_end - time.monotonic()))
    finally:
        for number, handler in previous.items():
            signal.signal(number, signal.SIG_DFL if handler is None else handler)
        _workers.is_stopping = False
