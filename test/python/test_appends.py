"""Appending and reading records."""

import asyncio
import itertools
import json
import os
import pickle
import random
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest

from logdrive import LogError, NewJob, NewRecord, _producers, _records, _topics, aio
from logdrive._partitioning import murmur2, partition_of_key
from support.calls import create_topic, fails_with, giving_up_after, values
from support.processes import ROOT

KEY_HASHES = json.loads((ROOT / "test/golden/key-hashes.json").read_bytes())


@pytest.mark.parametrize(("key", "signed_hash"), KEY_HASHES)
def test_the_key_hash_matches_the_table_of_the_typescript_client(key, signed_hash):
    assert murmur2(key.encode()) == signed_hash % 2**32


def test_a_key_goes_to_the_partition_that_a_node_chooses(client):
    topic = create_topic(client, partitions=7)
    for key, _ in KEY_HASHES:
        by_node = client.request("POST", f"/v1/topics/{topic}/records", {"records": [{"key": key, "value": "0"}]})
        assert client.append(topic, 1, key=key).partition == by_node["partition"]
        assert client.append(topic, 1, key=key.encode()).partition == by_node["partition"]


def test_keys_follow_added_partitions(client, monkeypatch):
    monkeypatch.setattr(_topics, "_LAYOUT_MAX_AGE", 3_600)
    topic = create_topic(client)
    assert client.append(topic, 1, key="abc").partition == 0
    client.request("POST", f"/v1/topics/{topic}/partitions", {"partitions": 2})
    assert client.append(topic, 1, key="abc").partition == 1


def test_a_call_can_name_an_added_partition(node, client, monkeypatch):
    monkeypatch.setattr(_topics, "_LAYOUT_MAX_AGE", 3_600)
    topic = create_topic(client)

    async def append_across_a_growth():
        async with aio.Client(node.servers) as other:
            for partition in (None, 3):
                client.append(topic, 1, partition=partition)
                client.enqueue(topic, 2, partition=partition)
                await other.append(topic, 3, partition=partition)
                await other.enqueue(topic, 4, partition=partition)
                client.request("POST", f"/v1/topics/{topic}/partitions", {"partitions": 4})

    asyncio.run(append_across_a_growth())
    assert client.request("GET", f"/v1/topics/{topic}")["partitions"][3]["tail"] == 4


@pytest.mark.parametrize("call", ["append_batch", "enqueue", "enqueue_batch"])
def test_records_are_placed_again_if_partitions_are_added_during_a_call(client, monkeypatch, call):
    topic = create_topic(client, partitions=2)
    load_layout = _topics.Topics.load_layout

    async def load_then_grow(self, name):
        layout = await load_layout(self, name)
        monkeypatch.undo()
        client.request("POST", f"/v1/topics/{topic}/partitions", {"partitions": 4})
        return layout

    monkeypatch.setattr(_topics.Topics, "load_layout", load_then_grow)
    keys = sorted("abcdefgh", key=lambda key: -partition_of_key(key, 4)) * 2
    if call == "append_batch":
        client.append_batch(topic, [NewRecord(at, key=key) for at, key in enumerate(keys)])
    elif call == "enqueue_batch":
        client.enqueue_batch(topic, [NewJob(at, key=key) for at, key in enumerate(keys)])
    else:
        for at, key in enumerate(keys):
            client.enqueue(topic, at, key=key)
    for partition in range(4):
        own = [at for at, key in enumerate(keys) if partition_of_key(key, 4) == partition]
        assert values(client.read(topic, partition)) == own


def test_a_record_is_read_as_it_was_appended(client):
    topic = create_topic(client)
    value = {"text": "Zoë 😀", "list": [1, 2.5, None, True]}
    ack = client.append(topic, value, key="k", headers={"trace": "7f"})
    [record] = client.read(topic)
    assert (ack.partition, ack.offset, ack.count) == (0, 0, 1)
    assert pickle.loads(pickle.dumps(record)).value == value
    assert (record.offset, record.key, record.value, record.headers) == (0, "k", value, {"trace": "7f"})


def test_bytes_that_are_not_utf8_arrive_unchanged(client):
    topic = create_topic(client)
    data = bytes(range(256))
    client.append(topic, data, key=b"\xff", headers={"binary": b"\xfe", "text": "t"})
    client.append_batch(topic, [b"plain", b""])
    binary, plain, empty = client.read(topic)
    assert (binary.data, binary.key, binary.headers) == (data, b"\xff", {"binary": b"\xfe", "text": "t"})
    assert (plain.data, plain.key, empty.data, empty.value) == (b"plain", None, b"", None)
    for record in (binary, plain):
        with fails_with("INVALID"):
            _ = record.value


def test_json_may_have_whitespace_or_a_byte_order_mark_but_nothing_else(client):
    topic = create_topic(client)
    client.append_batch(topic, [b" [1]", b"[1]\n", b"\xef\xbb\xbf[1]", b"[1] 2"])
    *padded, trailing = client.read(topic)
    assert values(padded) == [[1], [1], [1]]
    with fails_with("INVALID"):
        _ = trailing.value


@pytest.mark.parametrize("value", [float("nan"), {"deep": [float("inf")]}, {1, 2}, ["\ud800"]], ids=ascii)
def test_a_value_that_javascript_cannot_parse_is_refused(client, value):
    topic = create_topic(client)
    with fails_with("INVALID"):
        client.append_batch(topic, ["fine", value])
    assert client.append(topic, "next").offset == 0


@pytest.mark.parametrize("key", [1, -7, 1.5, 1e-07, 1e22, True, False, None], ids=ascii)
def test_keys_that_json_would_merge_are_refused(client, key):
    text = json.dumps(key)
    for value in ({key: "a", text: "b"}, [{"deep": {text: "a", "other": 0, key: "b"}}]):
        with fails_with("INVALID"):
            client.append("any", value)
        with fails_with("INVALID"):
            _records.portable_copy(value)
    assert _records.portable_copy({"other": {key: "a"}, text: "b"}) == {"other": {text: "a"}, text: "b"}


def test_a_circular_value_is_refused(client):
    value = []
    value.append(value)
    with fails_with("INVALID"):
        client.append("any", value)


def test_values_are_encoded_alike_without_the_accelerator(monkeypatch):
    value = {"text": 'é"\n', 1: [1.5, None, True, (2**70,)]}
    expected = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    assert _records.to_json(value) == expected
    monkeypatch.setattr(json.encoder, "c_make_encoder", None)
    monkeypatch.setattr(_records, "_encode", _records._create_encoder())
    assert _records.to_json(value) == expected
    with fails_with("INVALID"):
        _records.to_json(float("nan"))


def test_malformed_arguments_are_refused(client):
    topic = create_topic(client)
    for call in (
        lambda: client.append(topic, 1, key=42),
        lambda: client.append(topic, 1, key="\ud800"),
        lambda: client.append(topic, 1, headers={"count": 1}),
        lambda: client.append_batch(topic, "abc"),
        lambda: client.append_later(topic, 1),
        lambda: client.append_later(topic, 1, after_ms=1, at=datetime.now()),
    ):
        with fails_with("INVALID"):
            call()
    assert client.append_batch(topic, []) == []
    assert values(client.read(topic)) == []


@pytest.mark.parametrize("mebibytes", [2, 20])
def test_an_oversized_record_is_refused(client, mebibytes):
    topic = create_topic(client)
    with fails_with("TOO_LARGE"):
        client.append(topic, "x" * mebibytes * 2**20)
    assert client.append(topic, "next").offset == 0


def test_a_batch_is_split_by_key_and_keeps_the_order_of_each(client):
    topic = create_topic(client, partitions=3)
    acks = client.append_batch(topic, (NewRecord(number, key=f"k{number % 10}") for number in range(4_000)))
    assert sum(ack.count for ack in acks) == 4_000
    records = [record for partition in range(3) for record in client.read(topic, partition)]
    for digit in range(10):
        assert values(record for record in records if record.key == f"k{digit}") == list(range(digit, 4_000, 10))


def test_a_batch_that_fails_in_its_second_partition_reports_what_was_appended(client):
    topic = create_topic(client, partitions=2)
    with fails_with("TOO_LARGE", "unknown") as raised:
        client.append_batch(topic, [NewRecord(1, key="21"), NewRecord("x" * 2**21, key="abc")])
    assert [(ack.partition, ack.count) for ack in raised.value.details["acks"]] == [(0, 1)]


@pytest.mark.parametrize("gateway_status", [None, 502])
def test_an_append_whose_response_is_lost_is_stored_once(client, proxy, proxied, gateway_status):
    topic = create_topic(client)
    proxy.responses_to_lose, proxy.gateway_status = 2, gateway_status
    assert proxied.append_batch(topic, [1, 2])[0].offset == 0
    assert proxied.append(topic, 3).offset == 2
    assert len(proxy.posts) == 4
    assert values(client.read(topic)) == [1, 2, 3]


def test_the_append_after_an_unknown_outcome_is_not_taken_for_a_duplicate(client, proxy, proxied):
    topic = create_topic(client)
    proxied.append(topic, "first")
    proxy.responses_to_lose = 1_000
    with giving_up_after(3), fails_with("CONNECTION", "unknown"):
        proxied.append(topic, "in doubt")
    proxy.responses_to_lose = 0
    proxied.append(topic, "next")
    assert values(client.read(topic)) == ["first", "in doubt", "next"]


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_uses_its_own_producer_and_connection(client):
    topic = create_topic(client)
    client.append(topic, "before")
    child = os.fork()
    name = "parent" if child else "child"
    is_correct = False
    try:
        acks = [client.append(topic, f"{name} {number}") for number in range(50)]
        stored = values(client.read(topic))
        is_correct = [stored[ack.offset] for ack in acks] == [f"{name} {number}" for number in range(50)]
    finally:
        if not child:
            os._exit(0 if is_correct else 1)
    assert os.waitpid(child, 0)[1] == 0
    assert is_correct
    assert len(values(client.read(topic))) == 101


def test_threads_share_a_client_without_losing_records(client):
    topic = create_topic(client)
    with ThreadPoolExecutor(8) as threads:
        acks = list(threads.map(lambda number: client.append(topic, number), range(200)))
    stored = values(client.read(topic))
    assert [stored[ack.offset] for ack in acks] == list(range(200))
    assert len(stored) == 200


def test_each_sequence_has_its_own_producer(client, proxy, proxied, monkeypatch):
    monkeypatch.setattr(_producers, "_SNAPSHOT_TIME", 3_600)
    topic = create_topic(client, partitions=2, streams=True)
    for _ in range(2):
        for partition in (0, 1):
            proxied.append_batch(topic, [1, 2, 3], partition=partition)
            proxied.append_later(topic, 1, after_ms=60_000, partition=partition)
            proxied.stream(topic, f"stream {partition}").append_batch([1, 2, 3])
    ids = [headers["Producer-Id"] for _, headers in proxy.posts]
    assert len(set(ids)) == 6
    assert ids[:6] == ids[6:]
    assert [headers["Producer-Seq"] for _, headers in proxy.posts[6:]] == ["3", "1", "1"] * 2


def test_the_least_recently_used_producers_are_forgotten(client, proxy, proxied, monkeypatch):
    monkeypatch.setattr(_producers, "_SCOPES_MAX", 2)
    monkeypatch.setattr(_producers, "_SNAPSHOT_TIME", 3_600)
    topic = create_topic(client, streams=True)
    for name in "abacab":
        proxied.stream(topic, name).append(name)
    assert [headers["Producer-Seq"] for _, headers in proxy.posts] == ["0", "0", "1", "0", "2", "0"]


def test_appends_go_on_in_a_recreated_topic_and_followers_fail(client):
    topic = create_topic(client)
    client.append(topic, "old")
    follower = client.read(topic, follow=True)
    assert next(follower).value == "old"
    client.request("DELETE", f"/v1/topics/{topic}")
    create_topic(client, name=topic)
    client.append_batch(topic, ["new", "newer"])
    assert values(client.read(topic)) == ["new", "newer"]
    with fails_with("STALE_TOKEN"):
        next(follower)


def test_a_follower_gets_new_records_also_after_a_trim(client):
    topic = create_topic(client)
    client.append_batch(topic, [0, 1, 2])
    follower = client.read(topic, offset=1, follow=True)
    assert values(itertools.islice(follower, 2)) == [1, 2]
    client.append(topic, 3)
    client.request("POST", f"/v1/topics/{topic}/trim", {"before": 3})
    assert next(follower).value == 3
    with fails_with("TRIMMED") as raised:
        next(client.read(topic, offset=0))
    assert raised.value.details["earliest"] == 3


def test_a_delayed_record_arrives_once_although_its_response_was_lost(client, proxy, proxied):
    topic = create_topic(client, partitions=2)
    proxy.responses_to_lose = 1
    later = proxied.append_later(topic, "soon", key="abc", after_ms=300)
    client.append_later(topic, "last", key="abc", after_ms=400)
    assert values(itertools.islice(client.read(topic, later.partition, follow=True), 2)) == ["soon", "last"]
    assert later.cancel() is False


@pytest.mark.parametrize("cluster", ["node", "previous_node"])
def test_a_delayed_record_can_be_canceled(request, cluster):
    with request.getfixturevalue(cluster).client() as client:
        topic = create_topic(client)
        due = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
        later = client.append_later(topic, "tomorrow", at=due)
        assert later.due_ms == due.timestamp() * 1000
        assert later.cancel() is True


def test_the_append_after_a_refusal_by_a_proxy_is_not_taken_for_a_duplicate(client, proxy, proxied):
    # A proxy that repeats a request may pass on the refusal of the repetition, although the original was stored.
    topic = create_topic(client)
    proxy.responses_to_lose, proxy.gateway_status = 1, 413
    with fails_with("TOO_LARGE"):
        proxied.append(topic, "stored")
    proxied.append(topic, "next")
    assert values(client.read(topic)) == ["stored", "next"]


@pytest.mark.parametrize("old_partitions", [1, 2, 8])
@pytest.mark.parametrize("first_key", ["21", "abc"])
def test_keys_go_to_their_partition_at_once_in_a_recreated_topic(client, monkeypatch, old_partitions, first_key):
    monkeypatch.setattr(_topics, "_LAYOUT_MAX_AGE", 3_600)
    topic = create_topic(client, partitions=old_partitions)
    client.append(topic, "old", key="abc")
    client.request("DELETE", f"/v1/topics/{topic}")
    create_topic(client, name=topic, partitions=3)
    # A producer that has appended to the new topic says nothing about the cached number of partitions.
    client.append(topic, "explicit", partition=0)
    keys = [first_key, *"abcdefgh"]
    client.append_batch(topic, [NewRecord(key, key=key) for key in keys])
    stored = [record for partition in range(3) for record in client.read(topic, partition) if record.key]
    assert sorted((record.key, record.partition) for record in stored) == sorted(
        (key, partition_of_key(key, 3)) for key in keys
    )


def test_a_read_does_not_continue_in_a_recreated_topic(client):
    topic = create_topic(client)
    client.append_batch(topic, ["old"] * 1_500)
    reader = client.read(topic)
    next(reader)
    client.request("DELETE", f"/v1/topics/{topic}")
    create_topic(client, name=topic)
    client.append_batch(topic, ["new"] * 1_500)
    with fails_with("STALE_TOKEN"):
        list(reader)


def test_a_cached_layout_is_not_loaded_again(client, monkeypatch):
    monkeypatch.setattr(_topics, "_LAYOUT_MAX_AGE", 3_600)
    topic = create_topic(client, partitions=2)
    batch = [NewRecord(1, key="21"), NewRecord(2, key="abc")]
    client.append_batch(topic, batch)
    monkeypatch.delattr(_topics.Topics, "load_layout")
    assert [(ack.partition, ack.offset) for ack in client.append_batch(topic, batch)] == [(0, 1), (1, 1)]


def test_a_delay_may_be_a_float_and_a_time_without_a_zone_gets_a_warning(client):
    topic = create_topic(client)
    assert client.append_later(topic, 1, after_ms=3_600_000.0).cancel()
    with pytest.warns(UserWarning, match="local time") as warnings:
        client.append_later(topic, 1, at=datetime.now())
    assert warnings[0].filename == __file__


def test_an_append_leaves_the_global_random_generator_alone(client):
    state = random.getstate()
    client.append(create_topic(client, partitions=2), 1)
    assert random.getstate() == state


def test_a_refusal_names_records_by_their_index_in_the_call(client):
    topic = create_topic(client, partitions=2, streams=True)
    first, second = (next(key for key in "abcdefgh" if partition_of_key(key, 2) == number) for number in range(2))
    client.stream(topic, second).append(0, close=True)
    # The second round uses the cached layout.
    for _ in range(2):
        with pytest.raises(LogError) as refusal:
            client.append_batch(topic, [NewRecord(1, first), NewRecord(2, first), NewRecord(3, second)])
        assert (refusal.value.code, refusal.value.details["records"]) == ("CLOSED_STREAM", "2")


@pytest.mark.parametrize(("records", "named"), [("0,2", "10,12"), ("0,2,…", "10,12,…"), ("0,2,1…", "10,12,…")])
def test_a_cut_list_of_refused_records_keeps_its_mark(records, named):
    with pytest.raises(LogError) as refusal, _topics._naming_records([(10, {}), (11, {}), (12, {})]):
        raise LogError("CLOSED_STREAM", "The stream is closed.", details={"records": records})
    assert refusal.value.details["records"] == named
