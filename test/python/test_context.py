"""The context variables that one job sets do not reach the next job."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar, copy_context

import pytest

from support.calls import create_topic

TENANT = ContextVar("tenant", default=None)


@pytest.mark.parametrize("has_executor", [False, True])
def test_each_job_starts_in_the_same_context(client, has_executor):
    queue = client.queue(create_topic(client))
    queue.enqueue_batch(range(3))
    seen, stop = [], threading.Event()

    def handle(job):
        seen.append(TENANT.get())
        TENANT.set(job.value)
        if len(seen) == 3:
            stop.set()

    def work():
        TENANT.set("service")
        with ThreadPoolExecutor(1, initializer=TENANT.set, initargs=("pool",)) as pool:
            queue.work(handle, stop=stop, executor=pool if has_executor else None)

    copy_context().run(work)
    assert seen == ["pool" if has_executor else "service"] * 3
