"""A synchronous worker that cannot renew its leases."""

import threading
from concurrent.futures import Future

import pytest

import logdrive
from logdrive import _takes, _worker
from support.calls import create_queue, is_settled, working
from support.processes import DEADLINE, eventually


def is_lost(job):
    """Unlike `job.lost.is_set()`, this does not count as the handler's notice."""
    return threading.Event.is_set(job.lost)


@pytest.mark.parametrize("is_noticed", [True, False])
def test_a_disconnected_worker_sets_lost_and_retries_only_if_the_handler_has_noticed(client, relay, is_noticed):
    # The node keeps the lease, so that only the worker decides whether the job runs again.
    topic = create_queue(client, holdMs=600_000)
    client.enqueue(topic, 1)
    jobs, reconnected = [], threading.Event()

    def handle(job):
        jobs.append(job)
        if job.deliveries == 1:
            assert (job.lost if is_noticed else reconnected).wait(DEADLINE)

    with pytest.MonkeyPatch.context() as patch, logdrive.Client(relay.address, request_timeout_ms=1_000) as distant:
        patch.setattr("logdrive._worker._LEASE_FRACTION", 0.003)
        with working(distant, topic, handle):
            eventually(lambda: jobs)
            relay.cut()
            eventually(lambda: is_lost(jobs[0]))
            relay.respond_with(None)
            reconnected.set()
            eventually(lambda: is_settled(client, topic))
    assert [job.deliveries for job in jobs] == ([1, 2] if is_noticed else [1])


@pytest.mark.parametrize("is_noticed", [True, False])
def test_a_renewal_clears_lost_unless_the_handler_has_noticed(client, monkeypatch, is_noticed):
    topic = create_queue(client, holdMs=600_000)
    client.enqueue(topic, 1)
    monkeypatch.setattr("logdrive._worker._LEASE_FRACTION", 0)
    seen = []

    def handle(job):
        if job.deliveries == 1:
            eventually(lambda: job.lost.is_set() if is_noticed else is_lost(job))
            monkeypatch.setattr("logdrive._worker._LEASE_FRACTION", 0.9)
            eventually(lambda: not job.lost.is_overdue and is_lost(job) == is_noticed)
        seen.append((job.deliveries, job.lost.is_set()))

    with working(client, topic, handle):
        eventually(lambda: seen and is_settled(client, topic))
    assert seen == ([(1, True), (2, False)] if is_noticed else [(1, False)])


def test_an_overdue_lease_does_not_cancel_a_returned_future(client, monkeypatch):
    topic = create_queue(client, holdMs=600_000)
    client.enqueue(topic, 1)
    monkeypatch.setattr("logdrive._worker._LEASE_FRACTION", 0)
    futures = []

    def handle(job):
        eventually(lambda: is_lost(job))
        futures.append(future := Future())
        threading.Timer(0.05, lambda: future.cancelled() or future.set_result(None)).start()
        return future

    with working(client, topic, handle):
        eventually(lambda: futures and futures[0].done())
        assert not futures[0].cancelled()
        eventually(lambda: is_settled(client, topic))
    assert len(futures) == 1


def test_a_job_that_arrives_at_the_end_of_a_long_poll_is_not_lost(client, monkeypatch):
    topic = create_queue(client, holdMs=600_000)
    client.enqueue(topic, 1)
    send, start, lost = _takes.Takes.send, _worker.Worker._start, []

    async def send_slowly(takes, *args, **options):
        response = await send(takes, *args, **options)
        if response and response["jobs"]:
            takes.confirmed_at -= 600
        return response

    def start_and_check(worker, job, *args, **options):
        start(worker, job, *args, **options)
        worker.flag_overdue_leases()
        lost.append(is_lost(job))

    monkeypatch.setattr(_takes.Takes, "send", send_slowly)
    monkeypatch.setattr(_worker.Worker, "_start", start_and_check)
    with working(client, topic, lambda _: None):
        eventually(lambda: is_settled(client, topic))
    assert lost == [False]
