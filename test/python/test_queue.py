"""`Client.queue`, long jobs, and the control and reports of workers, in both clients."""

import asyncio
import contextlib
import inspect
import threading
import time
import uuid
from annotationlib import Format
from concurrent.futures import ThreadPoolExecutor

import pytest

import logdrive
from logdrive import Enqueued, NewJob, _worker, aio
from support.calls import fails_with
from support.processes import DEADLINE, eventually

DAY = 86_400_000


class Awaiting:
    """Gives an asyncio client or queue the interface of the synchronous one."""

    def __init__(self, target, loop):
        self._target, self._loop = target, loop

    def __getattr__(self, name):
        call = getattr(self._target, name)
        return lambda *args, **options: asyncio.run_coroutine_threadsafe(call(*args, **options), self._loop).result()

    def queue(self, name, **options):
        return Awaiting(self.__getattr__("queue")(name, **options), self._loop)

    def work(self, handler, **options):
        async def ignoring_cancellation(job):
            thread = asyncio.ensure_future(asyncio.to_thread(handler, job))
            while not thread.done():
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.wait([thread])
            return thread.result()

        self.__getattr__("work")(ignoring_cancellation, **options)


@pytest.fixture(params=["sync", "asyncio"])
def either(request, node):
    options = {"servers": f"127.0.0.1:{node.ports['n1']}", "request_timeout_ms": DEADLINE * 1_000}
    if request.param == "sync":
        with logdrive.Client(**options) as client:
            yield client
        return
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    client = Awaiting(aio.Client(**options), loop)
    yield client
    client.close()
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


@pytest.fixture
def name():
    return f"queue-{uuid.uuid4().hex[:8]}"


class Gate:
    """A handler that runs until the test lets its job pass."""

    def __init__(self):
        self.jobs = []
        self.passes = threading.Semaphore(0)

    def __call__(self, job):
        self.jobs.append(job)
        assert self.passes.acquire(timeout=DEADLINE)
        return job.value


@contextlib.contextmanager
def working(queue, handler, **options):
    stop = threading.Event()
    with ThreadPoolExecutor(1) as thread:
        worker = thread.submit(queue.work, handler, stop=stop, **options)
        try:
            yield
        finally:
            stop.set()
            if isinstance(handler, Gate):
                handler.passes.release(100)
            worker.result(DEADLINE)


def retention_of(client, name):
    topics = [client.request("GET", f"/v1/topics/{name}{suffix}") for suffix in ("", ".steps", ".dead")]
    return [{limit: value for limit, value in topic["retention"].items() if value} for topic in topics]


def settings_of(client, name):
    return client.request("GET", f"/v1/topics/{name}/queues/{name}")


def test_both_queues_have_the_same_calls():
    def calls_of(queue):
        calls = inspect.getmembers(queue, inspect.isfunction)
        return {
            name: set(inspect.signature(call, annotation_format=Format.STRING).parameters) - {"executor"}
            for name, call in calls
        }

    assert calls_of(logdrive.Queue) == calls_of(aio.Queue)


def test_a_new_queue_has_safe_defaults_also_after_an_interrupted_call(client, either, name):
    client.ensure_topic(name, partitions=2, retention={"max_age_ms": 7 * DAY})
    either.queue(name, per_key=2)
    assert retention_of(client, name) == [{"maxAgeMs": 7 * DAY}, {"streamIdleMs": 7 * DAY}, {"maxAgeMs": 30 * DAY}]
    assert len(client.request("GET", f"/v1/topics/{name}.steps")["partitions"]) == 2
    assert settings_of(client, name).items() >= {"history": True, "retries": "step", "maxCrashes": 5}.items()


def test_calls_at_once_create_one_queue(node, name):
    with node.client() as client, ThreadPoolExecutor(4) as threads:
        assert [queue.name for queue in threads.map(client.queue, [name] * 4)] == [name] * 4
        assert retention_of(client, name)[2] == {"maxAgeMs": 30 * DAY}


def test_other_settings_are_refused_without_update(client, either, name):
    either.queue(name, per_key=2, max_crashes=None, backoff_ms=(5,), keep_dead_ms=DAY)
    either.queue(name, max_crashes=None, backoff_ms=(5,), order="none")
    with fails_with("INVALID"):
        either.queue(name, perkey=2)
    with fails_with("QUEUE_EXISTS"):
        either.queue(name, per_key=None)
    with fails_with("TOPIC_EXISTS"):
        either.queue(name, keep_finished_ms=DAY, update=True)
    either.queue(name, per_key=None, keep_finished_ms=DAY, update=True, lower_retention=True)
    assert retention_of(client, name) == [{"maxAgeMs": DAY}, {"streamIdleMs": DAY}, {"maxAgeMs": DAY}]
    assert not any(map(settings_of(client, name).get, ["perKey", "maxCrashes"]))


@pytest.mark.parametrize(
    ("stored", "given", "is_kept"),
    [
        ({"rate_per_second": 5}, {"rate_per_second": 50}, True),
        ({"rate_per_key": 5}, {"rate_per_key": None}, True),
        ({"concurrency": 2}, {"concurrency": 3}, True),
        ({}, {"rate_per_second": 50}, False),
        ({"rate_per_second": 5}, {"rate_per_second": 50, "max_deliveries": 2}, False),
    ],
)
def test_a_lower_stored_limit_stays_with_one_warning(client, name, caplog, stored, given, is_kept):
    client.queue(name, **stored)
    before = settings_of(client, name)
    for _ in range(2):
        with contextlib.nullcontext() if is_kept else fails_with("QUEUE_EXISTS"):
            client.queue(name, **given)
    assert settings_of(client, name) == before
    assert ["keeps its stored limits" in message for message in caplog.messages] == [True] * is_kept
    client.queue(name, **given, update=True)
    assert settings_of(client, name) != before


def test_the_stricter_limit_applies(client, either, name):
    client.queue(name, rate_per_second=100, rate_per_key=1, concurrency=3)
    either.queue(name, rate_per_second=2, rate_per_key=5, concurrency=2)
    assert [*map(settings_of(client, name).get, ["ratePerSecond", "ratePerKey", "concurrency"])] == [2, 1, 2]


def test_one_delivery_allows_no_crash_unless_that_is_given(client, either, name):
    either.queue(name, max_deliveries=1)
    assert settings_of(client, name).get("maxCrashes") is None
    either.queue(name, max_deliveries=2, max_crashes=3, update=True)
    either.queue(name, max_deliveries=1, max_crashes=3, update=True)
    assert settings_of(client, name)["maxCrashes"] == 3
    either.queue(name, max_deliveries=1)
    assert settings_of(client, name).get("maxCrashes") is None


def test_redrive_refuses_none_as_its_job(either, name):
    with fails_with("INVALID"):
        either.queue(name).redrive(None)


@pytest.mark.parametrize("update", [{}, {"update": True, "add_partitions": True}])
def test_more_partitions_stay_without_a_warning(client, either, name, caplog, update):
    client.queue(name, partitions=2)
    either.queue(name, partitions=1, **update)
    assert caplog.messages == []
    for other in ({"partitions": 3}, {"partitions": 0}, {"partitions": 1, "keep_finished_ms": 1_000}):
        with fails_with("TOPIC_EXISTS"):
            either.queue(name, **other)


def test_a_queue_without_history_or_retention_causes_one_warning_for_each(client, either, name, caplog):
    client.ensure_topic(name, retention={"settled": True})
    client.ensure_queue(name, name)
    either.queue(name, history=False)
    for _ in range(2):
        either.queue(name)
    retention, history = caplog.messages
    assert f"no retention on {name}.dead." in retention
    assert "keeps no results" in history


def test_a_dead_letter_topic_that_an_update_adds_has_bounded_retention(client, either, name):
    either.queue(name, dead_letters=False)
    for _ in range(2):
        either.queue(name, dead_letters=f"{name}.dead", keep_dead_ms=DAY, update=True)
        assert retention_of(client, name)[2] == {"maxAgeMs": DAY}


def test_a_dead_letter_topic_that_set_adds_has_bounded_retention(client, either, name):
    either.queue(name, dead_letters=False).set(dead_letters=f"{name}.dead")
    assert retention_of(client, name)[2] == {"maxAgeMs": 30 * DAY}


@pytest.mark.parametrize("retries", ["job", "step"])
def test_a_handler_can_tell_its_last_attempt(either, name, retries):
    queue = either.queue(name, max_deliveries=2, backoff_ms=[1], hold_ms=600_000, retries=retries)
    queue.enqueue_batch([NewJob("queue's limit"), NewJob("own limit", max_deliveries=3)])
    seen = {"queue's limit": [], "own limit": []}

    def fail(job):
        seen[job.value].append(job.is_last_attempt)
        raise logdrive.Retry

    with working(queue, fail):
        eventually(lambda: queue.counts()["dead"] == 2)
    assert seen == {"queue's limit": [False, True], "own limit": [False, False, True]}


def test_a_name_is_free_after_its_job_also_with_streams(client, either, name):
    client.ensure_topic(name, streams=True)
    queue = either.queue(name)
    first = queue.enqueue(1, name="sync")
    assert queue.enqueue_batch([NewJob(2, name="sync")]) == [Enqueued(first.id, False)]
    with working(queue, lambda job: [job.key, job.value]):
        assert queue.result(name="sync") == [None, 1]
        assert queue.enqueue(3, name="sync", after_ms=DAY).is_new
        assert queue.get_job(name="sync")["value"] == 3
        assert queue.run_job(name="sync")
        assert queue.result(name="sync") == [None, 3]


def test_a_queue_counts_lists_and_changes_its_jobs(either, name):
    queue = either.queue(name, partitions=2)
    jobs = [queue.enqueue(value, partition=0).id for value in (1, 2, 3, b"\xff")]
    with working(queue, lambda job: job.value, concurrency=1):
        eventually(lambda: queue.counts() == {"waiting": 0, "running": 0, "postponed": 0, "dead": 1, "completed": 3})
    assert sorted(job["value"] for job in queue.list_jobs("completed", values=True)) == [1, 2, 3]
    assert len(queue.list_jobs("completed", skip=1, count=1)) == 1
    eventually(lambda: sum(queue.throughput()["dead"]) == 1)
    days = queue.throughput(intervals=2, interval_ms=86_400_000)
    assert (len(days["completed"]), sum(days["completed"]), days["intervalMs"]) == (2, 3, 86_400_000)
    assert "value" not in queue.get_job(jobs[3])
    queue.set(paused=True)
    assert (queue.remove_completed_jobs(jobs[0]), queue.remove_completed_jobs(all=True)) == (1, 2)
    assert (queue.redrive(), queue.drop_jobs("waiting")) == (1, 1)
    assert not any(queue.counts().values())


def test_a_job_that_times_out_keeps_its_lease_and_is_reported_until_it_ends(client, either, name, monkeypatch):
    monkeypatch.setattr(_worker, "_STUCK_TIME", 0.1)
    queue, gate = either.queue(name, hold_ms=600_000, max_deliveries=1), Gate()
    job = queue.enqueue(1).id
    with working(queue, gate, timeout_ms=50):
        assert job in eventually(lambda: settings_of(client, name)["partitions"][0].get("stuck"))
        assert gate.jobs[0].lost.is_set()
        assert queue.get_job(job)["state"] == "running"
        gate.passes.release()
        eventually(lambda: queue.get_job(job)["state"] == "dead")
        assert "TimeoutError" in queue.get_job(job)["error"]
        eventually(lambda: not settings_of(client, name)["partitions"][0].get("stuck"))


def test_a_worker_pauses_resumes_and_resizes(either, name):
    queue, gate, control = either.queue(name, hold_ms=600_000), Gate(), logdrive.WorkerControl()
    queue.enqueue_batch(range(6))
    with working(queue, gate, concurrency=1, control=control):
        eventually(lambda: len(gate.jobs) == 1)
        control.set_concurrency(3)
        eventually(lambda: len(gate.jobs) == 3)
        control.pause()
        gate.passes.release(3)
        eventually(lambda: queue.counts()["completed"] == 3)
        control.set_concurrency(2)
        time.sleep(0.5)
        assert len(gate.jobs) == 3
        control.resume()
        eventually(lambda: len(gate.jobs) == 5)
        assert queue.counts()["waiting"] == 1


@pytest.mark.parametrize("failure", [RuntimeError, asyncio.CancelledError])
def test_a_worker_reports_completed_and_lost_jobs_although_a_listener_fails(either, name, failure):
    queue, gate, reports = either.queue(name, hold_ms=600_000), Gate(), []
    lost, *_ = queue.enqueue_batch(["canceled", "first", "second"])

    def on_completed(job, result):
        reports.append(result)
        raise failure("no metrics")

    with working(queue, gate, on_completed=on_completed, on_lost=lambda job: reports.append(job.id)):
        eventually(lambda: len(gate.jobs) == 3)
        queue.drop_job(lost.id)
        assert not reports
        gate.passes.release(3)
        eventually(lambda: len(reports) == 3)
    assert sorted(reports) == [lost.id, "first", "second"]


@pytest.mark.parametrize("failure", [SystemExit, BaseException, asyncio.CancelledError])
def test_an_async_listener_that_fails_ends_neither_the_reports_nor_the_event_loop(node, name, failure):
    results = []

    async def on_completed(job, result):
        results.append(result)
        raise failure("no metrics")

    async def main():
        stop = asyncio.Event()

        async def handle(job):
            if job.value == 2:
                stop.set()
            return job.value

        async with aio.Client(f"127.0.0.1:{node.ports['n1']}", request_timeout_ms=DEADLINE * 1_000) as client:
            queue = await client.queue(name, hold_ms=600_000)
            await queue.enqueue_batch([1, 2])
            await queue.work(handle, concurrency=1, stop=stop, on_completed=on_completed)

    asyncio.run(main())
    assert results == [1, 2]


def test_a_worker_reports_a_job_that_is_back_after_a_lost_lease(client, either, name):
    queue, stalled = either.queue(name, hold_ms=1_000, max_crashes=100), []
    job = queue.enqueue(1).id
    assert client.request("POST", f"/v1/topics/{name}/queues/{name}/take", {"worker": "dying"})["jobs"]
    with working(queue, lambda job: None, on_stalled=lambda job: stalled.append(job.id)):
        queue.result(job)
    assert set(stalled) == {job}
