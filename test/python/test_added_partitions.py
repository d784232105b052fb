"""A group starts an added partition after the records that preceded it."""

import asyncio
import contextlib
import logging
import time

import pytest

from logdrive import _growths, aio
from support.calls import create_topic, fails_with
from support.processes import eventually
from test_groups import consuming, partitions_of

KEYS = 8


def grown_topic(client, counts):
    """Return a topic whose values rise, and their number. Most are in partition 0."""
    topic = create_topic(client)
    values = iter(range(1_000))
    for count, rounds in [(1, 6), *((count, 2) for count in counts)]:
        client.request("POST", f"/v1/topics/{topic}/partitions", {"partitions": count, "anyOrder": True})
        for at in range(rounds * KEYS):
            client.append(topic, next(values), key=f"account {at % KEYS}")
    return topic, next(values)


def is_in_order(records):
    by_key = {}
    for record in records:
        by_key.setdefault(record.key, {}).setdefault(record.value)
    return all(list(values) == sorted(values) for values in by_key.values())


def waits_of(client, group):
    if not partitions_of(client, group):
        return []
    return [row.get("waitsFor") for row in client.request("GET", f"/v1/groups/{group}/details")["partitions"]]


@pytest.mark.parametrize("members", [1, 3])
def test_a_new_group_keeps_the_order_of_each_key(client, members):
    topic, count = grown_topic(client, [2, 4, 8])
    seen = []

    def handle(record):
        time.sleep(0.02 if record.partition == 0 else 0)
        seen.append(record)

    with contextlib.ExitStack() as stack:
        for _ in range(members):
            stack.enter_context(consuming(client, topic, handle))
        eventually(lambda: len({record.value for record in seen}) == count)
    assert is_in_order(seen)


def test_an_asyncio_group_keeps_the_order_of_each_key(client, node):
    topic, count = grown_topic(client, [4])

    async def read():
        seen = []
        async with aio.Client(node.servers) as reader, reader.subscribe(topic, group=topic) as records:
            async for record in records:
                seen.append(record)
                if len(seen) == count:
                    break
        return seen

    assert is_in_order(asyncio.run(read()))


@contextlib.contextmanager
def idle_member(client, topic, **fields):
    """Own partition 0 without reading it. With `progress`, the member counts as one that reports."""
    body = {"topics": [topic], "sessionMs": 3_600_000, **fields}
    path = f"/v1/groups/{topic}/consumers/idle"
    eventually(lambda: client.request("POST", path, body)["partitions"])

    def release_added():
        leaving = [row for row in client.request("POST", path, body)["partitions"] if row["isLeaving"]]
        released = [{name: row[name] for name in ("topic", "partition", "grant")} for row in leaving]
        client.request("POST", path, body | {"released": released})
        return [row["partition"] for row in released]

    yield release_added


def test_a_wait_is_shown_and_logged_and_time_does_not_end_it(client, caplog, monkeypatch):
    monkeypatch.setattr(_growths, "_PATIENCE", 0.0)
    topic, _ = grown_topic(client, [2])
    seen = []
    with idle_member(client, topic, progress=[]) as release, consuming(client, topic, seen.append):
        assert eventually(release) == [1]
        wait = eventually(lambda: (waits_of(client, topic)[1] or {}).get("offset"))
        assert wait >= 6 * KEYS
        assert not seen
    [line] = [one for one in caplog.records if getattr(one, "kind", None) == "held-back"]
    assert line.levelno == logging.WARNING


def test_a_member_that_sends_no_reports_does_not_end_the_wait_by_standing_still(client, caplog, monkeypatch):
    monkeypatch.setattr(_growths, "_PATIENCE", 0.5)
    topic, _ = grown_topic(client, [2])
    seen = []
    with idle_member(client, topic) as release, consuming(client, topic, seen.append):
        eventually(release)
        eventually(lambda: "It has waited for a minute" in caplog.text)
        assert not seen


@pytest.mark.parametrize("start", ["earliest", "latest"])
def test_a_group_has_a_position_in_every_partition_before_its_first_record(client, start):
    topic = create_topic(client, partitions=3)
    positions = []

    def note(_record):
        rows = client.request("GET", f"/v1/groups/{topic}")["partitions"]
        positions.append([row.get("next") is not None for row in rows])

    with consuming(client, topic, note, start=start):
        eventually(lambda: client.append(topic, 1) and positions)
    assert positions[0] == [True] * 3


def test_without_keep_key_order_nothing_waits(client):
    topic, _ = grown_topic(client, [2])
    seen = []
    with (
        idle_member(client, topic, progress=[]) as release,
        consuming(client, topic, seen.append, keep_key_order=False),
    ):
        eventually(release)
        eventually(lambda: seen)
    with fails_with("INVALID"):
        client.subscribe(topic, group=topic, keep_key_order="no")
