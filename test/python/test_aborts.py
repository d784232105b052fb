"""Work that may have stopped early does not count as done, and a worker says what it waits for or has lost."""

import asyncio
import contextlib
import functools
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from logdrive import WorkerControl, _worker, aio
from support.calls import create_queue, is_settled, working
from support.processes import DEADLINE, eventually


@contextlib.contextmanager
def working_in_tasks(node, topic, handler, **options):
    """Run an asyncio worker in a thread. Yield a function that cancels it, and stop it at the end of the block."""
    loop, stop = asyncio.new_event_loop(), asyncio.Event()

    async def work():
        async with aio.Client(node.servers, request_timeout_ms=DEADLINE * 1_000) as client:
            with contextlib.suppress(asyncio.CancelledError):
                await client.work(topic, "jobs", handler, stop=stop, **options)

    task = loop.create_task(work())
    with contextlib.closing(loop), ThreadPoolExecutor(1) as thread:
        worker = thread.submit(loop.run_until_complete, task)
        try:
            yield lambda: loop.call_soon_threadsafe(task.cancel) and worker.result(DEADLINE)
        finally:
            loop.call_soon_threadsafe(stop.set)
            worker.result(DEADLINE)


@contextlib.contextmanager
def working_as(kind, node, client, topic, before, after, **options):
    """Run handlers of this kind. If `before(job)` is true, they wait for the abort, and end with `after()`."""

    def handle(job):
        if not before(job):
            return "whole"
        assert job.lost.wait(DEADLINE)
        return after()

    async def handle_in_task(job):
        if not before(job):
            return "whole"
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        return after()

    if kind == "task":
        with working_in_tasks(node, topic, handle_in_task, **options) as cancel:
            yield cancel
        return
    with ThreadPoolExecutor(2) as pool:
        handler = functools.partial(pool.submit, handle) if kind == "future" else handle
        with working(client, topic, handler, executor=pool if kind == "executor" else None, **options):
            yield None


def stop_by_returning():
    return "half"


def stop_by_raising():
    raise InterruptedError


CAUSES = ["timeout", "timeout that keeps the job", "cancellation", "overdue lease"]
TABLE = [(kind, cause) for kind in ("thread", "executor", "future", "task") for cause in CAUSES]


@pytest.mark.parametrize("stop", [stop_by_returning, stop_by_raising])
@pytest.mark.parametrize(("kind", "cause"), [*TABLE, ("task", "shutdown")])
def test_a_handler_that_stops_for_an_abort_does_not_complete_its_job(node, client, monkeypatch, kind, cause, stop):
    monkeypatch.setattr(aio._handover, "HANDOVER_TIME", DEADLINE)
    monkeypatch.setattr(aio._tasks, "_CLEANUP_TIME", DEADLINE)
    topic = create_queue(client, holdMs=600_000, maxDeliveries=100, history=True)
    job = client.enqueue(topic, 1).id
    attempts, stopped = [], threading.Event()
    options = {"timeout_ms": 200, "wait_for_handler": cause != "timeout"} if "timeout" in cause else {}
    if cause == "overdue lease":
        monkeypatch.setattr(_worker, "_LEASE_FRACTION", 0)

    def is_first(attempt):
        attempts.append(attempt)
        return len(attempts) == 1

    def after_abort():
        monkeypatch.setattr(_worker, "_LEASE_FRACTION", 0.9)
        stopped.set()
        return stop()

    with working_as(kind, node, client, topic, is_first, after_abort, **options) as cancel:
        eventually(lambda: attempts)
        if cause == "cancellation":
            client.drop_job(topic, "jobs", job)
        elif cause == "shutdown":
            cancel()
        assert stopped.wait(DEADLINE)
        eventually(lambda: cause == "shutdown" or is_settled(client, topic))
    details = client.get_job(topic, "jobs", job)
    if cause == "cancellation":
        assert details["state"] == "dropped"
    elif cause == "shutdown":
        assert details["state"] in ("waiting", "postponed")
        assert details["deliveries"] == (stop is stop_by_raising)
    else:
        assert details["result"] == "whole"
        assert attempts[1].deliveries > attempts[0].deliveries


def test_a_result_that_a_canceled_worker_discards_is_logged(node, client, monkeypatch, caplog):
    monkeypatch.setattr(aio._handover, "HANDOVER_TIME", DEADLINE)
    topic = create_queue(client, holdMs=600_000)
    client.enqueue(topic, 1)
    began = threading.Event()
    with working_as("task", node, client, topic, lambda _: not began.set(), stop_by_returning) as cancel:
        assert began.wait(DEADLINE)
        cancel()
    assert "is discarded" in caplog.text


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("awaited", ["handlers", "on_completed"])
def test_a_slow_shutdown_says_once_what_it_waits_for(node, client, monkeypatch, caplog, is_async, awaited):
    monkeypatch.setattr(_worker, "_SLOW_STOP_TIME", 0.01)
    topic = create_queue(client, holdMs=600_000)
    job = client.enqueue(topic, 1).id
    began, control = threading.Event(), WorkerControl()

    def notices():
        return [message for message in caplog.messages if "still waits" in message]

    def wait_for_notice(*_):
        began.set()
        eventually(notices)
        # The worker checks ten times a second, and so has time to repeat itself.
        threading.Event().wait(0.3)

    slow = functools.partial(asyncio.to_thread, wait_for_notice) if is_async else wait_for_notice

    def quick(_):
        # A paused worker has no request for jobs in flight when it is stopped.
        control.pause()

    options = {"handler": slow} if awaited == "handlers" else {"handler": quick, "on_completed": slow}
    start = functools.partial(working_in_tasks, node) if is_async else functools.partial(working, client)
    with start(topic, control=control, **options):
        assert began.wait(DEADLINE)
        assert notices() == []
    [notice] = notices()
    assert (job if awaited == "handlers" else awaited) in notice


def test_a_handler_that_blocks_the_loop_beyond_its_lease_causes_a_warning(node, client, caplog):
    topic = create_queue(client, holdMs=1_000, maxDeliveries=100)
    client.enqueue(topic, 1)

    async def block(job):
        if "hold_ms" not in caplog.text:
            eventually(lambda: client.request("POST", f"/v1/topics/{topic}/queues/jobs/take", {"worker": "b"})["jobs"])

    with working_in_tasks(node, topic, block, concurrency=1):
        eventually(lambda: "hold_ms" in caplog.text)
