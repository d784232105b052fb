/** What each interface does with the offsets that a restore has given up. */
// @module-tag slow
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Client, Reject, type TopicSpec, utf8 } from '../../src/client/index.ts';
import { historyOf, LOSS_NUMBER_MIN } from '../../src/protocol/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { listOf } from '../support/copies.ts';
import { eventually } from '../support/eventually.ts';
import { skipOffsets } from '../support/wide-gap.ts';

/** Each topic keeps the records below this offset. */
const FORK = 2;
/** The position of a reader of two lost records. */
const STALE = 4;
const FORKED = { code: 'STALE_TOKEN', details: { resumeOffset: FORK } };

let broker: TestBroker;
let client: Client;

beforeAll(async () => {
  broker = await testBroker({ listen: true });
  client = broker.client();
});
afterAll(() => broker.stop());

async function append(name: string, ...values: readonly string[]): Promise<number> {
  const offsets = [];
  for (const value of values) offsets.push((await client.topic(name, utf8).append({ key: 'ann', value })).offset!);
  return offsets[0]!;
}

async function restored(spec: TopicSpec): Promise<void> {
  await client.admin.createTopic(spec);
  await append(spec.name, 'a', 'b');
  await skipOffsets(client, spec.name);
}

async function valuesFrom(name: string, from: { offset: number } | { last: number }): Promise<readonly string[]> {
  return (await listOf(client.topic(name, utf8).subscribe({ from, to: 'tail' }))).map(({ value }) => value);
}

function http(path: string, init?: RequestInit): Promise<Response> {
  return fetch(new URL(path, broker.url!.replace(/^ws/, 'http')), init);
}

test('an idle partition keeps its tail, and a lost position is refused before and after the skip', async () => {
  await restored({ name: 'idle' });
  const topic = client.topic('idle', utf8);
  expect(await topic.tail()).toMatchObject({ offset: FORK });
  await expect(topic.read({ from: { offset: STALE } })).rejects.toMatchObject(FORKED);
  expect(await append('idle', 'c', 'd', 'e')).toBeGreaterThan(2 ** 20);
  await expect(topic.read({ from: { offset: STALE } })).rejects.toMatchObject(FORKED);
  await expect(valuesFrom('idle', { offset: STALE })).rejects.toMatchObject(FORKED);
  expect(await valuesFrom('idle', { offset: FORK })).toEqual(['c', 'd', 'e']);
  expect(await valuesFrom('idle', { last: 4 })).toEqual(['b', 'c', 'd', 'e']);
});

test('a reader at the fork continues after a trim up to the first new record, but not after a further one', async () => {
  await client.admin.createTopic({ name: 'cleaned' });
  await append('cleaned', 'a', 'b');
  const topic = client.topic('cleaned', utf8);
  const earlier = await topic.read({ from: 'earliest' });
  await skipOffsets(client, 'cleaned');
  const later = await topic.read({ from: 'earliest' });
  const first = await append('cleaned', 'c', 'd');
  await client.admin.trim('cleaned', first);
  for (const from of [{ offset: FORK }, earlier.cursor, later.cursor])
    expect((await topic.read({ from })).records.map(({ value }) => value)).toEqual(['c', 'd']);
  expect(await valuesFrom('cleaned', { offset: FORK })).toEqual(['c', 'd']);
  await expect(topic.read({ from: { offset: FORK - 1 } })).rejects.toMatchObject({ code: 'TRIMMED' });
  await expect(topic.read({ from: { offset: STALE } })).rejects.toMatchObject(FORKED);
  await client.admin.trim('cleaned', first + 1);
  await expect(topic.read({ from: { offset: FORK } })).rejects.toMatchObject({ code: 'TRIMMED' });
});

test.for(['topic', 'stream'])(
  'a read of a stream continues at the fork after such a trim of the %s',
  async (trimmed) => {
    const name = `cleaned-${trimmed}`;
    await restored({ name, streams: true });
    const first = await append(name, 'c', 'd');
    const stream = client.topic(name, utf8).stream('ann');
    await (trimmed === 'topic' ? client.admin.trim(name, first) : stream.trim(first));
    // A read that follows an open stream never ends.
    await stream.close();
    for (const follow of [false, true]) {
      const records = await listOf(stream.read({ after: FORK - 1, follow }));
      expect(records.map(({ value }) => value)).toEqual(['c', 'd']);
      await expect(listOf(stream.read({ after: FORK - 2, follow }))).rejects.toMatchObject({ code: 'TRIMMED' });
      await expect(listOf(stream.read({ after: FORK, follow }))).rejects.toMatchObject(FORKED);
    }
  },
);

test('a partition that is added later skips too, because the lost topic may have had it', async () => {
  await restored({ name: 'grown' });
  await client.admin.setPartitions('grown', 2);
  const topic = client.topic('grown', utf8);
  expect((await topic.append({ value: 'c', partition: 1 })).offset).toBeGreaterThan(2 ** 20);
  const read = topic.read({ partition: 1, from: { offset: 1 } });
  await expect(read).rejects.toMatchObject({ code: 'STALE_TOKEN', details: { resumeOffset: 0 } });
  const all = await listOf(topic.subscribe({ from: 'earliest', to: 'tail' }));
  expect(all.map(({ value }) => value)).toEqual(['a', 'b', 'c']);
});

test('no trim or reset goes to a lost position', async () => {
  await restored({ name: 'trimmed', streams: true });
  await append('trimmed', 'c');
  await expect(client.admin.trim('trimmed', STALE)).rejects.toMatchObject(FORKED);
  await expect(client.topic('trimmed').stream('ann').trim(STALE)).rejects.toMatchObject(FORKED);
  const reset = client.admin.resetGroup('readers', { topic: 'trimmed', to: { offset: STALE }, create: true });
  await expect(reset).rejects.toMatchObject(FORKED);
  expect(await valuesFrom('trimmed', { offset: 0 })).toEqual(['a', 'b', 'c']);
});

test('the version of a lost record matches nothing', async () => {
  await restored({ name: 'shows', streams: true });
  const stream = client.topic('shows', utf8).stream('ann');
  const { offset: version } = await stream.append('c', { ifVersion: FORK - 1 });
  await expect(stream.append('d', { ifVersion: FORK })).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  const post = (tag: number | undefined) =>
    http('/v1/topics/shows/streams/ann', { method: 'POST', body: 'd', headers: { 'If-Match': `"${tag}"` } });
  expect((await post(FORK)).status).toBe(412);
  expect((await post(version)).ok).toBe(true);
  expect((await stream.fold((all, value) => all + value, '')).state).toBe('abcd');
  expect((await listOf(stream.read({ last: 3, follow: false }))).map(({ value }) => value)).toEqual(['b', 'c', 'd']);
  await expect(listOf(stream.read({ after: FORK }))).rejects.toMatchObject(FORKED);
});

test('HTTP and server-sent events name the fork', async () => {
  await restored({ name: 'web', streams: true });
  await append('web', 'c');
  const { id } = await client.admin.describeTopic('web');
  const events = (lastId: string) => ({ headers: { Accept: 'text/event-stream', 'Last-Event-ID': lastId } });
  for (const response of [
    await http(`/v1/topics/web/records?offset=${STALE}`),
    await http(`/v1/topics/web/streams/ann?after=${STALE - 1}`),
    await http('/v1/topics/web/records', events(`${id}:${STALE}`)),
    await http('/v1/topics/web/streams/ann', events(`${STALE - 1}`)),
  ]) {
    expect(response.ok, response.url).toBe(false);
    expect(await response.text()).toMatch(new RegExp(`STALE_TOKEN.*"resumeOffset":${FORK}\\b`));
  }
});

test('a Durable Stream refuses the offset of a lost record, and continues at the fork', async () => {
  const url = '/v1/stream/answers/1';
  const send = async (method: string, body: string): Promise<string> => {
    const response = await http(url, { method, body, headers: { 'Content-Type': 'text/plain' } });
    return response.headers.get('Stream-Next-Offset')!;
  };
  const kept = await send('PUT', 'a');
  const lost = kept.replace(/\d+$/, (digits) => `${Number(digits) + 1}`.padStart(digits.length, '0'));
  await skipOffsets(client, 'streams');
  const next = await send('POST', 'b');
  expect([next, lost, kept].toSorted()).toEqual([kept, lost, next]);
  const refusal = await http(`${url}?offset=${lost}`);
  expect([refusal.status, await refusal.text()]).toEqual([412, expect.stringContaining('resumeOffset')]);
  expect(await (await http(`${url}?offset=${kept}`)).text()).toBe('b');
});

test.for(['before', 'after'] as const)('a queue that is created %s the skip has only the real jobs', async (when) => {
  const name = `jobs-${when}`;
  const { admin } = client;
  const create = () => admin.ensureQueue({ topic: name, name: 'q', history: true, from: 'earliest' });
  await restored({ name });
  if (when === 'before') await create();
  const offset = await append(name, 'c', 'd');
  await create();
  const offsets = [0, 1, offset, offset + 1];
  const offsetsOf = async (jobs: AsyncIterable<{ readonly offset: number }>) =>
    (await listOf(jobs)).map((job) => job.offset).sort((a, b) => a - b);
  expect((await admin.describeQueue(name, 'q')).partitions).toMatchObject([{ lag: 4 }]);
  expect(await offsetsOf(admin.listJobs(name, 'q'))).toEqual(offsets);
  expect(await offsetsOf(admin.findJobs(name, 'q', 'ann'))).toEqual(offsets);
  await admin.run('takeSnapshot', { topic: name, partition: 0 });
  expect(await admin.dropJobs(name, 'q', { state: 'waiting' })).toBe(4);
  const finished = () => offsetsOf(admin.listJobs(name, 'q', { state: 'finished' }));
  await eventually(async () => (await finished()).join() === offsets.join(), { what: 'the history' });
});

test('a group that has stalled at a lost position has the age of the first new record', async () => {
  await restored({ name: 'stalled' });
  await append('stalled', 'c');
  const positions = [{ topic: 'stalled', partition: 0, next: STALE }];
  await client.admin.run('savePositions', { group: 'stalled', positions });
  const { partitions } = await client.admin.describeGroup('stalled', { details: true });
  expect(partitions).toMatchObject([{ lag: 1, lagMs: expect.any(Number) }]);
});

test('a lost dead letter counts as gone, and does not fail the redrive of other jobs', async () => {
  const { admin } = client;
  await admin.createTopic({ name: 'letters' });
  await admin.ensureQueue({ topic: 'letters', name: 'q' });
  await append('letters', 'a', 'b');
  const queue = client.topic('letters', utf8).queue('q');
  // Only the dead letter has the end of a long error.
  const error = `${'x'.repeat(300)} timeout`;
  const reject = () => Promise.reject(new Reject(error));
  const worker = queue.work(reject, { onFailed: () => {} });
  await broker.idle();
  await worker.drain();
  // Nodes now refuse a read of the second letter, as after an accepted loss in that topic.
  const dead = await admin.describeTopic('letters.dead');
  const clusterId = (await admin.cluster()).clusterId!;
  const loss = { clusterId, number: LOSS_NUMBER_MIN, firstOffsets: [0], resumesAt: 2 ** 40 };
  const mirror = { source: 'elsewhere', clusterId, topicId: dead.id + 1, epoch: 1 };
  await admin.setMirror(dead.name, mirror, { timelines: [...historyOf(dead, clusterId), loss], again: true });
  await admin.promoteTopic(dead.name, { forgetSource: true, keepOffsets: true });
  expect(await admin.redriveQueue('letters', 'q', { error })).toBe(1);
});
