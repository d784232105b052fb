"""Stored schedules."""

import asyncio

from logdrive import NewJob, aio
from support.calls import create_topic, fails_with


def test_a_schedule_is_stored_run_paused_and_deleted(client):
    topic = create_topic(client)
    job = NewJob({"to": "ada"}, key="ada", priority=2)
    stored = client.store_schedule(topic, topic, job, cron="0 7 1 1 *", time_zone="Europe/Berlin", max_runs=3)
    assert (stored["status"], stored["maxRuns"], stored["record"]["priority"]) == ("waiting", 3, 2)
    client.run_schedule(topic)
    assert next(client.read(topic, follow=True)).value == {"to": "ada"}
    assert client.pause_schedule(topic)["status"] == "paused"
    assert client.resume_schedule(topic)["runs"] == 1
    assert [schedule["name"] for schedule in client.list_schedules(topic=topic)] == [topic]
    client.delete_schedule(topic)
    with fails_with("NOT_FOUND"):
        client.describe_schedule(topic)
    with fails_with("INVALID"):
        client.store_schedule(topic, topic, "no times")


def test_asyncio_has_the_same_calls(node, client):
    topic = create_topic(client)

    async def use():
        async with aio.Client(node.servers) as other:
            await other.store_schedule(topic, topic, b"\xff", every_ms=86_400_000)
            await other.run_schedule(topic)
            await other.pause_schedule(topic)
            await other.resume_schedule(topic)
            listed = [schedule["name"] async for schedule in other.list_schedules(prefix=topic, topic=topic)]
            record = (await other.describe_schedule(topic))["record"]
            await other.delete_schedule(topic)
            return listed, record["valueBase64"]

    assert asyncio.run(use()) == ([topic], "/w==")
