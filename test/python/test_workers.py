"""Workers of a queue."""

import contextlib
import json
import re
import signal
import subprocess
import sys
import threading

import pytest

import logdrive
from support.calls import create_queue, create_topic, dead_reasons, fails_with, is_settled, jobs_in, working
from support.processes import DEADLINE, PROGRAMS, eventually, running


def work_off(client, topic, handler, **options):
    with working(client, topic, handler, **options) as worker:
        eventually(lambda: worker.done() or is_settled(client, topic))


@contextlib.contextmanager
def worker_process(node, topic, mode="threads"):
    command = [sys.executable, PROGRAMS / "worker.py", topic, mode]
    with running(*command, env=node.env, stdout=subprocess.PIPE) as process:
        yield process


def rest_of_output(process):
    """Stop a worker gracefully, and return the lines that were not read yet."""
    process.terminate()
    assert process.wait(DEADLINE) == 0
    return process.stdout.read().splitlines()


def test_each_job_runs_once_and_only_one_that_raises_runs_again(client):
    topic = create_queue(client, partitions=3)
    client.append_batch(topic, [logdrive.NewRecord(number, key=str(number)) for number in range(300)])
    runs = []

    def handle(job):
        runs.append((job.value, job.deliveries))
        if job.value == 7 and job.deliveries == 1:
            sys.exit("even SystemExit only fails the job")

    work_off(client, topic, handle)
    assert sorted(runs) == sorted([(number, 1) for number in range(300)] + [(7, 2)])


def test_a_worker_takes_as_many_jobs_as_it_can_run_also_while_one_is_running(client):
    topic = create_queue(client)
    started, finish = [], threading.Event()
    with working(client, topic, lambda job: (started.append(job.value), finish.wait(DEADLINE)), concurrency=3):
        client.append(topic, 0)
        eventually(lambda: started)
        client.append_batch(topic, range(1, 6))
        eventually(lambda: len(started) == 3)
        assert len(jobs_in(client, topic, "running")) == 3
        finish.set()
        eventually(lambda: is_settled(client, topic))


def test_a_failure_is_reported_with_its_traceback_and_cause(client, caplog):
    topic = create_queue(client, maxDeliveries=1)
    client.append(topic, {})

    def embed(job):
        try:
            return job.value["url"]
        except KeyError as error:
            raise ValueError("no image") from error

    work_off(client, topic, embed)
    [reason] = dead_reasons(client, topic)
    assert reason.startswith("ValueError: no image (at test_workers.py:")
    assert "[…]" not in reason
    assert "call_handler" not in reason
    assert "in embed" in reason
    assert "KeyError: 'url'" in reason
    assert [str(record.exc_info[1]) for record in caplog.records] == ["no image"]


@pytest.mark.parametrize("deliveries", [1, 2])
def test_a_long_traceback_keeps_what_matters_and_marks_its_cuts(client, deliveries):
    topic = create_queue(client, maxDeliveries=deliveries, backoffMs=[3_600_000])
    client.append(topic, 1)

    def embed(job):
        def fail():
            raise ValueError("a line\n" * 500)

        def descend(depth):
            return descend(depth - 1) if depth % 2 else (lambda: descend(depth - 1) if depth else fail())()

        descend(20)

    with working(client, topic, embed):
        [job] = eventually(lambda: jobs_in(client, topic, "dead" if deliveries == 1 else "postponed"))
    if deliveries == 1:
        # A job counts as dead before its dead letter is written.
        eventually(lambda: is_settled(client, topic))
    headline = (dead_reasons(client, topic)[0] if deliveries == 1 else job["error"]).splitlines()[0]
    assert re.fullmatch(
        r"ValueError: a line .*\[…\] \(at test_workers.py:\d+ in fail; full traceback .* log\)", headline
    )
    if deliveries == 1:
        _, cut, *frames = dead_reasons(client, topic)[0].splitlines()
        assert cut == "[…]"
        assert frames[-3].endswith("in fail")


def test_the_headline_names_the_application_and_not_a_library(client):
    topic = create_queue(client, maxDeliveries=1)
    client.append(topic, "{")

    def parse(job):
        json.loads(job.value)

    work_off(client, topic, parse)
    assert " in parse; " in dead_reasons(client, topic)[0].splitlines()[0]


@pytest.mark.parametrize("message", ["", "😀" * 3_000, "\udcff"], ids=["empty", "long", "surrogate"])
def test_any_message_fits_into_a_reason(client, message):
    topic = create_queue(client, maxDeliveries=1)
    client.append_batch(topic, ["raise", "reject"])

    def innermost():
        raise RuntimeError(message)

    work_off(client, topic, lambda job: innermost() if job.value == "raise" else job.reject(message), concurrency=1)
    raised, rejected = dead_reasons(client, topic)
    assert raised.startswith("RuntimeError")
    assert "in innermost" in raised
    assert rejected


def test_a_value_that_is_not_json_fails_its_job_and_not_the_worker(client):
    topic = create_queue(client)
    client.append_batch(topic, [b"{broken", b"\xff", "fine"])
    seen = []
    work_off(client, topic, lambda job: seen.append(job.value))
    assert seen == ["fine"]
    assert [reason.splitlines()[0] for reason in dead_reasons(client, topic)] == ["The value is not JSON."] * 2


def test_a_handler_chooses_between_a_dead_letter_and_a_delay(client):
    topic = create_queue(client, backoffMs=[3_600_000])
    client.append_batch(topic, ["reject", "retry"])
    runs = []

    def handle(job):
        runs.append(job.value)
        if job.value == "reject":
            job.reject("no address")
        if job.deliveries == 1:
            raise logdrive.Retry("busy", after_ms=20)

    work_off(client, topic, handle)
    assert sorted(runs) == ["reject", "retry", "retry"]
    assert dead_reasons(client, topic) == ["no address"]


def test_a_job_may_take_longer_than_its_lease(client):
    topic = create_queue(client, holdMs=2_000)
    client.append(topic, 1)
    was_lost = []
    work_off(client, topic, lambda job: was_lost.append(job.lost.wait(3)), concurrency=1)
    assert was_lost == [False]


def test_the_event_id_names_the_cluster(client):
    topic = create_queue(client)
    client.append(topic, 1)
    jobs = []
    work_off(client, topic, jobs.append)
    cluster_id = client.request("GET", "/v1/cluster")["clusterId"]
    assert [job.event_id for job in jobs] == [f"{cluster_id}-{jobs[0].id}"]


def test_lost_is_set_when_a_job_is_canceled(client):
    topic = create_queue(client)
    client.append(topic, 1)
    jobs = []
    with working(client, topic, lambda job: (jobs.append(job), job.lost.wait(DEADLINE))):
        [job] = eventually(lambda: jobs)
        client.request("POST", f"/v1/topics/{topic}/queues/jobs/drop", {"job": job.id})
        assert job.lost.wait(DEADLINE)


def test_a_job_that_times_out_is_retried_although_its_handler_returns(client):
    topic = create_queue(client, maxDeliveries=2)
    client.append(topic, 1)
    work_off(client, topic, lambda job: job.lost.wait(DEADLINE), timeout_ms=50, concurrency=1)
    [reason] = dead_reasons(client, topic)
    assert reason.startswith("TimeoutError: The handler ran for over 50 ms.")


def test_lost_responses_neither_lose_nor_repeat_a_job(client, proxy, proxied):
    topic = create_queue(client)
    client.append_batch(topic, range(6))
    runs = []

    def handle(job):
        runs.append(job.value)
        proxy.responses_to_lose = 1

    proxy.responses_to_lose = 1
    with working(proxied, topic, handle, concurrency=2):
        eventually(lambda: is_settled(client, topic))
    assert sorted(runs) == list(range(6))


def test_a_job_of_a_deleted_topic_does_not_settle_one_of_the_recreated_topic(client):
    topic = create_queue(client)
    client.append(topic, "old")
    taken = []

    def recreate(job):
        client.request("DELETE", f"/v1/topics/{topic}")
        create_topic(client, name=topic)
        client.request("POST", f"/v1/topics/{topic}/queues", {"queue": "jobs"})
        client.append(topic, "new")
        taken.extend(client.request("POST", f"/v1/topics/{topic}/queues/jobs/take", {"worker": "other"})["jobs"])

    with fails_with("TOPIC_NOT_FOUND"), working(client, topic, recreate, concurrency=1) as worker:
        # A renewal can end the worker while its handler still runs.
        eventually(lambda: taken and (worker.done() or is_settled(client, topic)))
    assert len(jobs_in(client, topic, "running")) == 1


def test_a_worker_that_cannot_work_says_so(client):
    topic = create_queue(client, maxDeliveries=1)
    with fails_with("QUEUE_NOT_FOUND"):
        client.work(topic, "missing", print)
    with fails_with("INVALID"):
        client.work(topic, "jobs", print, concurrency=0)

    async def coroutine(job):
        pass

    with fails_with("INVALID"):
        client.work(topic, "jobs", coroutine)
    client.append(topic, 1)
    work_off(client, topic, lambda job: (yield))
    assert dead_reasons(client, topic)[0].startswith("TypeError")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_the_first_signal_settles_the_running_job_and_takes_no_other(node, client, tmp_path, number):
    topic = create_queue(client)
    client.append_batch(topic, [{"wait_for": str(tmp_path / "go")}, "next"])
    with worker_process(node, topic) as worker:
        assert worker.stdout.readline() == "began 0 1\n"
        worker.send_signal(number)
        (tmp_path / "go").touch()
        assert worker.wait(DEADLINE) == 0
        assert worker.stdout.read() == "ended 0 1\n"
    runs = []
    work_off(client, topic, lambda job: runs.append((job.value, job.deliveries)))
    assert runs == [("next", 1)]


def test_the_second_signal_ends_the_process_at_once(node, client, tmp_path):
    topic = create_queue(client)
    client.append(topic, {"wait_for": str(tmp_path / "never")})
    with worker_process(node, topic) as worker:
        assert worker.stdout.readline() == "began 0 1\n"
        worker.send_signal(signal.SIGINT)
        # The signals of the first half second count as one.
        assert eventually(lambda: worker.terminate() or worker.poll()) in (128 + signal.SIGINT, 128 + signal.SIGTERM)


def test_a_handler_that_holds_the_gil_loses_its_job(node, client):
    topic = create_queue(client, holdMs=1_000)
    client.append(topic, {"hold_gil": DEADLINE})
    deliveries = []
    with worker_process(node, topic) as worker:
        assert worker.stdout.readline() == "began 0 1\n"
        eventually(lambda: not jobs_in(client, topic, "running"))
        # Only the first lease may expire.
        client.request("POST", f"/v1/topics/{topic}/queues/jobs/settings", {"holdMs": 600_000})
        work_off(client, topic, lambda job: deliveries.append(job.deliveries))
    assert deliveries == [2]


def test_a_handler_that_holds_the_gil_keeps_its_job_in_a_process_pool(node, client):
    topic = create_queue(client, holdMs=2_000)
    client.append(topic, {"hold_gil": 3})
    with worker_process(node, topic, "spawn") as worker:
        eventually(lambda: is_settled(client, topic))
        assert rest_of_output(worker) == ["began 0 1", "ended 0 1"]


def test_a_failure_in_a_process_pool_has_the_traceback_of_the_child(node, client):
    topic = create_queue(client, maxDeliveries=1)
    client.append(topic, "raise")
    with worker_process(node, topic, "spawn") as worker:
        eventually(lambda: is_settled(client, topic))
        rest_of_output(worker)
    assert 'raise KeyError("in the child")' in dead_reasons(client, topic)[0]


def test_a_broken_process_pool_ends_the_worker_and_spares_the_other_jobs(node, client):
    topic = create_queue(client, maxDeliveries=1)
    client.append_batch(topic, ["crash", "next"])
    with worker_process(node, topic, "spawn") as worker:
        assert worker.wait(DEADLINE) == 1
    runs = []
    work_off(client, topic, lambda job: runs.append(job.value))
    assert runs == ["next"]
    assert "BrokenProcessPool" in dead_reasons(client, topic)[0]
