"""Sized batches of a consumer group, in both clients."""

import asyncio
import contextlib
import math
from collections import deque

import pytest

from logdrive import Record
from logdrive._batches import Batches, BatchSize, Page
from support.calls import create_topic, fails_with
from support.processes import eventually
from test_aio import connect, on_loop
from test_groups import partitions_of

HOUR = 3_600_000


def values_of(batch):
    return [record.value for record in batch]


def test_single_appends_fill_a_batch_and_the_current_one_is_delivered_again(client):
    topic = create_topic(client)
    client.append_batch(topic, range(4))
    seen = []
    with client.subscribe(topic, group=topic) as records:
        for batch in records.batches(max_records=3, wait_ms=HOUR):
            seen.append(values_of(batch))
            batch.clear()
            if len(seen) == 2:
                break
            client.append(topic, 4)
            client.append(topic, 5)
    assert seen == [[0, 1, 2], [3, 4, 5]]
    with client.subscribe(topic, group=topic) as records:
        assert values_of(next(records.batches())) == [3, 4, 5]


def test_a_small_batch_is_delivered_after_its_wait_and_has_one_partition(client):
    topic = create_topic(client, partitions=2)
    for partition in range(2):
        client.append_batch(topic, [partition] * 2, partition=partition)
    with client.subscribe(topic, group=topic) as records:
        batches = records.batches(wait_ms=50)
        assert sorted(values_of(next(batches)) for _ in range(2)) == [[0, 0], [1, 1]]


def test_an_undecodable_record_ends_a_batch(client):
    topic = create_topic(client)
    client.append_batch(topic, [0, 1, b"{", 3])
    with client.subscribe(topic, group=topic, on_undecodable="skip") as records:
        batches = records.batches(max_records=4, wait_ms=HOUR)
        assert [values_of(next(batches)) for _ in range(2)] == [[0, 1], [3]]


@pytest.mark.parametrize("options", [{"max_records": 0}, {"max_records": 100_001}, {"wait_ms": -1}, {"wait_ms": "1"}])
def test_invalid_sizes_are_refused(client, options):
    with fails_with("INVALID"):
        client.subscribe("t", group="g").batches(**options)


@on_loop
async def test_a_canceled_wait_keeps_its_records_and_a_drain_leaves_them_to_the_group(node, client):
    topic = create_topic(client)
    client.append_batch(topic, range(3))
    async with connect(node.servers) as own:
        async with own.subscribe(topic, group=topic) as records:
            batches = records.batches(max_records=2, wait_ms=HOUR)
            assert values_of(await anext(batches)) == [0, 1]
            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(anext(batches), 0.01)
            with fails_with("INVALID"):
                await anext(aiter(records))
            await own.append_batch(topic, [3, 4])
            assert values_of(await anext(batches)) == [2, 3]
            waiting = asyncio.ensure_future(anext(batches, None))
            await asyncio.to_thread(eventually, lambda: partitions_of(client, topic)[0]["next"] == 4)
            records.drain()
            assert await waiting is None
        async with own.subscribe(topic, group=topic) as records:
            assert values_of(await anext(records.batches())) == [4]


class Claim:
    is_revoked = False


def page_of(claim, size):
    return Page(claim, deque([Record("t", 0, {"offset": 0})]), 1, size)


def test_a_wait_ends_when_the_buffer_is_full_or_the_partition_moves():
    batches, first, second = Batches(BatchSize(10, HOUR)), Claim(), Claim()
    batches.add(page_of(first, 3_000_000))
    assert batches.take_due() is None
    batches.add(page_of(second, 3_000_000))
    assert batches.take_due().claim is first
    assert batches.take_due() is None
    second.is_revoked = True
    assert batches.take_due().claim is second
    assert batches.wait() == math.inf


def test_a_batch_that_ends_after_its_consumer_has_joined_again_is_not_repeated(client):
    # With this many partitions, the first page of a new claim has one record.
    topic = create_topic(client, partitions=5)
    client.append_batch(topic, range(3), partition=0)
    with client.subscribe(topic, group=topic) as records:
        batches = records.batches(max_records=3, wait_ms=HOUR)
        assert values_of(next(batches)) == [0, 1, 2]
        client.request("DELETE", f"/v1/groups/{topic}/consumers/{partitions_of(client, topic)[0]['owner']}")
        eventually(lambda: any(row["owner"] for row in partitions_of(client, topic)))
        client.append_batch(topic, range(3, 6), partition=0)
        assert values_of(next(batches)) == [3, 4, 5]
