"""A list goes to all of its partitions together, in both clients."""

import asyncio
import contextvars
import threading
import time

import pytest

import logdrive
from logdrive import LogError, NewJob, NewRecord, _senders, _topics, aio
from logdrive._partitioning import partition_of_key
from logdrive._transport import Transport
from support.calls import create_topic, fails_with, values
from support.processes import DEADLINE, eventually

PARTITIONS = 8
KEYS = [
    next(key for key in map(str, range(999)) if partition_of_key(key, PARTITIONS) == at) for at in range(PARTITIONS)
]


@pytest.fixture(params=["sync", "asyncio"])
def kind(request):
    return request.param


@pytest.fixture(params=["append_batch", "enqueue_batch"])
def call(request):
    return request.param


def send_lists(node, kind, call, topic, *lists, **options):
    """Send each list of keys with one client, and return the results. The values count up."""
    item = NewRecord if call == "append_batch" else NewJob
    numbers = iter(range(999))
    batches = [[item(next(numbers), key=key) for key in keys] for keys in lists]
    if kind == "sync":
        with logdrive.Client(node.servers, **options) as client:
            return [getattr(client, call)(topic, batch) for batch in batches]

    async def send():
        async with aio.Client(node.servers, **options) as client:
            return [await getattr(client, call)(topic, batch) for batch in batches]

    return asyncio.run(send())


def before_appends(monkeypatch, act):
    """Await `act(runtime, partition)` before each append."""
    send = Transport.send

    async def intercept(self, request):
        if request.method == "POST" and "partition=" in request.path:
            await act(self.runtime, int(request.path.rpartition("partition=")[2]))
        return await send(self, request)

    monkeypatch.setattr(Transport, "send", intercept)


async def until(runtime, is_done):
    deadline = time.monotonic() + DEADLINE
    while not is_done():
        assert time.monotonic() < deadline
        await runtime.sleep(0.001)


def stored(client, topic, partitions=PARTITIONS):
    return [values(client.read(topic, partition)) for partition in range(partitions)]


def test_a_reset_reads_all_partitions_in_one_round_trip(client, monkeypatch):
    topic = create_topic(client, partitions=PARTITIONS)
    client.append_batch(topic, [NewRecord(0, key=key) for key in KEYS])
    send = Transport.send
    begun = []

    async def intercept(self, request):
        if "/records" in request.path:
            begun.append(request.path)
            await until(self.runtime, lambda: len(begun) == PARTITIONS)
        return await send(self, request)

    monkeypatch.setattr(Transport, "send", intercept)
    moves = client.reset_group(topic, "latest", topic=topic, create=True)["partitions"]
    assert [(move["partition"], move["to"]) for move in moves] == [(at, 1) for at in range(PARTITIONS)]


def test_all_partitions_of_a_list_share_one_round_trip(node, client, monkeypatch, kind, call):
    topic = create_topic(client, partitions=PARTITIONS)
    begun = []

    async def wait_for_all(runtime, partition):
        begun.append(partition)
        wanted = -(-len(begun) // PARTITIONS) * PARTITIONS
        await until(runtime, lambda: len(begun) >= wanted)

    before_appends(monkeypatch, wait_for_all)
    for result in send_lists(node, kind, call, topic, KEYS[::-1] * 2, KEYS[::-1] * 2):
        if call == "append_batch":
            assert [ack.partition for ack in result] == list(reversed(range(PARTITIONS)))
        else:
            assert len({job.id for job in result}) == 2 * PARTITIONS
    assert len(begun) == 2 * PARTITIONS
    assert stored(client, topic)[::-1] == [list(range(at, 4 * PARTITIONS, PARTITIONS)) for at in range(PARTITIONS)]


def test_without_a_free_sender_the_caller_sends_and_stops_at_a_refusal(node, client, monkeypatch, kind, call):
    monkeypatch.setattr(_senders, "_SENDERS_MAX", 0)
    topic = create_topic(client, partitions=PARTITIONS)

    async def refuse(_runtime, partition):
        if partition == 2:
            raise LogError("STORAGE_FULL", "Full.")

    before_appends(monkeypatch, refuse)
    with fails_with("STORAGE_FULL", "unknown"):
        send_lists(node, kind, call, topic, KEYS)
    assert stored(client, topic) == [[0], [1], *[[]] * 6]


@pytest.mark.parametrize(
    ("second", "code", "outcome"),
    [(None, "TOO_LARGE", "unknown"), ("none", "TOO_LARGE", "none"), ("unknown", "TIMEOUT", "unknown")],
)
def test_a_failure_waits_for_the_other_partitions(node, client, monkeypatch, kind, call, second, code, outcome):
    topic = create_topic(client, partitions=PARTITIONS)
    events = []

    async def fail(runtime, partition):
        if partition == 0:
            await until(runtime, lambda: events)
            events.append("refused")
            raise LogError("TOO_LARGE", "Too large.")
        events.append("begun")
        await until(runtime, lambda: "refused" in events)
        if second is not None:
            raise LogError("TIMEOUT", "Too late.", outcome=second)

    before_appends(monkeypatch, fail)
    with fails_with(code, outcome) as raised:
        send_lists(node, kind, call, topic, KEYS[:2])
    assert stored(client, topic, 2) == [[], [] if second else [1]]
    details = raised.value.details
    if second is not None:
        assert not details
    elif call == "append_batch":
        assert [ack.partition for ack in details["acks"]] == [1]
    else:
        assert [job is not None for job in details["enqueued"]] == [False, True]


def test_only_the_refused_part_is_placed_again_after_a_growth(node, client, monkeypatch, kind, call):
    topic = create_topic(client, partitions=2)
    grown = []

    async def grow_between(runtime, partition):
        if partition == 1 and not grown:
            await until(runtime, lambda: stored(client, topic, 1)[0])
            grown.append(client.request("POST", f"/v1/topics/{topic}/partitions", {"partitions": PARTITIONS}))

    before_appends(monkeypatch, grow_between)
    send_lists(node, kind, call, topic, KEYS * 2)
    evens = list(range(0, 2 * PARTITIONS, 2))
    assert stored(client, topic) == [evens, [1, 9], [], [3, 11], [], [5, 13], [], [7, 15]]


def test_a_cached_layout_of_a_deleted_topic_places_no_record(client, monkeypatch):
    monkeypatch.setattr(_topics, "_LAYOUT_MAX_AGE", 3_600)
    topic = create_topic(client, partitions=PARTITIONS)
    client.append_batch(topic, [NewRecord("old", key=key) for key in KEYS])
    client.request("DELETE", f"/v1/topics/{topic}")
    create_topic(client, name=topic, partitions=3)
    client.append_batch(topic, [NewRecord(key, key=key) for key in KEYS])
    assert stored(client, topic, 3) == [[key for key in KEYS if partition_of_key(key, 3) == at] for at in range(3)]


def test_the_token_function_has_the_context_of_the_caller(node, client, kind):
    topic = create_topic(client, partitions=PARTITIONS)
    tenant = contextvars.ContextVar("tenant", default=None)
    tenant.set("mine")
    seen = set()
    send_lists(node, kind, "append_batch", topic, KEYS, token=lambda: seen.add(tenant.get()) or "token", plaintext=True)
    assert seen == {"mine"}


def test_a_sender_that_is_canceled_alone_leaves_the_outcome_unknown(node, client, monkeypatch):
    topic = create_topic(client, partitions=PARTITIONS)

    async def cancel(runtime, _partition):
        if (task := asyncio.current_task()).get_name() == "logdrive-send":
            task.cancel()
        await runtime.sleep(0)

    before_appends(monkeypatch, cancel)
    with fails_with("ABORTED", "unknown"):
        send_lists(node, "asyncio", "append_batch", topic, KEYS[:2])
    assert stored(client, topic, 2) == [[0], []]


def test_the_senders_of_an_interrupted_call_retry_nothing(client, monkeypatch):
    topic = create_topic(client, partitions=PARTITIONS)
    attempts = []
    is_interrupted = threading.Event()
    attempt = Transport._attempt

    async def fail(self, node, request, *others):
        if request.method != "POST":
            return await attempt(self, node, request, *others)
        if threading.current_thread().name != "logdrive-send":
            eventually(lambda: attempts)
            raise KeyboardInterrupt
        attempts.append(threading.current_thread())
        is_interrupted.wait(DEADLINE)
        raise LogError("NO_LEADER", "No leader.", retriable=True)

    monkeypatch.setattr(Transport, "_attempt", fail)
    with pytest.raises(KeyboardInterrupt):
        client.enqueue_batch(topic, [NewJob(0, key=key) for key in KEYS[:2]])
    is_interrupted.set()
    attempts[0].join()
    assert len(attempts) == 1
