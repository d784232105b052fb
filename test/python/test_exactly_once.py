"""run() of a subscription, with and without exactly_once, in both clients."""

import asyncio
import contextlib
import re
import signal
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from unittest import mock

import pytest

import logdrive
from logdrive._transport import Request, Transport
from support.calls import create_topic, fails_with, values
from support.cluster import Cluster
from support.processes import ROOT
from test_aio import connect, on_loop


class Pipeline:
    """Two topics. The values of the source are its offsets."""

    def __init__(self, client, count):
        self.client = client
        self.source, self.target = create_topic(client), create_topic(client)
        self.sizes = []
        client.append_batch(self.source, range(count))

    def copy(self, batch):
        for record in batch.records:
            batch.append(self.target, record.value)

    def run(self, handler, calls=1, **options):
        """Run the handler, and drain in its call with this number."""
        self.subscription = self.client.subscribe(self.source, group=self.source)
        self.sizes.clear()

        def handle(batch):
            self.sizes.append(len(batch.records))
            if len(self.sizes) == calls:
                self.subscription.drain()
            return handler(batch)

        self.subscription.run(handle, **{"exactly_once": True, **options})

    async def run_async(self, node, handler):
        """Run the handler with asyncio, and drain in its first call."""
        async with connect(node.servers) as client:
            subscription = client.subscribe(self.source, group=self.source)
            await subscription.run(lambda batch: subscription.drain() or handler(batch), exactly_once=True)

    def state(self):
        [row] = self.client.request("GET", f"/v1/groups/{self.source}")["partitions"]
        return values(self.client.read(self.target)), row["next"]


def failing_commit(error, *, is_sent):
    """Make the next commit fail, before or after it has reached the node."""
    send, errors = Transport.send, [error]

    async def faulty(transport, request):
        if not (errors and request.path.endswith("/commits")):
            return await send(transport, request)
        if is_sent:
            await send(transport, request)
        raise errors.pop()

    return mock.patch.object(Transport, "send", faulty)


def lost_connection():
    return logdrive.LogError("CONNECTION", "Lost.", outcome="unknown", retriable=True)


def test_a_commit_whose_response_is_lost_appends_once(client):
    pipeline = Pipeline(client, 4)
    with failing_commit(lost_connection(), is_sent=True):
        pipeline.run(pipeline.copy, calls=2, max_records=2)
    assert pipeline.state() == ([0, 1, 2, 3], 4)


def test_a_commit_that_a_drain_gives_up_leaves_its_batch_to_the_next_consumer(client):
    pipeline = Pipeline(client, 2)
    with failing_commit(lost_connection(), is_sent=False):
        pipeline.run(pipeline.copy)
    assert pipeline.state() == ([], 0)


def test_a_fenced_consumer_joins_again_and_repeats_its_batch(client):
    pipeline = Pipeline(client, 2)

    def handler(batch):
        pipeline.copy(batch)
        if len(pipeline.sizes) == 1:
            client.request("DELETE", pipeline.subscription._member._path)

    pipeline.run(handler, calls=2)
    assert pipeline.state() == ([0, 1], 2)


@pytest.mark.parametrize(("copies", "sizes"), [(3, [1000]), (5, [1000, 500, 500])])
def test_a_batch_is_halved_only_if_its_output_is_too_large(client, copies, sizes):
    pipeline = Pipeline(client, 1000)
    pipeline.run(lambda batch: [pipeline.copy(batch) for _ in range(copies)], wait_ms=60_000)
    output, position = pipeline.state()
    assert (sorted(output), position, pipeline.sizes) == (sorted([*range(1000)] * copies), 1000, sizes)


def test_a_batch_is_halved_down_to_a_low_limit_of_the_node(tmp_path):
    flags = ["--limits-batch-bytes-max", "256KiB", "--limits-record-bytes-max", "128KiB"]
    with Cluster(tmp_path, flags=flags) as cluster, cluster.client() as client:
        pipeline = Pipeline(client, 32)
        pipeline.run(lambda batch: [batch.append(pipeline.target, "x" * 120_000) for _ in batch.records])
        output, position = pipeline.state()
        assert (len(output), position, pipeline.sizes[:6]) == (32, 32, [32, 16, 8, 4, 2, 2])


@pytest.mark.parametrize(
    ("is_sent", "details", "sizes"), [(False, {}, [8, 4, 4]), (True, {}, [8, 4]), (False, {"group": "stalled"}, [8])]
)
def test_a_large_batch_is_halved_after_a_timeout_unless_a_node_has_answered(client, is_sent, details, sizes):
    pipeline = Pipeline(client, 8)

    def handler(batch):
        for record in batch.records:
            batch.append(pipeline.target, record.value, key="k" * 4_000)
        if len(pipeline.sizes) == len(sizes):
            # A drain would give up the commit that fails.
            threading.Timer(2 if details else 0, pipeline.subscription.drain).start()

    timeout = logdrive.LogError("TIMEOUT", "Late.", outcome="unknown", retriable=True, details=details)
    with failing_commit(timeout, is_sent=is_sent):
        pipeline.run(handler, calls=0)
    assert (pipeline.state(), pipeline.sizes) == (([*range(8)], 8), sizes)


@pytest.mark.parametrize(("report_messages", "message"), [(False, {}), (True, {"message": "€" * 341})])
def test_a_stalled_commit_is_reported_to_its_group(client, report_messages, message):
    pipeline, send, shown = Pipeline(client, 1), Transport.send, []

    async def stalling(transport, request):
        if request.path.endswith("/commits"):
            [row] = (await send(transport, Request("GET", f"/v1/groups/{pipeline.source}/details")))["partitions"]
            if "failure" not in row:
                raise logdrive.LogError("TIMEOUT", "€" * 500, retriable=True, details={"target": "mails"})
            shown.append(row["failure"])
            pipeline.subscription.drain()
        return await send(transport, request)

    with mock.patch.object(Transport, "send", stalling):
        pipeline.run(pipeline.copy, calls=0, report_messages=report_messages)
    stall = {"code": "TIMEOUT", "isStalled": True, "target": "mails", **message}
    assert shown == [{"offset": 0, "records": {"count": 1, "lastOffset": 0, "badOffset": 0}, "attempt": 1, **stall}]


def test_a_batch_that_ends_one_consumer_after_another_is_reported_until_it_succeeds(node, client):
    pipeline = Pipeline(client, 2)
    pipeline.run(pipeline.copy, max_records=1)

    def failure():
        [row] = client.request("GET", f"/v1/groups/{pipeline.source}/details")["partitions"]
        return row.get("failure")

    def crash(_batch):
        raise ValueError("secret")

    records = {"count": 1, "lastOffset": 1, "badOffset": 1}
    fatal = {"offset": 1, "records": records, "code": "ValueError", "isFatal": True}
    with pytest.raises(ValueError, match="secret"):
        pipeline.run(crash, calls=0, exactly_once=False)
    assert failure() == {**fatal, "attempt": 1}
    with pytest.raises(ValueError, match="secret"):
        asyncio.run(pipeline.run_async(node, crash))
    assert failure() == {**fatal, "attempt": 2}
    with pytest.raises(ValueError, match="secret"):
        pipeline.run(crash, calls=0, report_messages=True)
    assert failure() == {**fatal, "attempt": 3, "message": "secret"}
    pipeline.run(pipeline.copy)
    assert failure() is None


def test_a_large_batch_is_halved_after_a_timeout_with_asyncio(node, client):
    pipeline = Pipeline(client, 8)

    def handler(batch):
        pipeline.sizes.append(len(batch.records))
        for record in batch.records:
            batch.append(pipeline.target, record.value, key="k" * 4_000)

    async def main():
        async with connect(node.servers) as other:
            subscription = other.subscribe(pipeline.source, group=pipeline.source)
            await subscription.run(
                lambda batch: handler(batch) or (len(pipeline.sizes) == 2 and subscription.drain()), exactly_once=True
            )

    with failing_commit(logdrive.LogError("TIMEOUT", "Late.", outcome="unknown", retriable=True), is_sent=True):
        asyncio.run(main())
    assert (pipeline.state(), pipeline.sizes) == (([*range(8)], 8), [8, 4])


def test_a_delay_for_a_topic_without_a_queue_fails_the_batch(client):
    pipeline = Pipeline(client, 2)
    targets = [client.queue(create_topic(client)), pipeline.target]
    with pytest.raises(logdrive.LogError, match="has no queue"):
        pipeline.run(lambda batch: [batch.append(target, 1, after_ms=1_000) for target in targets], calls=1)
    assert list(client.read(pipeline.target)) == []


def test_only_a_queue_of_the_same_client_takes_output(node, client):
    pipeline = Pipeline(client, 1)
    with node.client() as other, fails_with("INVALID"):
        pipeline.run(lambda batch: batch.append(other.queue(pipeline.target), "refused"))
    pipeline.run(lambda batch: batch.append(client.queue(pipeline.target), "taken"))
    assert pipeline.state() == (["taken"], 1)


def test_a_halved_batch_has_fresh_values(client):
    pipeline = Pipeline(client, 1)
    pipeline.run(pipeline.copy)
    client.append_batch(pipeline.source, [[1], [2]])
    with failing_commit(logdrive.LogError("TOO_LARGE", "A proxy refused it."), is_sent=False):
        pipeline.run(lambda batch: [batch.append(pipeline.target, record.value.pop()) for record in batch.records])
    assert pipeline.state() == ([0, 1, 2], 3)


@pytest.mark.parametrize(
    ("step", "message"),
    [
        (lambda _batch: 1 / 0, "division by zero"),
        (lambda _batch: asyncio.sleep(0), "Use logdrive.aio"),
        (lambda _batch: [(each for each in ())], "its work was not done"),
        (lambda batch: map(batch.append, ["any"], [1], strict=False), "INVALID: .* of type map"),
        (lambda _batch: [[[Future()]]], "INVALID: .* of type Future"),
        (lambda batch: batch.append("missing", 1), "TOPIC_NOT_FOUND: Output record 2: "),
        (lambda batch: batch.append("any", {1}), "INVALID: Output record 2: "),
        (lambda batch: [batch.append("any", 1) for _ in range(5000)], "TOO_LARGE: The output for .*/0 at 0"),
    ],
)
def test_a_failure_ends_the_run_and_stores_nothing(client, step, message):
    pipeline = Pipeline(client, 2)
    with pytest.raises(Exception, match=message):
        pipeline.run(lambda batch: pipeline.copy(batch) or step(batch))
    assert pipeline.state() == ([], 0)


def test_a_commit_waits_for_the_futures_that_its_handler_returns(client):
    pipeline = Pipeline(client, 2)

    def copy_slowly(batch, record):
        time.sleep(0.05)
        batch.append(pipeline.target, record.value)

    with ThreadPoolExecutor(1) as pool:
        pipeline.run(lambda batch: [pool.submit(copy_slowly, batch, record) for record in batch.records])
    assert pipeline.state() == ([0, 1], 2)


def test_append_needs_the_option_and_a_running_handler(client, caplog):
    pipeline, kept = Pipeline(client, 2), []
    with fails_with("INVALID"):
        pipeline.run(pipeline.copy, exactly_once=False)
    pipeline.run(kept.append, max_records=1)
    with fails_with("INVALID"):
        pipeline.copy(kept[0])
    assert caplog.text.count("A record was not appended") == 2
    pipeline.run(kept.append, exactly_once=False)
    assert pipeline.state() == ([], 2)


@on_loop
async def test_an_asyncio_commit_waits_for_the_tasks_that_its_handler_returns(node, client):
    pipeline = Pipeline(client, 2)

    async def copy_slowly(batch):
        await asyncio.sleep(0.05)
        pipeline.copy(batch)

    await pipeline.run_async(node, lambda batch: [asyncio.create_task(copy_slowly(batch))])
    assert pipeline.state() == ([0, 1], 2)


@pytest.mark.parametrize("kind", [ValueError, asyncio.CancelledError])
@on_loop
async def test_an_asyncio_run_raises_the_exception_of_its_handler_and_stores_nothing(node, client, kind):
    pipeline = Pipeline(client, 2)

    async def handler(batch):
        pipeline.copy(batch)
        raise kind

    with pytest.raises(kind):
        await pipeline.run_async(node, handler)
    assert pipeline.state() == ([], 0)


@pytest.mark.parametrize("error", [lost_connection, asyncio.CancelledError])
@pytest.mark.parametrize(("is_sent", "state"), [(True, ([0, 1], 2)), (False, ([], 0))])
@on_loop
async def test_an_interrupted_asyncio_commit_stores_all_or_nothing(node, client, error, is_sent, state):
    pipeline = Pipeline(client, 2)
    with failing_commit(error(), is_sent=is_sent), contextlib.suppress(asyncio.CancelledError):
        await pipeline.run_async(node, pipeline.copy)
    assert pipeline.state() == state


@on_loop
async def test_a_canceled_asyncio_run_keeps_only_its_finished_batches(node, client):
    pipeline, is_in_second, has_cleaned_up = Pipeline(client, 4), asyncio.Event(), asyncio.Event()

    async def handler(batch):
        await asyncio.sleep(0)
        pipeline.copy(batch)
        if batch.records[0].offset > 0:
            is_in_second.set()
            try:
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(0.3)
                has_cleaned_up.set()

    async with connect(node.servers) as other:
        subscription = other.subscribe(pipeline.source, group=pipeline.source)
        running = asyncio.create_task(subscription.run(handler, exactly_once=True, max_records=2))
        await is_in_second.wait()
        running.cancel()
        with pytest.raises(asyncio.CancelledError):
            await running
        assert has_cleaned_up.is_set()
    assert pipeline.state() == ([0, 1], 2)


def test_the_example_of_the_guide_commits_its_batch_after_a_signal(tmp_path):
    [code] = re.findall(r"```python\n(.*?)```", (ROOT / "docs/exactly-once.md").read_text(), re.DOTALL)
    signals = mock.Mock(SIGTERM=signal.SIGTERM)

    def invoice_of(order):
        _, on_signal = signals.signal.call_args.args
        on_signal()
        return 10 * order

    with Cluster(tmp_path) as cluster, cluster.client() as client:
        create_topic(client, name="invoices")
        client.append_batch(create_topic(client, name="orders"), [1, 2])
        names = {"logdrive": logdrive, "signal": signals, "invoice_of": invoice_of, "receipt_of": str}
        exec(code, {"client": client, **names})
        assert (values(client.read("invoices")), values(client.read("mails"))) == ([10, 20], ["1", "2"])
