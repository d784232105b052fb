"""The context variables of one job reach no other job."""

import decimal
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
    assert seen == ["pool" if has_executor else None] * 3


def test_concurrent_jobs_share_no_object_of_the_context_of_work(client):
    queue = client.queue(create_topic(client))
    queue.enqueue_batch([decimal.ROUND_HALF_UP, decimal.ROUND_DOWN])
    totals, both, stop = {}, threading.Barrier(2), threading.Event()

    def handle(job):
        decimal.getcontext().rounding = job.value
        both.wait(30)
        totals[job.value] = str(decimal.Decimal("2.675").quantize(decimal.Decimal("0.01")))
        stop.set()

    with decimal.localcontext():
        queue.work(handle, stop=stop, concurrency=2)
    assert totals == {decimal.ROUND_HALF_UP: "2.68", decimal.ROUND_DOWN: "2.67"}
