"""Readers that pass records which they cannot decode, or which retention has removed."""

import asyncio
import json

import pytest

from logdrive import LogError, ParkIn, _topics, aio
from support.calls import create_topic, fails_with, values
from support.processes import DEADLINE

LIMIT = {"timeout_ms": DEADLINE * 1_000}


@pytest.fixture
def topic(client):
    name = create_topic(client)
    client.append_batch(name, [b"{", 1, b"\xff", 2], key="k", headers={"own": "kept"})
    return name


def until_two(subscription):
    seen = []
    for record in subscription:
        seen.append(record.value)
        if record.value == 2:
            subscription.drain()
    return seen


def saved(client, group):
    return client.request("GET", f"/v1/groups/{group}")["partitions"][0].get("next")


def test_undecodable_records_fail_by_default_and_can_be_skipped(client, topic, caplog):
    with fails_with("INVALID"):
        values(client.read(topic))
    assert values(client.read(topic, on_undecodable="skip")) == [1, 2]
    assert f"Skipped {topic}/0 at 2" in caplog.text
    assert until_two(client.subscribe(topic, group=topic, on_undecodable="skip", **LIMIT)) == [1, 2]
    assert saved(client, topic) == 4


def test_a_group_parks_them_also_through_an_outage(client, topic, monkeypatch):
    parked, append = create_topic(client), _topics.Topics.append_encoded

    async def fail_once(*_):
        monkeypatch.setattr(_topics.Topics, "append_encoded", append)
        raise LogError("CONNECTION", "No node responds.", retriable=True)

    monkeypatch.setattr(_topics.Topics, "append_encoded", fail_once)
    assert until_two(client.subscribe(topic, group=topic, on_undecodable=ParkIn(parked), **LIMIT)) == [1, 2]
    copies = list(client.read(parked))
    assert [(copy.key, copy.data, copy.headers["own"]) for copy in copies] == [
        ("k", b"{", "kept"),
        ("k", b"\xff", "kept"),
    ]
    origin = json.loads(copies[1].headers["logdrive-parked"])
    assert origin == {"topic": topic, "partition": 0, "offset": 2, "group": topic}


@pytest.mark.parametrize("is_key_refused", [False, True])
def test_a_record_that_is_too_large_is_parked_as_a_reference(client, monkeypatch, caplog, is_key_refused):
    topic, parked, append = create_topic(client), create_topic(client), _topics.Topics.append_encoded
    client.append_batch(topic, [b"{", 1], key="k")

    # HTTP stores no record above its own limit, so the record grows on its way to the node.
    async def enlarge(self, target, key, fields):
        is_large = "valueBase64" in fields or (is_key_refused and key == "k")
        headers = [*fields["headers"], {"key": "padding", "value": "x" * 2**20}]
        return await append(self, target, key, fields | {"headers": headers} if is_large else fields)

    monkeypatch.setattr(_topics.Topics, "append_encoded", enlarge)
    assert values(client.read(topic, on_undecodable=ParkIn(parked))) == [1]
    [copy] = client.read(parked)
    place = {"topic": topic, "partition": 0, "offset": 0}
    assert (copy.key, copy.value) == (f"{topic}/0/0" if is_key_refused else "k", place)
    assert json.loads(copy.headers["logdrive-parked"]) == place | {"missing": "too large"}
    assert f"Parked only the offset of {topic}/0 at 0" in caplog.text


def test_a_reader_stays_at_a_record_that_it_cannot_park(client, topic):
    option = {"on_undecodable": ParkIn(f"{topic}-parked")}
    with fails_with("TOPIC_NOT_FOUND"):
        until_two(client.subscribe(topic, group=topic, **option, **LIMIT))
    reader = client.read(topic, **option)
    with fails_with("TOPIC_NOT_FOUND"):
        next(reader)
    create_topic(client, name=f"{topic}-parked")
    assert values(reader) == [1, 2]
    assert until_two(client.subscribe(topic, group=topic, **option, **LIMIT)) == [1, 2]
    assert len(list(client.read(f"{topic}-parked"))) == 4


def test_the_asyncio_client_parks_them(node, client, topic):
    parked = create_topic(client)

    async def consume():
        async with aio.Client(f"127.0.0.1:{node.ports['n1']}") as other:
            seen = [record.value async for record in other.read(topic, on_undecodable=ParkIn(parked))]
            async with other.subscribe(topic, group=topic, on_undecodable=ParkIn(parked), **LIMIT) as records:
                async for record in records:
                    seen.append(record.value)
                    if record.value == 2:
                        records.drain()
            return seen

    assert asyncio.run(consume()) == [1, 2, 1, 2]
    assert len(list(client.read(parked))) == 4


@pytest.mark.parametrize(
    "option",
    [{"on_undecodable": given} for given in ("park", None, ParkIn(""), ParkIn("orders"))] + [{"on_trimmed": "skip"}],
    ids=str,
)
def test_invalid_options_are_refused(client, option):
    with fails_with("INVALID"):
        client.subscribe("orders", group="billing", **option)


def test_a_group_can_continue_after_retention_has_removed_its_next_record(client):
    topic = create_topic(client)
    for value in range(3):
        client.append(topic, value)
    client.request("PUT", f"/v1/groups/{topic}/positions", {"positions": [{"topic": topic, "partition": 0, "next": 1}]})
    client.request("POST", f"/v1/topics/{topic}/trim", {"before": 2})
    with fails_with("TRIMMED"):
        until_two(client.subscribe(topic, group=topic, **LIMIT))
    assert until_two(client.subscribe(topic, group=topic, on_trimmed="earliest", **LIMIT)) == [2]
    assert saved(client, topic) == 3
