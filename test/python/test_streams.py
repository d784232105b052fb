"""Streams and their versions."""

import copy
import itertools
import operator
import pickle
import random
from functools import partial

import pytest

from logdrive import Folded, NewRecord, Record
from support.calls import create_topic, fails_with, values
from support.processes import DEADLINE


@pytest.fixture
def topic(client):
    return create_topic(client, partitions=2, streams=True)


def test_a_reader_follows_a_stream_until_it_is_closed(client, topic):
    stream = client.stream(topic, "chat")
    assert values(stream.read(follow=False)) == []
    first = stream.append("a")
    reader = stream.read()
    assert next(reader).value == "a"
    stream.append_batch(range(1_500))
    assert values(stream.read(after=first.version, follow=False)) == list(range(1_500))
    stream.close()
    assert values(reader) == list(range(1_500))
    with fails_with("CLOSED_STREAM"):
        stream.append("late")


def test_an_append_can_close_the_stream(client, topic):
    stream = client.stream(topic, "chat")
    stream.append(b"\xff", headers={"kind": "last"}, close=True)
    assert [(record.data, record.headers) for record in stream.read()] == [(b"\xff", {"kind": "last"})]


def test_if_version_refuses_a_stale_writer(client, topic):
    stream = client.stream(topic, "cart")
    assert stream.version() == "new"
    first = stream.append(1, if_version="new")
    second = stream.append(2, if_version=first.etag)
    for stale in ("new", first.etag):
        with fails_with("VERSION_CONFLICT") as raised:
            stream.append("stale", if_version=stale)
        assert raised.value.details["version"] == second.version == stream.version()
        assert raised.value.details["etag"] == second.etag == stream.etag()
    stream.append(3, if_version=second.etag)
    assert values(stream.read(follow=False)) == [1, 2, 3]


@pytest.mark.parametrize("name", ["a/b", "a%2Fb", "what? #1 & more", "顧客/😀", "x/close", "a+b"])
def test_a_name_is_percent_encoded(client, topic, name):
    client.stream(topic, name).append(1)
    assert [record.key for record in client.stream(topic, name).read(follow=False)] == [name]


def test_appends_go_on_after_the_stream_was_deleted(client, topic):
    stream = client.stream(topic, "chat")
    stream.append("old")
    client.request("DELETE", f"/v1/topics/{topic}/streams/chat")
    assert stream.version() == "new"
    stream.append("new")
    stream.append("newer")
    assert values(stream.read(follow=False)) == ["new", "newer"]


@pytest.mark.parametrize("options", [{}, {"if_version": "new"}, {"close": True}], ids=str)
def test_an_append_whose_response_is_lost_succeeds_once(client, topic, proxy, proxied, options):
    proxy.responses_to_lose = 1
    ack = proxied.stream(topic, "cart").append(1, **options)
    assert len(proxy.posts) == 2
    assert ack.version == client.stream(topic, "cart").version()
    assert values(client.stream(topic, "cart").read(follow=False)) == [1]


def test_a_conflict_after_a_lost_response_has_an_unknown_outcome(client, topic, proxy, proxied):
    client.stream(topic, "cart").append(1)
    proxy.responses_to_lose = 1
    with fails_with("CONNECTION", "unknown") as raised:
        proxied.stream(topic, "cart").append(2, if_version="new")
    assert raised.value.__cause__.code == "VERSION_CONFLICT"


def test_a_node_refuses_the_parameter_idempotent_without_a_producer(client, topic):
    with fails_with("INVALID") as raised:
        client.request("POST", f"/v1/topics/{topic}/streams/cart?idempotent=true", {"records": [{"value": "1"}]})
    assert "producer headers" in raised.value.message


@pytest.mark.parametrize("value", ["abc", b"abc", bytearray(b"abc"), {"a": 1}], ids=repr)
def test_one_value_is_not_taken_for_a_batch(client, topic, value):
    for append_batch in (client.stream(topic, "chat").append_batch, lambda items: client.append_batch(topic, items)):
        with fails_with("INVALID"):
            append_batch(value)


def test_a_follower_knows_the_partition_and_ends_when_its_stream_is_deleted(client, topic):
    stream = client.stream(topic, "chat")
    stream.append("a")
    reader = stream.read(timeout_ms=DEADLINE * 1_000)
    assert next(reader).partition == client.request("GET", f"/v1/topics/{topic}/streams/chat/info")["partition"]
    client.request("DELETE", f"/v1/topics/{topic}/streams/chat")
    assert values(reader) == []
    # A reader that begins after the deletion waits for the next stream of that name.
    late = stream.read(timeout_ms=200)
    with fails_with("TIMEOUT"):
        next(late)


def test_a_reader_does_not_continue_with_the_next_stream_of_that_name(client, topic):
    stream = client.stream(topic, "chat")
    stream.append("old")
    reader = stream.read(timeout_ms=DEADLINE * 1_000)
    last = next(reader)
    client.request("DELETE", f"/v1/topics/{topic}/streams/chat")
    stream.append("new")
    assert values(reader) == []
    assert values(stream.read(from_=last.cursor, follow=False)) == []
    assert values(stream.read(follow=False)) == ["new"]


def test_a_follower_that_resumes_at_the_last_record_ends_when_its_stream_is_deleted(client, topic):
    stream = client.stream(topic, "chat")
    stream.append("a")
    [last] = stream.read(follow=False)
    client.request("DELETE", f"/v1/topics/{topic}/streams/chat")
    assert values(stream.read(from_=last.cursor, timeout_ms=DEADLINE * 1_000)) == []


def test_readers_of_the_whole_topic_see_the_kind_of_a_marker(client):
    topic = create_topic(client, streams=True)
    stream = client.stream(topic, "chat")
    stream.append_batch(["a", b""])
    stream.close()
    stream.delete()
    expected = [("a", None), (None, None), (None, "close"), (None, "delete")]
    assert [(record.value, record.marker) for record in client.read(topic, on_undecodable="skip")] == expected
    with client.subscribe(topic, group=topic) as records:
        assert [(record.value, record.marker) for record in itertools.islice(records, 4)] == expected


def test_a_copy_of_a_deletion_is_refused(client):
    topic = create_topic(client, streams=True)
    stream = client.stream(topic, "chat")
    etag = stream.append("a").etag
    with fails_with("VERSION_CONFLICT"):
        stream.delete(if_version=f"{etag}1")
    stream.delete(if_version=etag)
    deletion = list(client.read(topic))[-1]
    assert deletion.headers == {"logdrive.stream": "delete"}
    for headers in (deletion.headers, deletion.headers | {"hop": "1"}):
        with fails_with("INVALID"):
            client.append(topic, deletion.data, key=deletion.key, headers=headers)


def test_several_streams_change_together(client, topic):
    shows = create_topic(client, streams=True)
    records = [NewRecord(1, key="a"), NewRecord(2, key="b")]
    [ack] = client.append_batch(shows, records, if_versions={"a": "new", "b": "new"})
    with fails_with("VERSION_CONFLICT"):
        client.append_batch(shows, records, if_versions={"a": ack.etags["a"], "b": ack.etags["a"]})
    assert ack.etags == {name: client.stream(shows, name).etag() for name in "ab"}
    refused = [{}, {"c": "new"}, {"a": True}, []]
    for name, versions in [*((shows, each) for each in refused), (topic, {"a": "new"})]:
        with fails_with("INVALID"):
            client.append_batch(name, records, if_versions=versions)
    assert values(client.stream(shows, "a").read(follow=False)) == [1]


def test_an_etag_is_a_condition(client, topic):
    stream = client.stream(topic, "tagged")
    ack = stream.append(1, if_version=stream.fold(operator.add, 0).etag)
    folded = stream.fold(operator.add, 0)
    assert folded.etag == ack.etag
    assert stream.fold(operator.add, 0, from_=Folded(1, folded.version, folded.cursor)).etag == ack.etag
    other = f"1-{ack.version}"
    with fails_with("VERSION_CONFLICT"):
        stream.append(2, if_version=other)
    with fails_with("VERSION_CONFLICT"):
        client.append_batch(topic, [2], key="tagged", if_versions={"tagged": other})
    with fails_with("VERSION_CONFLICT"):
        stream.close(if_version=other)
    stream.delete(if_version=stream.append(2, if_version=ack.etag).etag)


def test_a_version_is_no_condition(client, topic):
    stream = client.stream(topic, "cart")
    version = stream.append(1).version
    for condition in (version, str(version)):
        for call in (partial(stream.append, 2), partial(stream.append_batch, []), stream.close, stream.delete):
            with fails_with("INVALID"):
                call(if_version=condition)
        with fails_with("INVALID"):
            client.append_batch(topic, [2], key="cart", if_versions={"cart": condition})
    assert stream.version() == version


def test_each_record_has_the_etag_of_its_append(client):
    topic = create_topic(client, streams=True)
    stream = client.stream(topic, "cart")
    etags = [stream.append(value).etag for value in range(3)]
    assert [record.etag for record in stream.read(follow=False)] == etags
    assert [record.etag for record in client.read(topic, follow=False)] == etags


@pytest.mark.parametrize(("offset", "etag"), [(2, "5-2"), (9, "5-9"), (10, "7-10"), (19, "7-19"), (20, "9-20")])
def test_the_etag_of_a_record_names_its_timeline(offset, etag):
    cursor = "0.30.1.0000000b-9.fffffffe-123.0.0000000a-5.4.0000000a-7.10.0000000b-8.20.0000000b-9.20"
    assert Record("shows", 0, {"offset": offset}, cursor).etag == etag


def test_a_fold_continues_from_a_snapshot(client, topic):
    stream = client.stream(topic, "sum")
    assert stream.fold(operator.add, 0) == Folded(0, "new")
    stream.append_batch([1] * 1_500)
    ack = stream.append_batch([1] * 1_500)
    first = stream.fold(operator.add, 0)
    assert (first.state, first.version) == (3_000, ack.version)
    stream.append(2)
    assert stream.fold(operator.add, 0, from_=Folded(10, first.version, first.cursor)).state == 12
    for bad in [first.cursor, Folded(0, first.version), Folded(0, 1, first.cursor), Folded(0, 1, "x")]:
        with fails_with("INVALID"):
            stream.fold(operator.add, 0, from_=bad)
    with fails_with("VERSION_CONFLICT"):
        stream.close(if_version=first.etag)


def test_a_fold_protects_its_first_state_and_refuses_an_async_step(client, topic):
    stream = client.stream(topic, "list")
    initial = []
    stream.append([1])
    first = stream.fold(operator.iadd, initial)
    stream.append([2])
    assert [stream.fold(operator.iadd, initial, from_=first).state for _ in range(2)] == [[1, 2], [1, 2]]
    assert (initial, first.state) == ([], [1])
    assert stream.fold(lambda _state, _value: initial, initial).state is not initial

    async def step(state, value):
        return state + value

    with fails_with("INVALID"):
        stream.fold(step, initial)
    with fails_with("INVALID"):
        stream.fold(operator.iadd, (value for value in initial))


def test_a_fold_equals_a_replay_whatever_commands_do_with_their_states(client, topic):
    source = random.Random(20270110)
    empty = {"items": []}
    histories = {name: [] for name in "abc"}
    snapshots = [None]
    caches = [lambda folded: folded, copy.copy, copy.deepcopy, lambda folded: pickle.loads(pickle.dumps(folded))]

    def evolve(cart, item):
        cart["items"].append(item)
        return cart

    for _ in range(100):
        name, history = source.choice(list(histories.items()))
        stream = client.stream(topic, name)
        folded = stream.fold(evolve, source.choice([empty, lambda: empty]), from_=source.choice(snapshots[-4:]))
        assert folded.state == {"items": history}
        items = [source.randrange(100) for _ in range(source.randrange(3))]
        folded.state["items"] += items
        snapshots.append(source.choice(caches)(folded))
        if source.random() < 0.7:
            stream.append_batch(items, if_version=folded.etag)
            history += items
        elif history and source.random() < 0.3:
            stream.delete(if_version=folded.etag)
            history.clear()
    assert empty == {"items": []}


def test_a_command_does_not_change_the_parts_of_initial_that_a_step_has_returned(client, topic):
    empty = {"is_new": True, "items": []}

    def evolve(_cart, _event):
        return {**empty, "is_new": False}

    stream = client.stream(topic, "ann")
    stream.append("opened")
    folded = stream.fold(evolve, empty)
    folded.state["items"].append("of this cart")
    assert client.stream(topic, "bob").fold(evolve, empty).state == {"is_new": True, "items": []}
    assert stream.fold(evolve, empty, from_=folded).state == {"is_new": False, "items": []}


def test_a_state_that_cannot_be_copied_is_a_result_but_no_snapshot(client, topic):
    class Fields(dict):
        # copy.deepcopy() gets a KeyError when it looks for __deepcopy__.
        __getattr__ = dict.__getitem__

    def evolve(items, event):
        return [*items, Fields(event)]

    stream = client.stream(topic, "ann")
    stream.append({"name": "tea"})
    folded = stream.fold(evolve, [])
    assert folded.state[0].name == "tea"
    with fails_with("INVALID"):
        stream.fold(evolve, [], from_=folded)


def test_a_fold_of_a_trimmed_stream_needs_its_snapshot(client, topic):
    stream = client.stream(topic, "sum")
    stream.append(1)
    snapshot = stream.fold(operator.add, 0)
    client.request("POST", f"/v1/topics/{topic}/streams/sum/trim", {"before": stream.append(2).version})
    with fails_with("TRIMMED"):
        stream.fold(operator.add, 0)
    assert stream.fold(operator.add, 0, from_=snapshot).state == 3
    assert stream.fold(operator.add, 0, complete=False).state == 2


def test_an_empty_batch_only_checks_its_condition(client, topic):
    stream = client.stream(topic, "cart")
    assert stream.append_batch([], if_version="new").etag == "new"
    ack = stream.append(1)
    assert stream.append_batch([]).count == 0
    assert stream.append_batch(iter([]), if_version=ack.etag).version == ack.version == stream.version()
    with fails_with("VERSION_CONFLICT") as raised:
        stream.append_batch([], if_version="new")
    assert raised.value.details["etag"] == ack.etag


def test_a_stream_refuses_the_cursor_of_another_stream(client):
    topic = create_topic(client, streams=True)
    ann, bob = client.stream(topic, "ann"), client.stream(topic, "bob")
    bob.append(1)
    ann.append(2)
    [record] = ann.read(follow=False)
    with fails_with("STALE_TOKEN"):
        values(bob.read(from_=record.cursor, follow=False))


def test_the_last_records_are_read(client, topic):
    stream = client.stream(topic, "last")
    assert values(stream.read(last=2, follow=False)) == []
    ack = stream.append_batch([1, 2, 3, 4])
    assert values(stream.read(last=2, before=ack.version)) == [2, 3]
    assert values(stream.read(last=9, follow=False)) == [1, 2, 3, 4]
    reader = stream.read(last=1)
    assert next(reader).value == 4
    stream.append(5, close=True)
    assert values(reader) == [5]
    with fails_with("INVALID"):
        stream.read(before=1)
