/** A deleted stream is not revived by a delayed or prepared record that was waiting for it. */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { Cells } from '../../../src/bullmq/cells.ts';
import { utf8 } from '../../../src/client/index.ts';
import { BucketCache } from '../../../src/features/later/bucket-cache.ts';
import { DelayedRecords } from '../../../src/features/later/delayed-records.ts';
import { LATER_TOPIC } from '../../../src/features/later/later-topic.ts';
import { LaterLeader } from '../../../src/features/later/leader.ts';
import { WaitingOfStreams } from '../../../src/features/streams/waiting.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { type TestBrokerOptions, testBroker } from '../../../src/testing/index.ts';

const MINUTE = 60_000;
const HOUR = { afterMs: 60 * MINUTE };
const DELETION = { headers: { 'logdrive.stream': 'delete' } };

async function setUp(options: TestBrokerOptions = {}, retention = {}) {
  const broker = await testBroker(options);
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'customers', streams: true, retention });
  const customers = client.topic('customers', utf8);
  const ann = customers.stream('ann');
  const { offset: version, etag } = await ann.append('registered');
  const waiting = async (topic = 'customers') => await Array.fromAsync(admin.listLater(topic), ({ key }) => key);
  const log = async () => {
    const records = await Array.fromAsync(customers.subscribe({ to: 'tail', markers: true }));
    return records.map(({ key, value, marker }) => `${key} ${marker ?? value}`);
  };
  return { broker, client, customers, ann, version, etag, waiting, log };
}

test('delete() cancels the delayed records of its stream alone, also under a new leader', async () => {
  const { broker, client, customers, ann, waiting, log } = await setUp({ nodes: 3 });
  await client.admin.createTopic({ name: 'other', streams: true });
  await client.topic('other', utf8).stream('ann').appendLater('kept', HOUR);
  await ann.appendLater('soon', { afterMs: MINUTE });
  await ann.appendLater('late', { afterMs: 80 * 24 * HOUR.afterMs });
  await customers.stream('bob').appendLater('due', { afterMs: MINUTE });
  for (const node of ['n1', 'n2', 'n3']) {
    await broker.kill(node);
    await broker.restart();
  }
  await ann.delete();
  expect([await waiting(), await waiting('other')]).toEqual([['bob'], ['ann']]);

  // The index exists by now, and must learn of this record. Its stream has no other.
  await ann.appendLater('again', HOUR);
  await ann.delete();
  await expect(ann.delete()).rejects.toMatchObject({ code: 'NOT_FOUND' });
  await ann.appendLater('new', { afterMs: MINUTE });
  await broker.advance(2 * MINUTE);
  expect(await log()).toEqual(['ann registered', 'ann delete', 'ann delete', 'bob due', 'ann new']);
  expect(await waiting()).toEqual([]);
});

test('a version conflict cancels nothing, and the same call finishes an interrupted deletion', async () => {
  const { customers, ann, version, etag, waiting, log } = await setUp();
  await ann.appendLater('timeout', HOUR);
  await expect(ann.delete({ ifVersion: `${etag}1` })).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  expect(await waiting()).toEqual(['ann']);

  const crash = new LogError('TIMEOUT');
  const cancel = vi.spyOn(WaitingOfStreams.prototype, 'cancel').mockRejectedValueOnce(crash);
  onTestFinished(() => cancel.mockRestore());
  await expect(ann.delete({ ifVersion: etag })).rejects.toMatchObject({ outcome: 'unknown' });
  expect(await ann.info()).toMatchObject({ isClosed: true });
  await ann.delete({ ifVersion: etag });
  expect(await log()).toEqual(['ann registered', 'ann close', 'ann delete']);
  // A node of a later release must be able to finish the deletion, so the stored form of this header never changes.
  const [, closing] = (await customers.read({ markers: true })).records;
  expect(closing!.headers).toContainEqual({ key: 'deleting', value: new TextEncoder().encode(`${version}`) });
  expect(await waiting()).toEqual([]);
});

test('an append between the check of the version and the deletion cancels nothing', async () => {
  const { ann, etag, waiting } = await setUp();
  await ann.appendLater('timeout', HOUR);
  const search = vi.spyOn(WaitingOfStreams.prototype, 'hasDelayed').mockImplementationOnce(async () => {
    await ann.append('paid', { close: true });
    return true;
  });
  onTestFinished(() => search.mockRestore());
  await expect(ann.delete({ ifVersion: etag })).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  expect(await waiting()).toEqual(['ann']);
});

test('a batch for several streams refuses the deletion of one, before anything is canceled', async () => {
  const { customers, ann, waiting } = await setUp();
  await ann.appendLater('timeout', HOUR);
  const keys = ['bob', 'ann'];
  const { id } = await customers.appendLater(
    keys.map((key) => ({ key, value: 'both' })),
    HOUR,
  );
  await expect(ann.delete()).rejects.toMatchObject({ code: 'INVALID', message: expect.stringContaining(id) });
  expect(await waiting()).toHaveLength(2);
  await customers.appendBatch(keys.map((key) => ({ key, value: '', ...DELETION })));
  expect(await waiting()).toEqual([]);
});

test('concurrent deletions share one search of each partition of the delayed records', async () => {
  const { client, customers, ann } = await setUp();
  await ann.appendLater('timeout', HOUR);
  const keys = Array.from({ length: 40 }, (_, at) => `guest-${at}`);
  await customers.appendBatch(keys.map((key) => ({ key, value: 'visited' })));
  await customers.stream(keys[0]!).delete();
  const search = vi.spyOn(LaterLeader.prototype, 'findWaiting');
  onTestFinished(() => search.mockRestore());
  await Promise.all(keys.slice(1).map((key) => customers.stream(key).delete()));
  expect(search).toHaveBeenCalledTimes(LATER_TOPIC.partitions);
  expect(await Array.fromAsync(client.admin.listStreams('customers'), ({ stream }) => stream)).toEqual(['ann']);
});

test('each of several concurrent deletions has the outcome that it would have alone', async () => {
  const { customers, waiting } = await setUp();
  await customers.appendLater(
    ['ann', 'bob'].map((key) => ({ key, value: 'both' })),
    HOUR,
  );
  await customers.stream('cem').appendLater('timeout', HOUR);
  await customers.stream('dan').append('registered');
  const deletions = ['ann', 'bob', 'cem', 'dan', 'eve'].map((key) => customers.stream(key).delete());
  const errors = await Promise.all(deletions.map((deletion) => deletion.catch((error: unknown) => error)));
  const refusal = { code: 'INVALID', outcome: 'none' };
  expect(errors).toMatchObject([refusal, refusal, undefined, undefined, { code: 'NOT_FOUND' }]);
  expect(await waiting()).toEqual(['ann']);
});

test('the record of an outbox arrives before the deletion', async () => {
  const { broker, client, customers, ann, log } = await setUp({ listen: true });
  const outbox = client.outbox('shop', { check: () => 'commit' });
  const prepared = await outbox.prepare({ topic: customers, key: 'ann', value: 'ordered' });
  await outbox.prepare({ topic: customers, key: 'bob', value: 'ordered' });
  const { origin } = new URL(broker.url!.replace(/^ws/, 'http'));
  const refused = await fetch(`${origin}/v1/topics/customers/streams/ann`, { method: 'DELETE' });
  expect(await refused.json()).toMatchObject({ code: 'NOT_YET', detail: expect.stringContaining(prepared.id) });
  await Promise.all([ann.delete(), prepared.commit()]);
  expect(await log()).toEqual(['ann registered', 'ann ordered', 'ann delete']);
});

test('a marker of the application cancels too, unless its append is conditional', async () => {
  const { ann, etag, waiting } = await setUp();
  await ann.appendLater('timeout', HOUR);
  await expect(ann.append('', { ...DELETION, ifVersion: etag })).rejects.toThrow('Call delete() with ifVersion');
  expect(await waiting()).toEqual(['ann']);
  await ann.append('', DELETION);
  expect(await waiting()).toEqual([]);
});

test('BullMQ deletes its cells while the delayed records cannot be searched', async () => {
  const { client } = await setUp();
  const search = vi.spyOn(DelayedRecords.prototype, 'findWaiting').mockRejectedValue(new LogError('NOT_YET'));
  onTestFinished(() => search.mockRestore());
  const cells = new Cells(client, 'customers');
  expect(await cells.tryLocked('cleanup', async () => {})).toBe(true);
  expect(await cells.read('lock/cleanup')).toMatchObject({ etag: 'new' });
});

test('a delayed marker cancels the records that are due after it', async () => {
  const { broker, customers, ann, waiting, log } = await setUp();
  await customers.appendLater({ key: 'ann', value: '', ...DELETION }, { afterMs: MINUTE });
  await ann.appendLater('timeout', HOUR);
  await broker.advance(2 * MINUTE);
  expect([await log(), await waiting()]).toEqual([['ann registered', 'ann delete'], []]);
});

test.each(['deleted', 'forked', 'expired'])('a Durable Stream that is %s loses its delayed records', async (how) => {
  const { broker, client, waiting } = await setUp({ listen: true });
  const url = `${new URL(broker.url!.replace(/^ws/, 'http')).origin}/v1/stream`;
  const send = async (method: string, name: string, headers = {}) =>
    (await fetch(`${url}/${name}`, { method, headers: { 'content-type': 'text/plain', ...headers } })).status;
  expect(await send('PUT', 'chat', how === 'expired' ? { 'stream-ttl': '60' } : {})).toBe(201);
  if (how === 'forked') expect(await send('PUT', 'fork', { 'stream-forked-from': '/v1/stream/chat' })).toBe(201);
  await client.topic('streams', utf8).stream('chat').appendLater('timeout', HOUR);
  if (how === 'expired') await broker.advance(4 * MINUTE);
  else expect(await send('DELETE', 'chat')).toBe(204);
  expect(await send('HEAD', 'chat')).toBe(how === 'forked' ? 410 : 404);
  expect(await waiting('streams')).toEqual([]);
});

test('idle streams with waiting records stay, and keep no others', async () => {
  const { broker, client, customers } = await setUp({}, { streamIdleMs: 5 * MINUTE });
  const names = Array.from({ length: 250 }, (_, at) => `s${at}`);
  const kept = names.filter((_, at) => at !== 125);
  await customers.appendBatch(names.map((key) => ({ key, value: 'registered' })));
  await customers.appendLater(
    kept.map((key) => ({ key, value: 'timeout' })),
    HOUR,
  );
  await broker.advance(8 * MINUTE);
  const { streams } = await client.admin.run('listStreams', { topic: 'customers', max: 1_000 });
  expect(streams.map(({ stream }) => stream).sort()).toEqual(kept.sort());
});

test('a deletion loads only the buckets that have its key', async () => {
  const { customers, ann, waiting } = await setUp();
  const others = Array.from({ length: 30 }, (_, at) => ({ afterMs: (60 + at) * MINUTE }));
  await Promise.all(others.map((when, at) => customers.stream(`s${at}`).appendLater('timeout', when)));
  const { dueMs } = await ann.appendLater('timeout', { afterMs: 600 * MINUTE });
  const load = vi.spyOn(BucketCache.prototype, 'load');
  onTestFinished(() => load.mockRestore());
  await ann.delete();
  expect(new Set(load.mock.calls.map(([bucket]) => bucket))).toEqual(new Set([Math.floor(dueMs / MINUTE)]));
  expect(await waiting()).toHaveLength(30);
});
