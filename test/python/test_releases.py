"""The client gets the same results from a node of the previous release as from a current one."""

import asyncio

import pytest

import logdrive
from logdrive import Enqueued, NewJob, aio
from support.calls import create_topic, fails_with, is_settled, working
from support.processes import eventually


@pytest.fixture(params=["node", "previous_node"])
def client(request):
    with request.getfixturevalue(request.param).client() as client:
        yield client


@pytest.mark.parametrize("streams", [False, True])
def test_a_name_is_free_once_its_job_has_ended(client, streams):
    topic = create_topic(client, streams=streams)
    client.ensure_queue(topic, "jobs")
    first = client.enqueue(topic, 1, name="nightly")
    assert client.enqueue(topic, 0, name="nightly") == Enqueued(first.id, False)
    seen = []
    with working(client, topic, lambda job: seen.append((job.value, job.name, job.key))):
        eventually(lambda: is_settled(client, topic))
        assert client.enqueue(topic, 2, name="nightly").is_new
        eventually(lambda: len(seen) == 2 and is_settled(client, topic))
        assert client.enqueue_batch(topic, [NewJob(3, name="nightly")])[0].is_new
        eventually(lambda: len(seen) == 3)
    assert seen == [(value, "nightly", None) for value in (1, 2, 3)]


def test_a_job_has_all_its_fields(client):
    topic = create_topic(client)
    queue = client.ensure_queue(topic, "jobs", history=True, paused=True, max_deliveries=2, max_crashes=3)
    assert queue["maxCrashes"] == 3
    job = client.enqueue(topic, 1, name="sync", priority=2).id
    found = client.get_job(topic, "jobs", job)
    assert (found["name"], found["priority"]) == ("sync", 2)
    assert found["waitsFor"]["blockedBy"] == "paused"
    client.request("POST", f"/v1/topics/{topic}/queues/jobs/settings", {"paused": False})
    marks = []

    def handler(job):
        marks.append(job.is_last_attempt)
        if job.is_last_attempt:
            job.reject("no image")
        raise logdrive.Retry(after_ms=0)

    with working(client, topic, handler), fails_with("JOB_FAILED") as raised:
        client.result(topic, "jobs", job)
    assert marks == [False, True]
    assert "no image" in raised.value.details["reason"]


def test_an_existing_topic_shows_all_its_settings(client):
    topic = create_topic(client, streams=True, retention={"trimDeleted": True})
    assert client.ensure_topic(topic)["retention"]["trimDeleted"] is True


def test_a_read_continues_at_the_cursor_of_a_record(client):
    topic = create_topic(client)
    client.append_batch(topic, [1, 2])
    first, _ = client.read(topic)
    assert [record.value for record in client.read(topic, from_=first.cursor)] == [2]


@pytest.mark.parametrize("cluster", ["node", "previous_node"])
def test_a_read_continues_at_the_cursor_of_a_batch_only_in_its_log(request, cluster):
    node = request.getfixturevalue(cluster)
    with node.client() as client:
        topic = create_topic(client, partitions=2)
        client.append_batch(topic, [1, 2, 3], partition=1)
        cursors = []
        with client.subscribe(topic, group=f"{topic}-loop") as subscription:
            batch = next(subscription.batches(max_records=2, wait_ms=5_000))
            batch.clear()
            cursors.append(batch.cursor)
        for exactly_once in (False, True):
            subscription = client.subscribe(topic, group=f"{topic}-{exactly_once}")

            def handle(batch, subscription=subscription):
                batch.records.clear()
                cursors.append(batch.cursor)
                subscription.drain()

            subscription.run(handle, exactly_once=exactly_once, max_records=2, wait_ms=5_000)

        async def first_cursor():
            async with aio.Client(node.servers) as other, other.subscribe(topic, group=topic) as subscription:
                return (await anext(subscription.batches(max_records=2, wait_ms=5_000))).cursor

        cursors.append(asyncio.run(first_cursor()))
        assert [[record.value for record in client.read(topic, from_=cursor)] for cursor in cursors] == [[3]] * 4
        client.request("DELETE", f"/v1/topics/{topic}")
        create_topic(client, name=topic, partitions=2)
        client.append_batch(topic, [4, 5, 6], partition=1)
        for cursor in cursors:
            with fails_with("STALE_TOKEN"):
                next(client.read(topic, from_=cursor))
