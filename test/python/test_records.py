"""The Python clients in the table of test/contract/records: each kind of record, in and out of both clients.

That table follows what HTTP has stored through every other way, so the tests here end at the stored record.
"""

import asyncio
import contextlib
import hashlib
import inspect
import json
import re
import threading
import uuid
from base64 import b64decode
from dataclasses import dataclass, replace

import pytest

import logdrive
from logdrive import NewJob, aio
from support.calls import create_topic
from support.processes import eventually, run_typescript
from test_aio import connect, on_loop

SOURCE = "kinds-of-records"
RECORD_BYTES_MAX = 1024 * 1024
HEADERS_MAX = 64


@dataclass(frozen=True)
class Content:
    key: bytes | None
    value: bytes | None
    headers: tuple[tuple[str, bytes | None], ...]
    timestamp: int | None

    def __repr__(self):
        value = self.value if len(self.value or b"") < 40 else hashlib.sha256(self.value).hexdigest()
        return repr((self.key, value, self.headers, self.timestamp))

    @property
    def refusal(self):
        """What an append says, as it did in 0.9.0."""
        if len(self.key or b"") + len(self.value or b"") > RECORD_BYTES_MAX:
            return "bytes"
        return "headers" if len(self.headers) > HEADERS_MAX else None

    def undated(self):
        return replace(self, timestamp=None)

    def mapped(self):
        return replace(self, headers=tuple({name: value or b"" for name, value in self.headers}.items()))


def as_bytes(content):
    return content.encode() if isinstance(content, str) else content


def from_json(fields):
    def content(row, name):
        if name == "value" and row.get("isNull"):
            return None
        return b64decode(row[f"{name}Base64"]) if f"{name}Base64" in row else as_bytes(row.get(name))

    rows = fields.get("headers", {})
    rows = [{"key": name, "value": text} for name, text in rows.items()] if isinstance(rows, dict) else rows
    headers = tuple((row["key"], content(row, "value")) for row in rows if not row["key"].startswith("logdrive-"))
    return Content(content(fields, "key"), content(fields, "value"), headers, fields["timestamp"])


def from_client(record):
    headers = tuple((name, as_bytes(value)) for name, value in record.headers.items())
    return Content(as_bytes(record.key), None if record.is_null else bytes(record.data), headers, record.timestamp)


def stored(client, topic):
    rows = []
    while page := client.request("GET", f"/v1/topics/{topic}/records?nulls=true&offset={len(rows)}")["records"]:
        rows += page
    return rows


@pytest.fixture(scope="module")
def table(node):
    source = """
        import { fillTopic } from './test/contract/records/python.ts';
        console.log(JSON.stringify(await fillTopic(process.argv[2], process.argv[3])));
    """
    rows = json.loads(run_typescript(source, node.servers[0], SOURCE))
    return [(from_json(row["fields"]), row["canSend"]) for row in rows]


async def done(result):
    return await result if inspect.isawaitable(result) else result


async def first(records, count):
    found = []
    while len(found) < count:
        found.append(await anext(records) if hasattr(records, "__anext__") else next(records))
    return found


@contextlib.asynccontextmanager
async def opened(node, flavor):
    async with contextlib.AsyncExitStack() as stack:
        is_aio = flavor == "aio"
        yield await stack.enter_async_context(connect(node.servers)) if is_aio else stack.enter_context(node.client())


async def commit(client, source, last_offset, copy):
    subscription = client.subscribe(source, group=uuid.uuid4().hex)

    def handle(batch):
        for record in batch.records:
            copy(batch, record)
        if batch.records[-1].offset == last_offset:
            subscription.drain()

    await done(subscription.run(handle, exactly_once=True))


async def commit_output(client, topic, value, **fields):
    source = uuid.uuid4().hex
    await done(client.ensure_topic(source))
    await done(client.append(source, 1))
    await commit(client, source, 0, lambda batch, _: batch.append(topic, value, **fields))


ENTRANCES = {
    "append": lambda client, topic, value, **fields: client.append(topic, value, **fields),
    "append_batch": lambda client, topic, value, **fields: client.append_batch(topic, [value], **fields),
    "append_later": lambda client, topic, value, **fields: client.append_later(topic, value, after_ms=1, **fields),
    "enqueue": lambda client, topic, value, **fields: client.enqueue(topic, value, **fields),
    "enqueue_batch": lambda client, topic, value, **fields: client.enqueue_batch(topic, [NewJob(value, **fields)]),
    "run": commit_output,
}


@pytest.mark.parametrize("flavor", ["blocking", "aio"])
@pytest.mark.parametrize("entrance", ENTRANCES)
@on_loop
async def test_an_entrance_stores_each_record_or_names_its_limit(node, client, table, entrance, flavor):
    topic, expected = create_topic(client), []
    async with opened(node, flavor) as sender:
        for record in (record for record, can_send in table if can_send):
            value = logdrive.NULL if record.value is None else record.value or logdrive.EMPTY
            takes_any_headers = entrance in ("enqueue_batch", "run")
            refusal = None if record.refusal == "headers" and takes_any_headers else record.refusal
            with pytest.raises(logdrive.LogError, match=refusal) if refusal else contextlib.nullcontext():
                await done(ENTRANCES[entrance](sender, topic, value, key=record.key, headers=dict(record.headers)))
                expected.append(record.undated())
    eventually(lambda: len(stored(client, topic)) == len(expected))
    assert [from_json(row).undated() for row in stored(client, topic)] == expected


async def read(client, _admin, records):
    found = await first(client.read(SOURCE), len(records))
    assert [from_client(one) for one in found] == [one.mapped() for one in records]


async def subscribe(client, _admin, records):
    subscription = client.subscribe(SOURCE, group=uuid.uuid4().hex)
    found = await first(aiter(subscription) if hasattr(subscription, "__aiter__") else iter(subscription), len(records))
    await done(subscription.close())
    assert [from_client(one) for one in found] == [one.mapped() for one in records]


async def work(client, admin, records):
    queue, found = uuid.uuid4().hex, {}
    admin.ensure_queue(SOURCE, queue)
    stop = asyncio.Event() if isinstance(client, aio.Client) else threading.Event()

    def handle(job):
        found[job.offset] = from_client(job)
        if len(found) == len(records):
            stop.set()

    async def handle_on_loop(job):
        handle(job)

    await done(client.work(SOURCE, queue, handle_on_loop if isinstance(client, aio.Client) else handle, stop=stop))
    assert [found[offset] for offset in sorted(found)] == [one.mapped() for one in records]


async def copy_in_commit(client, admin, records):
    target, fits = create_topic(admin), [one.refusal != "bytes" for one in records]

    def copy(batch, record):
        if fits[record.offset]:
            batch.append(target, record.data, key=record.key, headers=record.headers)

    await commit(client, SOURCE, len(records) - 1, copy)
    expected = [one.undated() for one in records if one.refusal != "bytes"]
    assert [from_json(row).undated() for row in stored(admin, target)] == expected


async def park(client, admin, records):
    target = create_topic(admin)
    reader = client.read(SOURCE, on_undecodable=logdrive.ParkIn(target))
    passed = [one async for one in reader] if hasattr(reader, "__aiter__") else list(reader)
    assert [from_client(one) for one in passed] == [one for one in records if not one.value]
    *parked, reference = [from_json(row) for row in stored(admin, target)]
    assert parked == [one for one in records if one.value and one.refusal != "bytes"]
    assert json.loads(reference.value) == {"topic": SOURCE, "partition": 0, "offset": len(records) - 1}


async def copy_into_compacted(client, admin, records):
    source, target = create_topic(admin), uuid.uuid4().hex
    admin.request("POST", "/v1/topics", {"name": target, "compaction": {"keepsEmpty": True}})
    admin.append_batch(source, [b"", logdrive.NULL, b"v"], key="k")
    for record in await first(client.read(source), 3):
        value = record.data or (logdrive.NULL if record.is_null else logdrive.EMPTY)
        await done(client.append(target, value, key=record.key))
    assert [from_json(row).value for row in stored(admin, target)] == [b"", None, b"v"]


async def stream(client, admin, records):
    own = client.stream(create_topic(admin, streams=True), "name")
    fitting = [replace(one.mapped().undated(), key=b"name") for one in records if one.refusal is None]
    for one in fitting:
        value = logdrive.NULL if one.value is None else one.value or logdrive.EMPTY
        await done(own.append(value, headers=dict(one.headers)))
    assert [from_client(one).undated() for one in await first(own.read(follow=False), len(fitting))] == fitting


WAYS = {way.__name__: way for way in (read, subscribe, work, copy_in_commit, copy_into_compacted, park, stream)}


@pytest.mark.parametrize("flavor", ["blocking", "aio"])
@pytest.mark.parametrize("way", WAYS)
@on_loop
async def test_each_record_arrives(node, client, table, way, flavor):
    async with opened(node, flavor) as reader:
        await WAYS[way](reader, client, [record for record, _ in table])


def test_a_null_header_beyond_the_first_page_is_parked(client):
    source, target = create_topic(client), create_topic(client)
    client.append(source, 1)
    [cursor] = [record.cursor for record in client.read(source)]
    headers = [{"key": "null", "value": "", "isNull": True}, {"key": "empty", "value": ""}]
    client.request("POST", f"/v1/topics/{source}/records", {"records": [{"value": "{", "headers": headers}]})
    assert list(client.read(source, from_=cursor, on_undecodable=logdrive.ParkIn(target))) == []
    assert [from_json(row).headers for row in stored(client, target)] == [(("null", None), ("empty", b""))]


@pytest.mark.parametrize("client_class", [logdrive.Client, aio.Client])
def test_the_table_has_each_method_that_takes_or_returns_records(client_class):
    methods = inspect.getmembers(client_class, inspect.isfunction)
    carries = re.compile(r"headers|jobs:|handler|Record|Subscription|Stream\b")
    found = {name for name, method in methods if name[0] != "_" and carries.search(str(inspect.signature(method)))}
    assert found == {*ENTRANCES, *WAYS} - {"run", "copy_in_commit", "copy_into_compacted", "park"}
