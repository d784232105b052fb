"""However an asyncio program shuts down, it returns its jobs and leaves its groups."""

import asyncio
import contextlib
import sys

import anyio
import pytest

from logdrive import aio
from support.calls import create_queue, create_topic, dead_reasons, jobs_in
from support.processes import DEADLINE, eventually


async def forever():
    await asyncio.Event().wait()


async def cancel_and_wait(client, work, began):
    async with client:
        task = asyncio.create_task(work())
        await began.wait()
        task.cancel()
        await task


async def cancel_gather(client, work, began):
    async with client:
        both = asyncio.gather(work(), forever())
        await began.wait()
        both.cancel()
        await both


async def time_out(client, work, began):
    async with client:
        task = asyncio.create_task(work())
        await began.wait()
        await asyncio.wait_for(task, 0.001)


async def close_client(client, work, began):
    async with client:
        task = asyncio.create_task(work())
        await began.wait()
    [error] = await asyncio.gather(task, return_exceptions=True)
    assert error is None or error.code == "CLOSED"


async def return_from_main(client, work, began):
    async def serve():
        async with client:
            await work()

    task = asyncio.create_task(serve())
    await began.wait()
    return task


async def cancel_all_tasks(client, work, began):
    await return_from_main(client, work, began)
    for task in asyncio.all_tasks():
        task.cancel()
    await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)


async def exit_in_callback(client, work, began):
    await return_from_main(client, work, began)
    asyncio.get_running_loop().call_soon(sys.exit)
    await forever()


async def cancel_anyio_scope(client, work, began):
    with anyio.CancelScope() as scope:
        async with client, anyio.create_task_group() as group:
            group.start_soon(work)
            await began.wait()
            scope.cancel()


async def cancel_task_group(client, work, began):
    async with client, asyncio.timeout(None) as limit, asyncio.TaskGroup() as group:
        group.create_task(work())
        await began.wait()
        limit.reschedule(0)


SHUTDOWNS = [cancel_and_wait, cancel_gather, time_out, close_client, return_from_main, cancel_all_tasks]
SHUTDOWNS += [exit_in_callback, cancel_anyio_scope, cancel_task_group]


@pytest.fixture
def run(node, monkeypatch):
    """A function that runs `work(client, began)` in an event loop, and shuts down once `began` is set."""
    monkeypatch.setattr(aio._handover, "HANDOVER_TIME", DEADLINE)
    monkeypatch.setattr(aio._tasks, "_CLEANUP_TIME", DEADLINE)

    def run(shutdown, work):
        client, began = aio.Client(node.servers, request_timeout_ms=DEADLINE * 1_000), asyncio.Event()
        with contextlib.suppress(asyncio.CancelledError, asyncio.TimeoutError, SystemExit):
            asyncio.run(shutdown(client, lambda: work(client, began), began))

    return run


def queue_with_job(client, **settings):
    topic = create_queue(client, holdMs=600_000, **settings)
    client.append(topic, 1)
    return topic


def is_returned(client, topic):
    return [job["deliveries"] for job in jobs_in(client, topic, "waiting")] == [0]


@pytest.mark.parametrize("deliveries", [1, 5])
@pytest.mark.parametrize("shutdown", SHUTDOWNS)
def test_a_running_job_is_returned_unless_it_may_run_only_once(client, run, shutdown, deliveries):
    topic = queue_with_job(client, maxDeliveries=deliveries)
    cleaned = []

    async def work(own, began):
        async def handle(job):
            began.set()
            try:
                await forever()
            finally:
                await asyncio.sleep(0.01)
                cleaned.append(job.value)

        await own.work(topic, "jobs", handle, concurrency=1)

    run(shutdown, work)
    assert eventually(lambda: dead_reasons(client, topic)) if deliveries == 1 else is_returned(client, topic)
    # These two end the loop at once, which cancels the handler a second time.
    assert cleaned == [1] or shutdown in (cancel_all_tasks, cancel_anyio_scope)


@pytest.mark.parametrize("shutdown", SHUTDOWNS)
def test_a_consumer_saves_its_position_and_leaves(client, run, shutdown):
    topic = create_topic(client)
    client.append(topic, 1)

    async def work(own, began):
        async for _ in own.subscribe(topic, group=topic, session_ms=600_000):
            began.set()

    run(shutdown, work)
    [row] = client.request("GET", f"/v1/groups/{topic}")["partitions"]
    assert (row["next"], row["owner"]) == (1, None)


@pytest.mark.parametrize("interruption", [asyncio.CancelledError, SystemExit])
def test_the_job_of_an_interrupted_response_is_returned(client, run, monkeypatch, interruption):
    topic = queue_with_job(client, maxDeliveries=1)
    exchange = aio._connections.SessionPool.exchange

    async def work(own, began):
        async def interrupt_first_job(pool, attempt):
            response = await exchange(pool, attempt)
            if b'"deliveries"' in response.body and not began.is_set():
                began.set()
                await (sys.exit() if interruption is SystemExit else forever())
            return response

        monkeypatch.setattr(aio._connections.SessionPool, "exchange", interrupt_first_job)
        await own.work(topic, "jobs", asyncio.sleep)

    run(return_from_main if interruption is asyncio.CancelledError else wait_for_exit, work)
    assert is_returned(client, topic)


async def wait_for_exit(client, work, _began):
    async with client:
        await work()


def test_ctrl_c_inside_a_handler_returns_its_job(client, run):
    topic = queue_with_job(client)

    async def handle(_job):
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        run(wait_for_exit, lambda own, _: own.work(topic, "jobs", handle))
    assert is_returned(client, topic)


def test_a_cleanup_that_hangs_does_not_keep_the_job(client, run, monkeypatch):
    monkeypatch.setattr(aio._tasks, "_CLEANUP_TIME", 0.01)
    topic = queue_with_job(client)

    async def work(own, began):
        async def handle(_job):
            began.set()
            try:
                await forever()
            finally:
                await forever()

        await own.work(topic, "jobs", handle)

    run(cancel_and_wait, work)
    assert is_returned(client, topic)
