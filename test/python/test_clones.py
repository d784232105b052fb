"""Processes that start from one memory snapshot have the same pid, and inherit the same producers."""

import copy
import time

import pytest

from logdrive import _producers
from support.calls import create_topic, fails_with, values
from support.processes import DEADLINE, eventually

APPENDS = {
    "record": lambda client, topic, value: client.append(topic, value),
    "job": lambda client, topic, value: client.enqueue(topic, value),
    "delayed": lambda client, topic, value: client.append_later(topic, value, after_ms=1),
    "stream": lambda client, topic, value: client.stream(topic, "chat").append(value),
}


def snapshot(client):
    """Return a function that restores the client's producers, after a pause of so many seconds."""
    producers = client._producers
    saved = copy.deepcopy(producers._idle)

    def restore(pause):
        producers._idle = copy.deepcopy(saved)
        producers._used_at -= pause

    return restore


@pytest.mark.parametrize("kind", APPENDS)
def test_every_clone_stores_its_append_or_fails_once(client, monkeypatch, kind):
    topic = create_topic(client, streams=True)
    # Descending epochs, so that clones of the second snapshot are fenced.
    steps = iter(range(1_000, 0, -1))
    monkeypatch.setattr(_producers.secrets, "randbelow", lambda _: next(steps))
    APPENDS[kind](client, topic, 0)
    for clones in ([1, 2], [3, 4, 5]):
        restore = snapshot(client)
        for value in clones:
            restore(60)
            if value > 3:
                with fails_with("PRODUCER_FENCED", "unknown"):
                    APPENDS[kind](client, topic, value)
            APPENDS[kind](client, topic, value)
    eventually(lambda: sorted(values(client.read(topic))) == list(range(6)))


def test_pauses_do_not_fill_the_table_of_producers(client, proxy, proxied, monkeypatch):
    monkeypatch.setattr(_producers.secrets, "randbelow", lambda bound: bound // 2)
    topic = create_topic(client)
    began = proxied._producers._used_at
    for value in range(5):
        proxied.append(topic, value)
        snapshot(proxied)(5)
    assert len({headers["Producer-Id"] for _, headers in proxy.posts}) == 2
    # The epochs of an id last for the week in which a partition remembers it.
    weeks = (4 * 5 + time.time() - began) / (7 * 86_400)
    assert int(proxy.posts[-1][1]["Producer-Epoch"]) < weeks * _producers._EPOCH_MAX


@pytest.mark.parametrize("batch", [["lost"], ["lost", "stored"]])
def test_a_clone_that_notices_no_pause_does_not_acknowledge_the_records_of_another(client, monkeypatch, batch):
    monkeypatch.setattr(_producers, "_SNAPSHOT_TIME", 3_600)
    # A duplicate counts as a success if its original cannot be read in time.
    monkeypatch.setattr(_producers, "_CHECK_TIME", DEADLINE)
    topic = create_topic(client)
    client.append(topic, "warm-up")
    restore = snapshot(client)
    client.append(topic, "other")
    restore(0)
    with fails_with("PRODUCER_FENCED", "unknown"):
        client.append_batch(topic, batch)
    client.append(topic, "next")
    assert values(client.read(topic)) == ["warm-up", "other", *batch[1:], "next"]


def test_the_clients_own_duplicate_is_a_success(client, proxy, proxied):
    topic = create_topic(client)
    proxied.append(topic, "warm-up")
    proxy.responses_to_lose = 1
    assert proxied.append_batch(topic, ["ü", b"text", b"\xff", b"", b"\xef\xbb\xbfmark"])[0].offset == 1
