"""Saved cursors, and reads that must not continue in another log."""

import asyncio
import itertools
import time

import pytest

from logdrive import EMPTY, NULL, LogError, NewRecord, aio
from support.calls import create_topic, fails_with, values
from support.cluster import Cluster

READS = {
    "bounded": lambda client, topic, **options: client.read(topic, **options),
    "following": lambda client, topic, **options: client.read(topic, follow=True, **options),
    "stream": lambda client, topic, **options: client.stream(topic, "chat").read(**options),
}


@pytest.mark.parametrize("kind", READS)
def test_a_cursor_continues_within_a_page_and_fails_in_a_recreated_topic(client, kind):
    topic = create_topic(client, streams=True)
    client.stream(topic, "chat").append_batch(["a", "b"])
    cursor = next(READS[kind](client, topic)).cursor
    running = READS[kind](client, topic, from_=cursor)
    assert next(running).value == "b"
    client.request("DELETE", f"/v1/topics/{topic}")
    create_topic(client, name=topic, streams=True)
    client.stream(topic, "chat").append_batch([1, 2, 3])
    with fails_with("STALE_TOKEN"):
        next(READS[kind](client, topic, from_=cursor))
    if kind != "bounded":
        with fails_with("STALE_TOKEN"):
            next(running)


@pytest.mark.parametrize("kind", ["bounded", "following"])
def test_a_read_must_name_one_of_several_partitions(client, kind):
    topic = create_topic(client)
    client.append(topic, "a")
    cursor = next(READS[kind](client, topic)).cursor
    client.request("POST", f"/v1/topics/{topic}/partitions", {"partitions": 2})
    client.append_batch(topic, ["b"], partition=0)
    for options in ({}, {"from_": cursor}):
        with fails_with("INVALID"):
            next(READS[kind](client, topic, **options))
    assert next(READS[kind](client, topic, partition=0, from_=cursor)).value == "b"


def test_a_cursor_implies_its_partition_also_in_asyncio(node, client):
    topic = create_topic(client, partitions=2)
    client.append_batch(topic, ["a", "b"], partition=1)
    cursor = next(client.read(topic, 1)).cursor

    async def resume():
        async with aio.Client(node.servers) as other:
            return [record.value async for record in other.read(topic, from_=cursor)]

    assert asyncio.run(resume()) == values(client.read(topic, from_=cursor)) == ["b"]
    with fails_with("INVALID"):
        client.read(topic, offset=0, from_=cursor)


def test_a_group_saves_the_term_of_its_position_and_checks_it(client):
    topic = create_topic(client)
    client.append(topic, "a")
    with client.subscribe(topic, group=topic) as subscription:
        for _ in subscription:
            subscription.drain()
    [saved] = client.request("GET", f"/v1/groups/{topic}")["partitions"]
    client.append_batch(topic, ["b", "c"])
    foreign = {"topic": topic, "partition": 0, "next": 2, "term": saved["term"] + 1}
    client.request("PUT", f"/v1/groups/{topic}/positions", {"positions": [foreign]})
    with fails_with("STALE_TOKEN"), client.subscribe(topic, group=topic) as subscription:
        next(iter(subscription))


@pytest.mark.parametrize("kind", ["bounded", "following"])
def test_a_deletion_is_null_with_and_without_a_cursor(client, kind):
    topic = create_topic(client, compaction={"keepsEmpty": True})
    client.append_batch(topic, ["a", NULL], key="k")
    records = READS[kind](client, topic)
    value, deletion = next(records), next(records)
    assert (value.is_null, deletion.is_null) == (False, True)
    assert next(READS[kind](client, topic, from_=value.cursor)).is_null


def test_copies_of_data_keep_null_and_empty_apart(client):
    source, appended, committed = (create_topic(client, compaction={"keepsEmpty": True}) for _ in range(3))
    client.append_batch(source, [NewRecord(NULL, "gone"), NewRecord(EMPTY, "blank")])
    for record in client.read(source):
        client.append(appended, record.data, key=record.key)
    with client.subscribe(source, group=source) as subscription:

        def forward(batch):
            for record in batch.records:
                batch.append(committed, record.data, key=record.key)
            subscription.drain()

        subscription.run(forward, exactly_once=True)
    for topic in (appended, committed):
        records = itertools.islice(client.read(topic, follow=True, timeout_ms=10_000), 2)
        rows = [(record.key, record.data, record.is_null) for record in records]
        assert rows == [("gone", b"", True), ("blank", b"", False)]


def test_a_compacted_topic_refuses_an_unmarked_empty_value(client):
    source, topic = create_topic(client), create_topic(client, compaction={})
    client.append(source, b"", key="k")

    def commit():
        with client.subscribe(source, group=source) as subscription:
            subscription.run(lambda batch: batch.append(topic, b"", key="k"), exactly_once=True)

    for call in (
        lambda: client.append(topic, b"", key="k"),
        lambda: client.append_batch(topic, ["a", b""], key="k", partition=0),
        lambda: client.append_later(topic, b"", key="k", after_ms=1),
        commit,
    ):
        with pytest.raises(LogError, match=r"logdrive\.NULL"):
            call()
    assert list(client.read(topic)) == []


def test_a_copy_keeps_repeated_headers(client):
    source, target = create_topic(client), create_topic(client)
    rows = [{"key": name, "value": value} for name, value in ("a1", "b2", "a3", "b4")]
    client.request("POST", f"/v1/topics/{source}/records", {"records": [{"value": "1", "headers": rows}]})
    [record] = client.read(source)
    client.append(target, record.data, headers=record.headers)
    client.append(target, record.data, headers=record.headers | {"b": "5", "c": "6"})
    values = [[copy.header_values(name) for name in "abc"] for copy in client.read(target)]
    assert values == [[["1", "3"], ["2", "4"], []], [["1", "3"], ["5"], ["6"]]]


def test_a_reader_that_was_away_learns_that_it_has_missed_a_deletion(tmp_path, caplog):
    with Cluster(tmp_path, flags=["--compaction-lag-ms-max", "1000"]) as cluster, cluster.client() as client:
        topic = create_topic(client, compaction={"tombstoneRetentionMs": 1_000})
        client.append_batch(topic, [NewRecord(1, "kept"), NewRecord(1, "gone")])
        saved = list(client.read(topic))[-1].cursor
        client.request("PUT", "/v1/groups/old/positions", {"positions": [{"topic": topic, "partition": 0, "next": 2}]})
        client.append(topic, NULL, key="gone")
        deadline = time.monotonic() + 60
        while any(record.key == "gone" for record in client.read(topic)):
            assert time.monotonic() < deadline
            client.append(topic, 1, key="other")
            time.sleep(0.3)

        # A first read that began after the removal resumes below the removed tombstone.
        assert list(client.read(topic, from_=next(client.read(topic)).cursor))
        # The second consumer resumes below the removed tombstone, but its group began after the removal.
        for _ in range(2):
            with client.subscribe(topic, group="new", on_missed_deletions="error") as subscription:
                for _record in subscription:
                    subscription.drain()
        with fails_with("TRIMMED") as raised, client.subscribe(topic, group="old") as old:
            next(iter(old))
        assert "logdrive group rm old" in raised.value.message
        with fails_with("TRIMMED"):
            list(client.read(topic, from_=saved))
        caplog.clear()
        assert list(client.read(topic, from_=saved, on_missed_deletions="warn"))
        assert [record.kind for record in caplog.records if hasattr(record, "kind")] == ["missed-deletions"]
