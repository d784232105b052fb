/** With `retention.trimDeleted`, the log of deleted streams is freed, and the other streams notice nothing. */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { type Folded, type RetentionSpec, utf8 } from '../../../src/client/index.ts';
import { Eraser } from '../../../src/partition/streams/eraser.ts';
import { type TestBrokerOptions, testBroker } from '../../../src/testing/index.ts';
import { setDemotion } from '../../../src/tools/copy/demotion.ts';
import { eventually } from '../../support/eventually.ts';
import { COARSE_TICKS, startNodesWith } from '../support/node-options.ts';

const DAY = 86_400_000;
/** The topic of the Durable Streams. */
const TOPIC = 'streams';

async function start(retention: RetentionSpec = { trimDeleted: true }, options: TestBrokerOptions = {}) {
  startNodesWith(COARSE_TICKS);
  const broker = await testBroker(options);
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: TOPIC, streams: true, retention });
  const topic = client.topic(TOPIC, utf8);
  const tail = async () => (await topic.tail(0)).offset;
  /** Creates and deletes a stream on each of these days. @returns the log start. */
  const pass = async (days = 4) => {
    for (let day = 0; day < days; day += 1) {
      await topic.stream('brief').append('soon gone');
      await topic.stream('brief').delete();
      await broker.advance(DAY);
    }
    return (await topic.tail(0)).earliest;
  };
  const values = async (name: string, after?: number) => {
    const seen: string[] = [];
    for await (const { value } of topic.stream(name).read({ after, follow: false })) seen.push(value);
    return seen;
  };
  return { broker, client, admin, topic, tail, pass, values };
}

test('a live stream keeps its offsets and everything after it, until it is deleted', async () => {
  const it = await start(undefined, { nodes: 3 });
  await it.pass(1);
  const ann = it.topic.stream('ann');
  const { offset, etag } = await ann.append('hello');
  expect(await it.pass()).toBe(offset);
  await it.broker.kill('leader', TOPIC);
  await it.broker.restart();
  expect(await it.pass()).toBe(offset);
  await ann.append('again', { ifVersion: etag });
  expect([await it.values('ann'), await it.values('ann', offset)]).toEqual([['hello', 'again'], ['again']]);

  await ann.delete();
  const tail = await it.tail();
  expect(await it.pass()).toBeGreaterThanOrEqual(tail);
  await expect(it.values('ann', offset)).rejects.toMatchObject({ code: 'TRIMMED' });
  await expect(ann.info()).rejects.toMatchObject({ code: 'NOT_FOUND' });
  await ann.append('anew', { ifVersion: 'new' });
  expect(await it.values('ann')).toEqual(['anew']);
});

test('the log of idle streams is freed entirely', async () => {
  const it = await start({ streamIdleMs: DAY, trimDeleted: true });
  await it.topic.stream('ann').append('hello');
  for (let day = 0; day < 5; day += 1) await it.broker.advance(DAY);
  expect(await it.topic.tail(0)).toMatchObject({ earliest: 2, offset: 2 });
});

test.each([
  ['some', true, ['new']],
  ['some', false, ['new']],
  ['all', true, []],
  ['all', false, []],
])('a reader that has missed nothing continues after a trim of %s records (erasing: %s)', async (_, erases, left) => {
  // Erasing merges these small segments, and the stream's live record then keeps the reader's offset anyway.
  const erasing = vi.spyOn(Eraser.prototype, 'isDue');
  if (!erases) erasing.mockResolvedValue(false);
  onTestFinished(() => erasing.mockRestore());
  const it = await start(undefined, { nodes: 3 });
  const ann = it.topic.stream('ann');
  await ann.append('oldest');
  await it.pass(1);
  const { offset } = await ann.append('old');
  await it.pass(2);
  for (const value of left) await ann.append(value);
  await ann.trim(offset! + 1);
  expect(await it.pass()).toBe(offset);
  await it.broker.kill('leader', TOPIC);
  await it.broker.restart();
  expect(await it.pass()).toBe(offset);
  expect(await it.values('ann', offset)).toEqual(left);

  await ann.delete();
  await ann.append('anew');
  expect(await it.pass()).toBeGreaterThan(offset! + 1);
});

test('a fold notices a trim whose last hidden record ends a segment', async () => {
  const erasing = vi.spyOn(Eraser.prototype, 'isDue').mockResolvedValue(false);
  onTestFinished(() => erasing.mockRestore());
  const it = await start();
  await it.pass(1);
  const ann = it.topic.stream('ann');
  const fold = (from?: Folded<string>) => ann.fold((all, value) => all + value, '', { from });
  const { offset } = await ann.append('a');
  const snapshot = await fold();
  await it.broker.advance(2 * DAY);
  await it.pass(2);
  await ann.append('b');
  await ann.trim(offset! + 1);
  expect(await it.pass()).toBe(offset);
  await expect(fold()).rejects.toMatchObject({ code: 'TRIMMED' });
  expect((await fold(snapshot)).state).toBe('ab');
});

test('a record without a stream stays', async () => {
  const it = await start();
  await it.pass(1);
  const { offset } = await it.topic.append({ value: 'without a key' });
  expect(await it.pass()).toBe(offset);
});

test('the log stays from the first unsettled job on, even if its stream was deleted', async () => {
  const it = await start({ streamIdleMs: 2_000, trimDeleted: true });
  await it.admin.ensureQueue({ topic: TOPIC, name: 'jobs' });
  let finish: (() => void) | undefined;
  it.topic.queue('jobs').work(() => new Promise<void>((resolve) => (finish = resolve)));
  await it.topic.stream('ann').append('job');
  await eventually(() => finish !== undefined, { what: 'the start' });
  await it.topic.stream('ann').delete();
  for (let second = 0; second < 10; second += 1) await it.broker.advance(1_000);
  expect(await it.pass(0)).toBe(0);
  finish!();
  await it.broker.idle();
  expect(await it.pass()).toBeGreaterThan(0);
});

test('nothing is trimmed under a retention hold or a demotion', async () => {
  const it = await start({ streamIdleMs: 60_000, trimDeleted: true });
  const wait = async () => {
    for (let minutes = 0; minutes < 30; minutes += 5) await it.broker.advance(300_000);
    return (await it.topic.tail(0)).earliest;
  };
  await it.admin.run('holdRetention', { topic: TOPIC, holder: 1, leaseMs: 3_600_000 });
  await it.topic.stream('ann').append('hello');
  await it.topic.stream('ann').delete();
  expect(await wait()).toBe(0);
  const demotion = { reason: 'switch', clusterId: 'other' } as const;
  await setDemotion(it.client, await it.admin.describeTopic(TOPIC), demotion);
  await it.admin.run('holdRetention', { topic: TOPIC, holder: 1, leaseMs: 0 });
  expect(await wait()).toBe(0);
  await setDemotion(it.client, await it.admin.describeTopic(TOPIC), undefined);
  expect(await wait()).toBe(2);
});

async function startDurable() {
  const it = await start(undefined, { listen: true });
  const base = it.broker.url!.replace(/^ws/, 'http');
  const send = (method: string, name: string, headers: Record<string, string> = {}, body: string | null = null) =>
    fetch(new URL(`/v1/stream/${name}`, base), { method, headers: { 'content-type': 'text/plain', ...headers }, body });
  return { ...it, send };
}

test('a fork keeps its deleted source, and both are freed when it has expired', async () => {
  const it = await startDurable();
  await it.send('PUT', 'source', {}, 'shared ');
  await it.pass(2);
  const forking = { 'stream-forked-from': '/v1/stream/source', 'stream-ttl': `${(6 * DAY) / 1_000}` };
  expect((await it.send('PUT', 'fork', forking, 'own')).status).toBe(201);
  expect((await it.send('DELETE', 'source')).status).toBe(204);
  expect(await it.pass()).toBe(0);
  expect(await (await it.send('GET', 'fork')).text()).toBe('shared own');
  const tail = await it.tail();
  expect(await it.pass(10)).toBeGreaterThan(tail);
  expect((await it.send('PUT', 'source')).status).toBe(201);
});

test('a trimmed Durable Stream keeps the marker that has its settings', async () => {
  const it = await startDurable();
  await it.send('PUT', 'notes');
  await it.pass(2);
  await it.send('POST', 'notes', {}, 'old');
  await it.topic.stream('notes').trim(await it.tail());
  expect((await it.send('POST', 'notes', {}, 'new')).status).toBe(204);
  expect(await (await it.send('GET', 'notes')).text()).toBe('new');
  expect(await it.pass()).toBe(0);
  expect(await (await it.send('GET', 'notes')).text()).toBe('new');
});

test('the setting needs streams', async () => {
  const { admin } = await start();
  const retention = { trimDeleted: true };
  const refusal = { code: 'INVALID', message: expect.stringContaining('streams') };
  await expect(admin.createTopic({ name: 'plain', retention })).rejects.toMatchObject(refusal);
  await admin.createTopic({ name: 'plain', retention: { trimDeleted: false } });
  await expect(admin.setRetention('plain', retention)).rejects.toMatchObject(refusal);
});

test('ensureTopic() turns the setting on only if it may lower the retention, and keeps it otherwise', async () => {
  const { admin } = await start({ streamIdleMs: DAY });
  const ensure = async (retention: RetentionSpec, update: boolean | { lowerRetention: true }) =>
    await admin.ensureTopic({ name: TOPIC, streams: true, retention }, { update });
  const wanted = { streamIdleMs: DAY, trimDeleted: true };
  const difference = { member: 'retention.trimDeleted', asked: true, actual: false };
  expect((await ensure(wanted, true)).differences).toEqual([difference]);
  expect((await ensure(wanted, { lowerRetention: true })).differences).toEqual([]);
  expect((await ensure({ streamIdleMs: 2 * DAY }, true)).retention.trimDeleted).toBe(true);
  expect((await ensure({ streamIdleMs: DAY }, { lowerRetention: true })).retention).toEqual(wanted);
  expect((await ensure({ trimDeleted: false }, true)).retention).toEqual({ streamIdleMs: DAY });
});

test.each(['nothing', 'a trim', 'maxAgeMs', 'maxRecords'])(
  'folds trust the trimmed log, unless %s has removed records',
  async (cause) => {
    const it = await start();
    expect(await it.pass()).toBeGreaterThan(0);
    const ann = it.topic.stream('ann');
    const fold = (name = 'ann') => it.topic.stream(name).fold((all, value) => all + value, '');
    const { offset } = await ann.append('a');
    const from = await fold();
    // Neither a limit that has removed nothing nor a trim without effect is a loss.
    await it.admin.setRetention(TOPIC, { trimDeleted: true, maxAgeMs: 99 * DAY });
    await it.admin.setRetention(TOPIC, { trimDeleted: true });
    await it.admin.trim(TOPIC, 1);
    expect(await it.pass()).toBe(offset);
    expect([from.state, (await fold('new')).version]).toEqual(['a', 'new']);
    if (cause === 'a trim') await it.admin.trim(TOPIC, offset! + 1);
    else if (cause !== 'nothing') await it.admin.setRetention(TOPIC, { [cause]: cause === 'maxAgeMs' ? DAY : 1 });
    await it.pass(2);
    await it.admin.setRetention(TOPIC, { trimDeleted: true });
    await ann.append('b');
    if (cause === 'nothing') expect((await fold()).state).toBe('ab');
    else await expect(fold()).rejects.toMatchObject({ code: 'TRIMMED' });
  },
);
