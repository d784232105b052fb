"""Every blocking read ends at its stop event or timeout."""

import asyncio
import contextlib
import threading
from unittest import mock

import pytest

import logdrive
import logdrive.aio
from support.calls import create_topic, fails_with, values

READS = {
    "partition": lambda client, topic, **limits: client.read(topic, follow=True, **limits),
    "stream": lambda client, topic, **limits: client.stream(topic, "chat").read(**limits),
    "group": lambda client, topic, **limits: client.subscribe(topic, group=topic, **limits),
}


@pytest.fixture
def topic(client):
    return create_topic(client, streams=True)


@pytest.mark.parametrize("kind", READS)
def test_stop_ends_a_read_within_a_page(client, topic, kind):
    client.stream(topic, "chat").append_batch([1, 2])
    stop = threading.Event()
    assert [stop.set() or record.value for record in READS[kind](client, topic, stop=stop)] == [1]


@pytest.mark.parametrize("kind", READS)
def test_stop_ends_a_read_that_waits(client, topic, kind):
    stop = threading.Event()
    threading.Timer(0.05, stop.set).start()
    assert values(READS[kind](client, topic, stop=stop)) == []


@pytest.mark.parametrize("kind", READS)
def test_a_read_times_out_without_records(client, topic, kind):
    with fails_with("TIMEOUT"):
        values(READS[kind](client, topic, timeout_ms=50))


def test_a_read_times_out_although_its_node_hangs(relay):
    relay.cut()
    with logdrive.Client(relay.address, request_timeout_ms=3_600_000) as client, fails_with("TIMEOUT"):
        values(client.read("any", follow=True, timeout_ms=50))


@pytest.mark.parametrize("kind", READS)
def test_a_timeout_does_not_look_like_the_end_afterward(client, topic, kind):
    records = iter(READS[kind](client, topic, timeout_ms=50))
    for code in ("TIMEOUT", "CLOSED" if kind == "group" else "TIMEOUT"):
        with fails_with(code):
            next(records)


@contextlib.contextmanager
def interrupted_by(error):
    """Raise as a signal handler may, after a page has arrived."""
    with mock.patch("logdrive._readers.Record", side_effect=error), pytest.raises(error):
        yield


@pytest.mark.parametrize("error", [KeyboardInterrupt, TimeoutError])
def test_a_read_skips_no_page_after_a_signal(client, topic, error):
    client.append(topic, 1)
    records = client.read(topic)
    with interrupted_by(error):
        next(records)
    with fails_with("CLOSED"):
        next(records)


def test_an_asynchronous_read_skips_no_page_after_a_signal(client, relay, topic):
    async def read():
        async with logdrive.aio.Client(relay.address) as reader:
            records = reader.read(topic)
            with interrupted_by(TimeoutError):
                await anext(records)
            with fails_with("CLOSED"):
                await anext(records)

    client.append(topic, 1)
    asyncio.run(read())
