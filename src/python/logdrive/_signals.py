"""Graceful shutdown of a synchronous worker."""

import contextlib
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator

#: Signals within this many seconds of the first are copies of it: a terminal or supervisor signals the whole process
#: group, and a wrapper such as `uv run` forwards the signal as well.
_COPY_TIME = 0.5


@contextlib.contextmanager
def on_stop_signal(drain: Callable[[], None], before_exit: Callable[[], None] = lambda: None) -> Iterator[None]:
    """Call `drain` at the first SIGINT or SIGTERM, and exit at the second. Only the main thread can handle signals."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    pid = os.getpid()
    copies_end: float | None = None

    def on_signal(number: int, _frame: object) -> None:
        nonlocal copies_end
        # Forked children inherit this function, and multiprocessing relies on SIGTERM to end them.
        is_child = os.getpid() != pid
        if (is_child and number == signal.SIGTERM) or (copies_end is not None and time.monotonic() > copies_end):
            if not is_child:
                before_exit()
            os._exit(128 + number)
        copies_end = copies_end or time.monotonic() + _COPY_TIME
        drain()

    previous = {number: signal.signal(number, on_signal) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield
        # A copy that is still on its way would interrupt the application's cleanup.
        if copies_end is not None:
            time.sleep(max(0, copies_end - time.monotonic()))
    finally:
        for number, handler in previous.items():
            signal.signal(number, signal.SIG_DFL if handler is None else handler)
