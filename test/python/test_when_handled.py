"""Waiting until a consumer group has handled records."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

from logdrive import aio
from support.calls import create_topic, fails_with
from support.processes import DEADLINE


def test_a_caller_waits_for_its_record_and_for_the_whole_topic(client):
    topic = create_topic(client, streams=True)
    handled = []
    subscription = client.subscribe(topic, group=topic)
    with ThreadPoolExecutor() as pool:
        consuming = pool.submit(lambda: [handled.append(record.value) for record in subscription])
        try:
            client.when_handled(topic, client.append(topic, 1).token, timeout_ms=DEADLINE * 1000)
            assert handled == [1]
            client.when_handled(topic, client.stream(topic, "ann").append(2).token, timeout_ms=DEADLINE * 1000)
            assert handled == [1, 2]
            client.append(topic, 3)
            client.when_handled(topic, topic=topic, timeout_ms=DEADLINE * 1000)
            assert handled == [1, 2, 3]
        finally:
            subscription.drain()
        consuming.result()


def test_a_timeout_and_bad_arguments_are_explained_with_asyncio(node, client):
    topic = create_topic(client)
    token = client.append(topic, 1).token

    async def wait(**arguments):
        async with aio.Client(node.servers) as waiter:
            await waiter.when_handled(topic, **arguments)

    with fails_with("TIMEOUT", "none"):
        asyncio.run(wait(token=token, timeout_ms=1))
    for arguments in ({}, {"token": token, "topic": topic}, {"token": "7"}, {"token": token, "timeout_ms": -1}):
        with fails_with("INVALID"):
            asyncio.run(wait(**arguments))
