"""What the asyncio client adds to the shared protocol: its calls, cancellation, and handlers as tasks."""

import asyncio
import contextlib
import functools
import inspect
import resource
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import logdrive
from logdrive import _transport, aio
from logdrive._partitioning import partition_of_key
from support.calls import create_queue, create_topic, dead_reasons, fails_with, is_settled, values
from support.cluster import free_ports
from support.processes import DEADLINE, eventually
from test_waits import READS


def on_loop(test):
    @functools.wraps(test)
    def run(**fixtures):
        asyncio.run(asyncio.wait_for(test(**fixtures), 2 * DEADLINE))

    return run


def connect(servers, **options):
    return aio.Client(servers, **{"request_timeout_ms": DEADLINE * 1_000, **options})


async def until(condition):
    return await asyncio.to_thread(eventually, condition)


async def collect(records):
    return [record.value async for record in records]


async def cancel(task):
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


@pytest.fixture
def patient_handover(monkeypatch):
    monkeypatch.setattr(aio._handover, "HANDOVER_TIME", DEADLINE)


@pytest.mark.parametrize("name", aio.__all__)
def test_both_clients_have_the_same_calls_and_defaults(name):
    def calls(kind):
        return {
            call: [
                (p.name, p.kind, p.default) for p in inspect.signature(f).parameters.values() if p.name != "executor"
            ]
            for call, f in inspect.getmembers(kind, inspect.isfunction)
            if not call.startswith("_")
        }

    assert calls(getattr(aio, name)) == calls(getattr(logdrive, name))


@on_loop
async def test_records_streams_and_delayed_records_work(node):
    async with connect(node.servers) as client:
        topic = (await client.ensure_topic("aio", streams=True))["name"]
        assert (await client.ensure_queue(topic, "jobs", hold_ms=5_000))["holdMs"] == 5_000
        acks = await asyncio.gather(*[client.append(topic, number) for number in range(150)])
        await client.append_batch(topic, ["x" * 300_000])
        *stored, large = await collect(client.read(topic))
        assert ([stored[ack.offset] for ack in acks], len(large)) == (list(range(150)), 300_000)
        with fails_with("TOO_LARGE"):
            await client.append(topic, "x" * 2**21)
        assert await (await client.append_later(topic, 1, after_ms=3_600_000)).cancel()
        stream = client.stream(topic, "a/b%2F ü")
        ack = await stream.append(1, if_version="new")
        assert (ack.version, ack.etag) == (await stream.version(), await stream.etag())
        with fails_with("TIMEOUT"):
            await collect(stream.read(timeout_ms=50))
        folded = await stream.fold(lambda total, value: total + value, 0)
        assert (await stream.fold(lambda total, value: total + value, 0, from_=folded)).state == 1
        assert [record.value async for record in stream.read(last=1, follow=False)] == [1]
        with fails_with("VERSION_CONFLICT"):
            await client.append_batch(topic, [2], key=stream.name, if_versions={stream.name: "new"})
        await stream.close()
        assert [(record.key, record.value) async for record in stream.read()] == [(stream.name, 1)]
    with fails_with("CLOSED"):
        await client.append(topic, 1)


@on_loop
async def test_the_outcome_says_whether_a_request_was_sent(client, proxy, monkeypatch):
    # This pause rules out retries. With a short time limit instead, a stall could make the outcome unknown.
    monkeypatch.setattr(_transport, "_FIRST_PAUSE", 4 * DEADLINE)
    async with connect(f"127.0.0.1:{free_ports(1)[0]}") as unreachable:
        with pytest.raises(logdrive.LogError) as raised:
            await unreachable.append("orders", 1, partition=0)
        assert raised.value.outcome == "none"
    async with connect(proxy.address) as proxied:
        later = await proxied.append_later(create_topic(client), 1, after_ms=3_600_000)
        proxy.responses_to_lose = 1
        with fails_with("CONNECTION", "unknown"):
            await later.cancel()


@on_loop
async def test_a_canceled_append_neither_duplicates_nor_loses_a_later_one(client, proxy):
    topic = create_topic(client)
    async with connect(proxy.address) as proxied:
        await proxied.append(topic, "first")
        proxy.responses_to_lose = 1_000
        append = asyncio.create_task(proxied.append(topic, "canceled"))
        await until(lambda: proxy.responses_to_lose < 1_000)
        await cancel(append)
        proxy.responses_to_lose = 0
        await proxied.append(topic, "next")
    assert values(client.read(topic)) == ["first", "canceled", "next"]


@on_loop
async def test_canceled_calls_end_without_a_response_and_free_their_connections(relay):
    relay.cut()
    async with connect(relay.address, request_timeout_ms=3_600_000) as client:
        reads = [client.read("t"), client.stream("t", "s").read(), client.subscribe("t", group="g")]
        calls = [*map(collect, reads), client.append("t", 1), client.work("t", "q", asyncio.sleep)]
        calls += [client.enqueue("t", 1), client.result("t", "q", name="n")]
        tasks = [asyncio.create_task(call) for call in calls]
        await until(lambda: len(relay.links) == len(tasks))
        await asyncio.gather(*map(cancel, tasks))
        await until(lambda: not relay.links)


@on_loop
async def test_appends_that_hang_block_no_other_topic(relay):
    relay.cut()
    async with connect(relay.address, request_timeout_ms=3_600_000) as client:
        tasks = [asyncio.create_task(client.append(topic, 1)) for topic in ["stuck"] * 110 + ["other"]]
        await until(lambda: len(relay.links) == 101)
        await asyncio.gather(*map(cancel, tasks))


@on_loop
async def test_appends_that_hang_block_no_other_partition(node, client, monkeypatch):
    topic = create_topic(client, partitions=2, streams=True)
    keys = {partition_of_key(key, 2): key for key in "abcdefgh"}
    exchange, hanging = aio._connections.SessionPool.exchange, []

    async def hang_in_first_partition(pool, attempt):
        if "partition=0" in attempt.path:
            hanging.append(attempt)
            await asyncio.Event().wait()
        return await exchange(pool, attempt)

    monkeypatch.setattr(aio._connections.SessionPool, "exchange", hang_in_first_partition)
    async with connect(node.servers) as own:
        tasks = [asyncio.create_task(own.append(topic, 0, key=keys[0])) for _ in range(110)]
        await until(lambda: len(hanging) >= 50)
        await own.enqueue(topic, 1, name=keys[1])
        await own.append(topic, 2, key=keys[1])
        await own.append_batch(topic, iter([logdrive.NewRecord(3, keys[1])]), key=keys[0])
        await own.stream(topic, keys[1]).append(4)
        assert len(hanging) == 50
        await asyncio.gather(*map(cancel, tasks))
    assert values(client.read(topic, 1)) == [1, 2, 3, 4]


@on_loop
async def test_the_session_limits_how_long_a_consumer_waits_on_a_dead_connection(client, relay):
    topic = create_topic(client)
    client.append(topic, 1)
    relay.cut()
    async with connect(relay.address, request_timeout_ms=3_600_000) as own:
        first = asyncio.ensure_future(anext(aiter(own.subscribe(topic, group=topic, session_ms=4_000))))
        await until(lambda: relay.links)
        relay.forget()
        relay.is_cut = False
        assert (await first).value == 1


@on_loop
async def test_a_thousand_idle_readers_need_no_threads_and_block_no_append(node, client):
    files, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(files, 2_048), files_max))
    topic = create_topic(client, streams=True)
    threads = set(threading.enumerate())
    received = asyncio.Queue()

    async def follow():
        async for record in stream.read():
            received.put_nowait(record.value)

    async with connect(node.servers) as own:
        stream = own.stream(topic, "chat")
        readers = asyncio.gather(*[follow() for _ in range(1_000)])
        for value in ("first", "last"):
            await stream.append(value, close=value == "last")
            assert [await received.get() for _ in range(1_000)] == [value] * 1_000
            assert set(threading.enumerate()) <= threads
        await readers


@on_loop
async def test_a_progress_callback_is_awaited_and_a_result_that_awaits_to_itself_ends_its_job(node, client):
    topic = create_queue(client, history=True, holdMs=600_000, maxDeliveries=1)
    updates, stop = asyncio.Queue(), asyncio.Event()

    class Model(dict):
        def __await__(self):
            return asyncio.sleep(0, self).__await__()

    async def handle(job):
        job.progress(0.5)
        return Model(seen=await updates.get())

    async with connect(node.servers) as own:
        worker = asyncio.create_task(own.work(topic, "jobs", handle, stop=stop))
        job = await own.enqueue(topic, 1)
        assert await own.result(topic, "jobs", job.id, on_progress=updates.put) == {"seen": 0.5}
        stop.set()
        await worker


@on_loop
async def test_one_dead_connection_retires_the_idle_ones(client, relay):
    async with connect(relay.address) as own:
        await asyncio.gather(*[own.request("GET", "/v1/topics") for _ in range(20)])
        relay.forget()
        with fails_with("TIMEOUT"):
            await collect(own.read("any", timeout_ms=1))
        await until(lambda: not any(link.is_forgotten for link in list(relay.links)))
        assert (await own.append(create_topic(client), 1)).offset == 0


@on_loop
async def test_the_lease_limits_how_long_a_worker_waits_on_a_dead_connection(client, relay):
    topic = create_queue(client, holdMs=6_000, maxDeliveries=100)
    client.append(topic, 1)

    async def handle(_job):
        relay.forget()

    async with connect(relay.address, request_timeout_ms=3_600_000) as own:
        worker = asyncio.create_task(own.work(topic, "jobs", handle))
        await until(lambda: is_settled(client, topic))
        await cancel(worker)


@on_loop
async def test_a_canceled_consumer_saves_what_it_handled_and_leaves(node, client, patient_handover):
    topic = create_topic(client, partitions=6)
    for partition in range(6):
        client.append_batch(topic, range(10 * partition, 10 * partition + 10), partition=partition)
    seen = []

    async def consume():
        async with own.subscribe(topic, group=topic, session_ms=600_000) as records:
            async for record in records:
                seen.append(record.value)
                if len(seen) == 25:
                    await asyncio.Event().wait()
                if len(set(seen)) == 60:
                    records.drain()

    async with connect(node.servers) as own:
        consumer = asyncio.create_task(consume())
        await until(lambda: len(seen) == 25)
        await cancel(consumer)
        await consume()
    assert sorted(seen) == sorted([*range(60), seen[24]])


@on_loop
async def test_handlers_run_on_the_callers_loop_and_their_failures_count(node, client):
    topic = create_queue(client, maxDeliveries=1, holdMs=600_000)
    client.append_batch(topic, ["fine", "task", "canceled", "exit"])
    loops, stop = set(), asyncio.Event()

    async def fail():
        raise KeyError("in a task")

    async def handle(job):
        loops.add(asyncio.get_running_loop())
        if job.value in ("canceled", "exit"):
            raise asyncio.CancelledError if job.value == "canceled" else SystemExit
        return asyncio.create_task(fail()) if job.value == "task" else None

    async with connect(node.servers) as own:
        worker = asyncio.create_task(own.work(topic, "jobs", handle, stop=stop))
        await until(lambda: is_settled(client, topic))
        stop.set()
        await worker
        with fails_with("QUEUE_NOT_FOUND"):
            await own.work(topic, "missing", handle)
    assert loops == {asyncio.get_running_loop()}
    names = sorted(reason.split()[0] for reason in dead_reasons(client, topic))
    assert names == ["KeyError:", "SystemExit", "asyncio.exceptions.CancelledError"]


@pytest.mark.parametrize("cause", ["timeout", "drop", "outage", "shutdown"])
@on_loop
async def test_a_handler_is_canceled_when_its_job_is_lost(client, relay, patient_handover, cause):
    topic = create_queue(client, holdMs=1_000 if cause == "outage" else 600_000, maxDeliveries=100)
    client.append(topic, 1)
    began, ended = asyncio.Queue(), asyncio.Event()

    async def handle(job):
        began.put_nowait(job)
        try:
            await asyncio.Event().wait()
        finally:
            ended.set()

    async with connect(relay.address, request_timeout_ms=3_600_000) as own:
        worker = asyncio.create_task(own.work(topic, "jobs", handle, timeout_ms=50 if cause == "timeout" else 600_000))
        job = await began.get()
        if cause == "drop":
            await own.request("POST", f"/v1/topics/{topic}/queues/jobs/drop", {"job": job.id})
        elif cause == "outage":
            relay.cut()
        elif cause == "shutdown":
            await cancel(worker)
        await ended.wait()
        assert job.lost.is_set()
        relay.respond_with(None)
        await cancel(worker)
    if cause == "shutdown":
        take = ("POST", f"/v1/topics/{topic}/queues/jobs/take", {"worker": "other"})
        assert [each["id"] for each in eventually(lambda: client.request(*take)["jobs"])] == [job.id]


@pytest.mark.parametrize("kind", READS)
@on_loop
async def test_an_iterator_continues_after_waits_that_are_shorter_than_a_request(node, client, kind):
    topic = create_topic(client, streams=True)
    seen = []
    async with connect(node.servers) as own, contextlib.aclosing(aiter(READS[kind](own, topic))) as records:
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(anext(records), 0.05)
        for end in (10, 20):
            await own.stream(topic, "chat").append_batch(range(end - 10, end))
            turns = 0
            while len(seen) < end:
                wait, turns = asyncio.ensure_future(anext(records)), (turns + 1) % 4
                for _ in range(turns):
                    await asyncio.sleep(0)
                wait.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    seen.append((await wait).value)
    assert seen == list(range(20))
    assert await collect(records) == []


@pytest.mark.parametrize("kind", READS)
@on_loop
async def test_an_exception_does_not_look_like_the_end_afterward(node, client, kind):
    async with connect(node.servers) as own:
        records = aiter(READS[kind](own, create_topic(client, streams=True), timeout_ms=50))
        for code in ("TIMEOUT", "CLOSED" if kind == "group" else "TIMEOUT"):
            with fails_with(code):
                await anext(records)


@on_loop
async def test_a_second_loop_continues_a_subscription_whose_wait_timed_out(node, client):
    topic = create_topic(client)
    async with connect(node.servers) as own, own.subscribe(topic, group=topic) as records:
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(collect(records), 0.05)
        await own.append(topic, 1)
        assert [records.drain() or record.value async for record in records] == [1]


@on_loop
async def test_collecting_an_earlier_iterator_does_not_end_the_second_loop(node, client):
    topic = create_topic(client)
    async with connect(node.servers) as own, own.subscribe(topic, group=topic) as records:
        earlier = [aiter(records)]
        waiting = asyncio.ensure_future(anext(earlier[0]))
        await asyncio.sleep(0)
        await cancel(waiting)
        await own.append_batch(topic, range(5))
        second = aiter(records)
        for value in range(5):
            assert (await anext(second)).value == value
            earlier.clear()


@pytest.mark.parametrize("end", ["break", "cancel"])
@on_loop
async def test_a_loop_without_async_with_leaves_its_group(node, client, patient_handover, end):
    topic = create_topic(client)
    client.append_batch(topic, [0, 1])
    at_last = asyncio.Event()

    async def consume():
        records = aiter(own.subscribe(topic, group=topic, session_ms=600_000))
        async for record in records:
            if record.value:
                at_last.set()
                if end == "break":
                    break

    def positions():
        return [(row["next"], row["owner"]) for row in client.request("GET", f"/v1/groups/{topic}")["partitions"]]

    async with connect(node.servers) as own:
        consumer = asyncio.create_task(consume())
        await at_last.wait()
        consumer.cancel()
        await until(lambda: positions() == [(1 if end == "break" else 2, None)])


@on_loop
async def test_requests_do_not_wait_for_the_threads_of_the_application(node, client):
    loop, release = asyncio.get_running_loop(), threading.Event()
    loop.set_default_executor(ThreadPoolExecutor(1))
    loop.run_in_executor(None, release.wait)
    try:
        async with connect(f"localhost:{node.ports['n1']}") as own:
            assert (await own.append(create_topic(client), "x" * 300_000)).offset == 0
    finally:
        release.set()


@on_loop
async def test_many_waits_for_results_start_in_turn_poll_rarely_and_stop_without_a_response(node, monkeypatch):
    waits_ms, stop = [], asyncio.Event()

    async def hang(_pool, attempt):
        waits_ms.append(int(attempt.path.split("waitMs=")[1]))
        await asyncio.Event().wait()

    monkeypatch.setattr(aio._connections.SessionPool, "exchange", hang)
    monkeypatch.setattr(resource, "getrlimit", lambda _: (4_096, 4_096))
    async with connect(node.servers) as own:
        calls = [own.result("t", "q", name="n", stop=stop) for _ in range(2_000)]
        results = asyncio.gather(*calls, return_exceptions=True)
        while (started := len(waits_ms)) < len(calls):
            await asyncio.sleep(0)
            assert len(waits_ms) <= started + 10
        assert 19_000 < min(waits_ms) < max(waits_ms) < 30_000
        stop.set()
        assert {error.code for error in await results} == {"ABORTED"}


@on_loop
async def test_waits_for_results_take_turns_within_the_file_limit_and_on_their_own_connections(
    node, client, monkeypatch
):
    topic = create_queue(client, history=True)
    job = client.enqueue(topic, 1).id
    exchange, stop = aio._connections.SessionPool.exchange, asyncio.Event()
    polls, pools = [0], {True: set(), False: set()}

    async def count(pool, attempt):
        is_poll = "/result?" in attempt.path
        pools[is_poll].add(pool)
        polls.append(polls[-1] + is_poll)
        try:
            return await exchange(pool, attempt)
        finally:
            polls.append(polls[-1] - is_poll)

    monkeypatch.setattr(aio._connections.SessionPool, "exchange", count)
    monkeypatch.setattr(resource, "getrlimit", lambda _: (8, 8))
    async with connect(node.servers) as own:
        results = asyncio.gather(*[own.result(topic, "jobs", job) for _ in range(30)])
        await until(lambda: polls[-1] == 6)
        with fails_with("TIMEOUT"):
            await own.result(topic, "jobs", job, timeout_ms=50)
        worker = asyncio.create_task(own.work(topic, "jobs", lambda _: asyncio.sleep(0, "done"), stop=stop))
        assert await results == ["done"] * 30
        stop.set()
        await worker
    assert max(polls) == 6
    assert pools[True].isdisjoint(pools[False])
