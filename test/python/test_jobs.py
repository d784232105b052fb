"""Named jobs, results and progress, in both clients."""

import asyncio
import inspect
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime, timedelta

import pytest

import logdrive
from logdrive import Enqueued, NewJob, _takes, aio
from logdrive._partitioning import partition_of_key
from logdrive._transport import Transport
from support.calls import create_topic, fails_with, first_job, jobs_in, values, working
from support.cluster import Cluster
from support.processes import DEADLINE, PROGRAMS, eventually, output_of, running, save_examples

HOUR = 3_600_000


class Awaiting:
    """Gives an asyncio client the interface of the synchronous one."""

    def __init__(self, client, loop):
        self._client, self._loop = client, loop

    def __getattr__(self, name):
        call = getattr(self._client, name)
        assert inspect.iscoroutinefunction(call)
        return lambda *args, **options: asyncio.run_coroutine_threadsafe(call(*args, **options), self._loop).result()

    def work(self, topic, queue, handler, **options):
        self.__getattr__("work")(topic, queue, lambda job: asyncio.to_thread(handler, job), **options)


@pytest.fixture(params=["sync", "asyncio"])
def either(request, proxy):
    """Each of the two clients, behind the proxy."""
    options = {"servers": proxy.address, "request_timeout_ms": DEADLINE * 1_000}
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


def create_queue(client, partitions=1, **settings):
    topic = create_topic(client, streams=True, partitions=partitions)
    client.ensure_queue(topic, "jobs", **{"history": True, "hold_ms": 600_000, **settings})
    return topic


def test_the_example_of_the_manual_prints_its_progress_and_result(node, tmp_path):
    save_examples(tmp_path)
    assert output_of(sys.executable, tmp_path / "export.py", env=node.env) == "0.5\n{'url': '/files/may.csv'}\n"


def test_a_name_gives_one_job_in_any_partition(either):
    topic = create_queue(either, partitions=3)
    names = ["a", "b", "c", "d", "a/b+c %2F&ü?"]
    ids = [either.enqueue(topic, name, name=name).id for name in names]
    assert [either.enqueue(topic, 0, name=name) for name in names] == [Enqueued(job, False) for job in ids]
    assert [either.get_job(topic, "jobs", name=name)["job"] for name in names] == ids
    with working(either, topic, lambda job: [job.id, job.name, job.value]):
        for job, name in zip(ids, names, strict=True):
            assert either.result(topic, "jobs", name=name) == either.result(topic, "jobs", job) == [job, name, name]
    assert either.get_job(topic, "jobs", ids[0])["outcome"] == "completed"


def plain_queue(client, partitions=1):
    topic = create_topic(client, partitions=partitions)
    client.ensure_queue(topic, "jobs", history=True, hold_ms=600_000)
    return topic


@pytest.mark.parametrize("key", ["ada", b"\xff"])
def test_all_options_combine_and_a_name_is_found_with_its_key(either, key):
    topic = plain_queue(either, partitions=3)
    at = datetime.now(UTC).replace(microsecond=0) + timedelta(days=400)
    options = {"name": "mail", "keep_name_ms": HOUR, "priority": 3, "max_deliveries": 2, "backoff_ms": [5_000]}
    job = either.enqueue(topic, 1, key=key, at=at, **options).id
    assert either.enqueue(topic, 2, key=key, name="mail") == Enqueued(job, False)
    assert either.enqueue(topic, 3, key="bob", name="mail", after_ms=-5).is_new
    found = either.get_job(topic, "jobs", name="mail", key=key)
    shown = [found[field] for field in ("job", "name", "priority", "maxDeliveries", "backoffMs", "dueMs")]
    assert shown == [job, "mail", 3, 2, [5_000], at.timestamp() * 1000]
    assert either.answer(topic, "jobs", name="mail", key=key, question="approval", value=1) is False
    assert either.drop_job(topic, "jobs", name="mail", key=key)
    with working(either, topic, lambda job: [job.name, job.key]):
        assert either.result(topic, "jobs", name="mail", key="bob") == ["mail", "bob"]


def test_a_list_gets_its_first_answers_after_a_lost_response(client, either, proxy):
    topic = plain_queue(client, partitions=3)
    taken = client.enqueue(topic, "taken", name="n2").id
    jobs = [*(NewJob(number, name=f"n{number}") for number in range(6)), "plain", NewJob("again", name="n0")]
    assert either.enqueue_batch(topic, []) == []
    proxy.responses_to_lose = 1
    results = either.enqueue_batch(topic, jobs)
    assert [one.is_new for one in results] == [True, True, False, True, True, True, True, False]
    assert (results[2].id, results[7].id) == (taken, results[0].id)
    assert either.enqueue_batch(topic, ["next"])[0].is_new
    assert len(jobs_in(client, topic, "waiting")) == 8


def test_an_invalid_job_refuses_its_list(client):
    topic = plain_queue(client, partitions=3)
    invalid = [{"priority": 32}, {"keep_name_ms": 1}, {"backoff_ms": []}, {"at": 5}, {"key": "\ud800"}]
    for options in invalid:
        with fails_with("INVALID") as raised:
            client.enqueue_batch(topic, [NewJob(0, key="a"), NewJob(1, **options)])
        assert raised.value.details["records"] == "1"
    with fails_with("TOO_LARGE"):
        client.enqueue_batch(topic, range(1_001))
    assert jobs_in(client, topic, "waiting") == []


def test_a_list_that_fails_in_one_partition_says_what_was_enqueued(client):
    topic = plain_queue(client, partitions=2)
    [first, second] = [next(key for key in "abcdef" if partition_of_key(key, 2) == at) for at in range(2)]
    with fails_with("TOO_LARGE", "unknown") as raised:
        client.enqueue_batch(topic, [NewJob(0, key=first), NewJob("x" * 1_100_000, key=second)])
    [stored] = jobs_in(client, topic, "waiting")
    assert raised.value.details["enqueued"] == [Enqueued(stored["job"], True), None]


def test_a_retry_sets_the_priority(client):
    topic = plain_queue(client)
    client.enqueue_batch(topic, [NewJob("demoted", priority=5), NewJob("a", priority=3), NewJob("b", priority=3)])
    ran = []

    def handler(job):
        ran.append(job.value)
        if len(ran) == 1:
            raise logdrive.Retry(after_ms=0, priority=1)

    with working(client, topic, handler, concurrency=1):
        eventually(lambda: len(ran) == 4)
    assert ran == ["demoted", "a", "b", "demoted"]


def test_a_held_job_names_its_blocker(either):
    topic = create_queue(either, paused=True)
    assert either.get_job(topic, "jobs", either.enqueue(topic, 1).id)["waitsFor"]["blockedBy"] == "paused"


def test_lost_responses_and_taken_names_neither_duplicate_nor_lose_a_job(client, either, proxy):
    topic = create_queue(client)
    calls = [{}, {"name": "a"}, {"name": "a"}, {"name": "a", "replace": True}, {"after_ms": HOUR}, {"key": "k"}]
    for number, options in enumerate(calls):
        proxy.responses_to_lose = 1
        assert either.enqueue(topic, number, **options).is_new == (number != 2)
        if number:
            assert not either.enqueue(topic, "taken", name="a").is_new
    assert values(client.read(topic)) == [0, 1, 3, 4, 5]


def test_a_repeated_answer_by_name_does_not_reach_a_replacement(client, monkeypatch):
    topic = create_queue(client)
    first = client.enqueue(topic, 1, name="refund")
    send = Transport.send

    async def send_answers_twice(transport, request):
        if request.path.endswith("/answers"):
            await send(transport, request)
            client.enqueue(topic, 2, name="refund", replace=True)
            eventually(lambda: client.get_job(topic, "jobs", first.id)["state"] == "dropped")
        return await send(transport, request)

    with monkeypatch.context() as patch, fails_with("NOT_FOUND"):
        patch.setattr(Transport, "send", send_answers_twice)
        client.answer(topic, "jobs", name="refund", question="approval", value=1)
    assert client.answer(topic, "jobs", name="refund", question="approval", value=2) is False


def test_a_delayed_job_is_replaced_answered_and_canceled_by_name(either):
    topic = create_queue(either)
    first = either.enqueue(topic, 1, name="reminder", after_ms=HOUR + 0.5)
    second = either.enqueue(topic, 2, name="reminder", after_ms=HOUR, replace=True)
    with working(either, topic, lambda _: None):
        with fails_with("JOB_FAILED"):
            either.result(topic, "jobs", first.id)
        eventually(lambda: either.get_job(topic, "jobs", name="reminder")["state"] == "postponed")
        assert either.answer(topic, "jobs", name="reminder", question="approval", value=None) is False
        with fails_with("VERSION_CONFLICT"):
            either.answer(topic, "jobs", second.id, question="approval", value=True)
        dropped = [either.drop_job(topic, "jobs", name=name) for name in ("reminder", "reminder", "unknown")]
        assert dropped == [True, False, False]
        with fails_with("JOB_FAILED") as raised:
            either.result(topic, "jobs", name="reminder")
    assert raised.value.details == {"job": second.id, "state": "dropped"}


def test_progress_arrives_long_before_the_next_renewal(either):
    topic = create_queue(either)
    job = either.enqueue(topic, [0, None, {"page": 2}])
    seen = []

    def handle(job):
        for count, value in enumerate(job.value, 1):
            job.progress(value)
            eventually(lambda count=count: len(seen) == count)
        job.progress("last")
        return False

    with working(either, topic, handle, concurrency=1):
        assert either.result(topic, "jobs", job.id, on_progress=seen.append) is False
    assert seen == [0, None, {"page": 2}, "last"]
    with pytest.raises(KeyError):
        either.result(topic, "jobs", job.id, on_progress={}.pop)


def test_the_worker_logs_once_why_results_are_omitted(either, caplog):
    topic = create_queue(either)
    with working(either, topic, lambda _: {"day": date(2026, 5, 1)}):
        for _ in range(2):
            with fails_with("RESULT_UNAVAILABLE"):
                either.result(topic, "jobs", either.enqueue(topic, 0).id)
    assert caplog.text.count("type date is not JSON") == 1


def test_a_result_that_cannot_be_stored_completes_its_job_and_says_so(either):
    topic = create_queue(either)
    results = {"too large": "x" * 2**22, "not JSON": b"", "nothing": None}
    for name in [*results, "rejected"]:
        either.enqueue(topic, 0, name=name)
    with working(either, topic, lambda job: results[job.name] if job.name in results else job.reject("no")):
        for name in ("too large", "not JSON"):
            with fails_with("RESULT_UNAVAILABLE") as raised:
                either.result(topic, "jobs", name=name)
            assert raised.value.message.endswith(f"{name}.")
        assert either.result(topic, "jobs", name="nothing") is None
        with fails_with("JOB_FAILED") as raised:
            either.result(topic, "jobs", name="rejected")
        assert raised.value.message.endswith(f"is dead: {raised.value.details['reason']}")


def test_a_queue_limits_its_running_jobs_and_has_no_results_without_history(either):
    topic = create_queue(either, concurrency=2, history=False)
    jobs = [either.enqueue(topic, number) for number in range(6)]
    counts = []
    with working(either, topic, lambda _: counts.append(len(jobs_in(either, topic, "running"))) or "ignored"):
        assert [either.result(topic, "jobs", job.id) for job in jobs] == [None] * 6
    assert max(counts) == 2


def test_a_job_keeps_its_result_if_history_is_enabled_while_it_runs(either):
    topic = create_queue(either, history=False)
    job, started, enabled = either.enqueue(topic, 0), threading.Event(), threading.Event()

    def handle(_):
        started.set()
        assert enabled.wait(DEADLINE)
        return "receipt"

    with working(either, topic, handle, concurrency=1):
        assert started.wait(DEADLINE)
        either.request("POST", f"/v1/topics/{topic}/queues/jobs/settings", {"history": True})
        enabled.set()
        assert either.result(topic, "jobs", job.id) == "receipt"


def test_a_wait_ends_at_its_timeout_or_stop_and_leaves_the_job(client):
    topic = create_queue(client)
    job, stop = client.enqueue(topic, 1), threading.Event()
    with fails_with("TIMEOUT"):
        client.result(topic, "jobs", job.id, timeout_ms=50)
    threading.Timer(0.05, stop.set).start()
    with fails_with("ABORTED"):
        client.result(topic, "jobs", job.id, stop=stop)
    assert client.drop_job(topic, "jobs", job.id)


def test_a_wait_outlasts_an_outage(node, client, relay, caplog):
    topic = create_queue(client)
    job = client.enqueue(topic, 1)
    relay.respond_with(502)
    with ThreadPoolExecutor(1) as thread, node.client(servers=relay.address, request_timeout_ms=200) as waiter:
        result = thread.submit(waiter.result, topic, "jobs", job.id)
        eventually(lambda: "Waiting for the cluster" in caplog.text)
        relay.respond_with(None)
        with working(client, topic, lambda _: "done"):
            assert result.result(DEADLINE) == "done"


def test_bad_arguments_are_refused(client):
    topic = create_queue(client)
    for name in ("", 7, "\ud800"):
        with fails_with("INVALID"):
            client.enqueue(topic, 1, name=name)
    for options in ({"replace": True}, {"after_ms": "1"}, {"name": "a", "key": ""}):
        with fails_with("INVALID"):
            client.enqueue(topic, 1, **options)
    for options in ({}, {"job": "1-0-0", "name": "a"}, {"name": "a", "on_progress": asyncio.sleep}):
        with fails_with("INVALID"):
            client.result(topic, "jobs", **options)
    with fails_with("NOT_FOUND"):
        client.result(topic, "jobs", name="a")
    for fields in ({"resultOmitted": "lost"}, {"result": 1}, {"how": "retry"}):
        settle = [{"partition": 0, "offset": 0, "grant": 1, "resultOmitted": "not JSON", **fields}]
        with fails_with("INVALID"):
            client.request("POST", f"/v1/topics/{topic}/queues/jobs/take", {"worker": "w", "settle": settle})


def test_names_and_keys_follow_a_recreated_topic(client):
    for partitions in (1, 4):
        create_topic(client, name="regrown", streams=True, partitions=partitions)
        assert all(client.enqueue("regrown", 1, name=name).is_new for name in "abcd")
        client.request("DELETE", "/v1/topics/regrown")
    for partitions in (1, 4):
        create_topic(client, name="regrown", streams=True, partitions=partitions)
        acks = client.append_batch("regrown", [logdrive.NewRecord(1, key) for key in "abcd"])
        assert sum(ack.count for ack in acks) == 4
        client.request("DELETE", "/v1/topics/regrown")


def test_all_results_and_progress_arrive_at_a_node_with_lowered_limits(tmp_path):
    limits = ["--limits-record-bytes-max", "65536", "--limits-batch-bytes-max", "65536"]
    result, progress, finish = "é" * 8_000, "x" * 1_000, threading.Event()

    def handle(job):
        job.progress(progress)
        finish.wait(DEADLINE)
        return result

    with Cluster(tmp_path, flags=limits) as cluster, cluster.client() as client:
        topic = create_queue(client)
        jobs = [client.enqueue(topic, number).id for number in range(220)]
        with working(client, topic, handle, concurrency=250):
            eventually(lambda: all(client.get_job(topic, "jobs", job).get("progress") for job in jobs[::20]))
            finish.set()
            assert {client.result(topic, "jobs", job) for job in jobs} == {result}


@pytest.mark.parametrize(("number", "most"), [(1e-6, 113), (1e20, 46), (1e21, 170)])
def test_progress_is_measured_as_the_node_writes_it(number, most):
    job = first_job()
    job.progress([number] * most)
    with fails_with("TOO_LARGE"):
        job.progress([number] * (most + 1))


def test_progress_resumes_once_a_proxy_accepts_it(client, proxy, proxied, monkeypatch):
    monkeypatch.setattr(_takes, "_LOWERED_TIME", 0.1)
    topic = create_queue(client)
    job_id = client.enqueue(topic, 1).id
    proxy.body_bytes_max = 800
    seen = threading.Event()

    def handle(job):
        job.progress("x" * 1_000)
        posts = len(proxy.posts)
        eventually(lambda: len(proxy.posts) > posts + 1)
        proxy.body_bytes_max = 10_000
        return seen.wait(DEADLINE)

    with working(proxied, topic, handle):
        assert client.result(topic, "jobs", job_id, on_progress=lambda _: seen.set()) is True


def test_a_result_that_a_proxy_refuses_costs_no_later_one_that_fits(client, proxy, proxied):
    topic = create_queue(client)
    large, small = (client.enqueue(topic, size).id for size in (12_000, 8_000))
    proxy.body_bytes_max = 10_000
    with working(proxied, topic, lambda job: "x" * job.value, concurrency=1):
        with fails_with("RESULT_UNAVAILABLE"):
            client.result(topic, "jobs", large)
        assert client.result(topic, "jobs", small) == "x" * 8_000


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_a_process_pool_reports_its_result_and_last_progress(node, client, method):
    topic = create_queue(client)
    job, seen = client.enqueue(topic, "echo"), []
    with running(sys.executable, PROGRAMS / "worker.py", topic, method, env=node.env):
        assert client.result(topic, "jobs", job.id, on_progress=seen.append, timeout_ms=DEADLINE * 1_000) == "echo"
    assert seen == [1]
