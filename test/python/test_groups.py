"""Consumer groups."""

import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from unittest import mock

import pytest

from logdrive import Record, _member, _readers
from support.calls import create_topic, fails_with
from support.processes import DEADLINE, eventually


def partitions_of(client, group):
    groups = client.request("GET", "/v1/groups")["groups"]
    exists = any(row["group"] == group for row in groups)
    return client.request("GET", f"/v1/groups/{group}")["partitions"] if exists else []


@contextlib.contextmanager
def consuming(client, topic, handle, **options):
    """Run a consumer in a thread. Its group has the name of the topic."""
    subscription = client.subscribe(topic, group=topic, **options)

    def consume():
        for record in subscription:
            handle(record)

    with ThreadPoolExecutor(1) as thread:
        consumer = thread.submit(consume)
        try:
            yield
        finally:
            subscription.drain()
            consumer.result(DEADLINE)


def test_a_position_is_saved_only_after_its_record_was_handled(client):
    topic = create_topic(client)
    client.append_batch(topic, range(5))
    seen = []

    def consume(on_two):
        with client.subscribe(topic, group=topic) as records:
            for record in records:
                seen.append(record.value)
                if record.value >= 2:
                    on_two(records)

    with pytest.raises(ZeroDivisionError):
        consume(lambda _: 1 / 0)
    consume(lambda records: records.drain())
    consume(lambda records: records.drain())
    assert seen == [0, 1, 2, 2, 3]
    assert [(row["next"], row["owner"]) for row in partitions_of(client, topic)] == [(4, None)]


def test_a_partition_moves_only_after_its_current_record_and_repeats_nothing(client):
    topic = create_topic(client, partitions=2)
    for partition in (0, 1):
        client.append_batch(topic, [[partition, number] for number in range(100)], partition=partition)
    first, second = [], []

    def slowly(record):
        first.append(record.value)
        if not second:
            time.sleep(0.1)

    with consuming(client, topic, slowly):
        eventually(lambda: first)
        with consuming(client, topic, lambda record: second.append(record.value)):
            eventually(lambda: len({row["owner"] for row in partitions_of(client, topic)} - {None}) == 2)
            for partition in (0, 1):
                client.append(topic, [partition, 100], partition=partition)
            eventually(lambda: len(first) + len(second) >= 202)
    assert second
    assert sorted(first + second) == [[partition, number] for partition in (0, 1) for number in range(101)]


def test_a_record_may_take_longer_than_the_session(client):
    topic = create_topic(client)
    client.append_batch(topic, [0, 1])
    seen = []

    def handle(record):
        time.sleep(3 if record.value == 0 else 0)
        seen.append(record.value)

    with consuming(client, topic, handle, session_ms=2_000):
        eventually(lambda: len(seen) >= 2)
    assert seen == [0, 1]


def test_a_consumer_that_was_removed_joins_again(client):
    topic = create_topic(client)
    client.append(topic, 0)
    seen = []
    with consuming(client, topic, lambda record: seen.append(record.value)):
        eventually(lambda: seen and partitions_of(client, topic)[0]["next"] == 1)
        client.request("DELETE", f"/v1/groups/{topic}/consumers/{partitions_of(client, topic)[0]['owner']}")
        eventually(lambda: partitions_of(client, topic)[0]["owner"])
        client.append(topic, 1)
        eventually(lambda: 1 in seen)
    assert seen[0] == 0
    assert set(seen[1:]) == {1}


def test_a_new_group_can_start_at_the_tail(client):
    topic = create_topic(client)
    client.append(topic, "old")
    seen = []
    with consuming(client, topic, lambda record: seen.append(record.value), start="latest"):
        eventually(lambda: any(row["next"] == 1 for row in partitions_of(client, topic)))
        client.append(topic, "new")
        eventually(lambda: seen)
    assert seen == ["new"]


def test_a_partition_that_moves_before_the_loop_reads_it_keeps_its_start(client):
    topic = create_topic(client, partitions=2)
    client.append(topic, "old", partition=1)
    is_busy, seen, fetch = threading.Event(), [], _member.Member._fetch

    async def fetch_late(member, claim, *arguments):
        assert claim.partition == 0 or is_busy.wait(DEADLINE)
        await fetch(member, claim, *arguments)

    def stall(record):
        is_busy.set()
        eventually(lambda: seen)

    with mock.patch.object(_member.Member, "_fetch", fetch_late), consuming(client, topic, stall, start="latest"):
        eventually(lambda: any(row["next"] == 0 for row in partitions_of(client, topic)))
        client.append(topic, "slow", partition=0)
        eventually(lambda: any(row["partition"] == 1 and row["next"] == 1 for row in partitions_of(client, topic)))
        client.append(topic, "new", partition=1)
        with consuming(client, topic, lambda record: seen.append(record.value), start="latest"):
            eventually(lambda: seen)
    assert seen == ["new"]


def test_a_permanent_failure_ends_the_loop(client):
    subscription = client.subscribe("missing", group="any")
    with fails_with("TOPIC_NOT_FOUND"):
        list(subscription)
    with fails_with("CLOSED"):
        list(subscription)


def test_an_empty_page_does_not_move_the_position_past_unhandled_records(client, monkeypatch):
    # The page after the first is empty, and is waiting by the time a partition moves.
    monkeypatch.setattr(_member, "POLL_MS", 10)
    topic = create_topic(client, partitions=2)
    # The second consumer gets partition 1.
    client.append_batch(topic, range(100), partition=1)
    first, second = [], []

    def slowly(record):
        first.append(record.value)
        if not second:
            time.sleep(0.1)

    with consuming(client, topic, slowly):
        eventually(lambda: len(first) >= 3)
        with consuming(client, topic, lambda record: second.append(record.value)):
            eventually(lambda: [row["next"] for row in partitions_of(client, topic)] == [0, 100])
    assert sorted(first + second) == list(range(100))
    assert second


def test_a_consumer_fetches_only_a_few_pages_ahead(client, monkeypatch):
    topic = create_topic(client, partitions=12)
    for partition in range(12):
        client.append_batch(topic, range(100), partition=partition)
    fetched, seen = [], []
    monkeypatch.setattr(_readers, "Record", lambda *fields: fetched.append(1) or Record(*fields))
    with client.subscribe(topic, group=topic, session_ms=600_000) as records:
        for record in records:
            seen.append((record.partition, record.value))
            time.sleep(0.3 if len(seen) == 13 else 0)
            assert len(fetched) - len(seen) <= 5 * 100 + 12
            if len(seen) == 1_200:
                records.drain()
    assert sorted(seen, key=lambda pair: pair[0]) == [(partition, n) for partition in range(12) for n in range(100)]


def test_a_stopped_group_is_reset_to_a_place_in_its_only_topic(client):
    topic = create_topic(client)
    client.append_batch(topic, range(3))
    with consuming(client, topic, lambda _: None):
        eventually(lambda: [row["next"] for row in partitions_of(client, topic)] == [3])
        with fails_with("GROUP_IN_USE"):
            client.reset_group(topic, "earliest")
    move = {"partition": 0, "from": 3, "to": 0, "repeated": 3, "skipped": 0}
    assert client.reset_group(topic, "earliest", dry_run=True)["partitions"] == [move]
    epoch = datetime.fromtimestamp(0, UTC)
    for to, position in [(1, 1), ("latest", 3), (epoch, 0), (datetime.now() + timedelta(days=1), 3)]:
        client.reset_group(topic, to)
        assert [row["next"] for row in partitions_of(client, topic)] == [position]
    for to in ("first", -1, True):
        with fails_with("INVALID"):
            client.reset_group(topic, to)
    with fails_with("GROUP_NOT_FOUND"):
        client.reset_group(f"{topic}-new", "latest", topic=topic)
    assert client.reset_group(f"{topic}-new", "latest", topic=topic, create=True)["partitions"][0]["from"] is None


def test_the_reset_of_a_projection_is_refused(client):
    topic = create_topic(client)
    position = {"topic": topic, "partition": 0, "next": 0, "note": "logdrive:projection"}
    client.request("PUT", f"/v1/groups/{topic}/positions", {"positions": [position]})
    with fails_with("WRONG_KIND"):
        client.reset_group(topic, "latest")


def test_a_reset_to_an_offset_needs_its_partition(client):
    topic = create_topic(client, partitions=2)
    with fails_with("INVALID"):
        client.reset_group(topic, 1, topic=topic, create=True)
    assert len(client.reset_group(topic, 0, topic=topic, create=True)["partitions"]) == 2


def test_a_failure_names_the_record_whose_value_is_not_json(client):
    topic = create_topic(client)
    client.append_batch(topic, [0, b"no JSON", 2])
    with fails_with("INVALID"):
        client.subscribe(topic, group=topic).run(lambda batch: [record.value for record in batch.records])
    [row] = client.request("GET", f"/v1/groups/{topic}/details")["partitions"]
    assert row["failure"]["records"] == {"count": 3, "lastOffset": 2, "badOffset": 1}
