/** A worker may write steps, but not the streams that hold the outcomes of jobs. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { type Client, Reject, utf8 } from '../../../src/client/index.ts';
import { RejectedRecords } from '../../../src/features/queues/dead-letters/rejected-records.ts';
import { MARKER_HEADER, type Rights } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { closeAll } from '../../server/support/closing.ts';
import { openNode } from '../../server/support/real-node.ts';

const STEPS = 'mails.steps';
const WORKER: Rights = { work: ['mails'], append: [STEPS], read: [STEPS], manage: [`${STEPS}/*`], names: ['shop'] };
const FORGED = JSON.stringify({ outcome: 'completed', finishedMs: 8e15, deliveries: 1, result: 'forged' });
const markerOf = (marker: string) => ({ value: '', headers: { [MARKER_HEADER]: marker } });

async function setUp() {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const owner = broker.client();
  const { admin } = owner;
  await admin.createTopic({ name: 'mails' });
  await admin.ensureQueue({ topic: 'mails', name: 'send', history: true });
  const mails = owner.topic('mails', utf8);
  const worker = mails.queue('send').work(() => 'sent');
  const { id } = await mails.enqueue({ value: 'hello' });
  await mails.queue('send').result(id);
  await worker.drain();
  await sleep(1_000);
  const userWith = async (name: string, rights: Rights) => {
    await admin.setUser({ name, ...rights });
    const { token } = await admin.createToken(name);
    return broker.client({ auth: { token } });
  };
  return { owner, userWith, history: `send/~${id}`, result: () => mails.queue('send').result(id) };
}

const stepsOf = (client: Client) => client.topic(STEPS, utf8);
const WRITES: Readonly<Record<string, (client: Client, key: string) => Promise<unknown>>> = {
  append: (client, key) => stepsOf(client).append({ key, value: FORGED }),
  'a batch that also has a record without a key': (client, key) =>
    stepsOf(client).appendBatch([{ value: 'other' }, { key, value: FORGED }].map((one) => ({ ...one, partition: 0 }))),
  'stream.append': (client, key) => stepsOf(client).stream(key).append(FORGED),
  enqueue: (client, key) => stepsOf(client).enqueue({ key, name: key, value: FORGED }, { replace: true }),
  appendLater: (client, key) => stepsOf(client).appendLater({ key, value: FORGED }, { afterMs: 10 }),
  'an outbox': async (client, key) => {
    const outbox = client.outbox('shop', { check: () => 'commit' });
    await (
      await outbox.prepare([
        { topic: STEPS, value: 'other' },
        { topic: STEPS, key, value: FORGED },
      ])
    ).commit();
  },
  'a marker that closes': (client, key) => stepsOf(client).append({ key, ...markerOf('close') }),
  'stream.close': (client, key) => stepsOf(client).stream(key).close(),
  'stream.trim': (client, key) => stepsOf(client).stream(key).trim(1),
  'stream.delete': (client, key) => stepsOf(client).stream(key).delete(),
};

test.each(Object.entries(WRITES))('%s changes a history only with manage on the whole topic', async (_, write) => {
  const { userWith, history, result } = await setUp();
  const worker = await userWith('worker', WORKER);
  await stepsOf(worker).append({ key: 'send/1-0-7', value: 'a step' });
  await write(worker, 'send/1-0-7');
  const refusal = { code: 'FORBIDDEN', message: expect.stringContaining(`\`manage\` on all of topic "${STEPS}"`) };
  await expect(write(worker, history)).rejects.toMatchObject(refusal);
  await sleep(1_000);
  expect(await result()).toBe('sent');
  await write(await userWith('operator', { ...WORKER, manage: [STEPS] }), history);
});

test('a worker changes no history over HTTP, nor as a Durable Stream', async () => {
  onTestFinished(closeAll);
  const { broker, httpUrl } = await openNode({ http: { streamsTopic: STEPS } });
  await broker!.run('createTopic', { name: STEPS, streams: true });
  await broker!.run('setUser', { user: 'worker', ...WORKER });
  const { token } = await broker!.run('createToken', { user: 'worker' });
  const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
  const statusesFor = async (name: string): Promise<readonly number[]> => {
    const stream = `/v1/topics/${STEPS}/streams/${encodeURIComponent(name)}`;
    const requests = [
      ['PUT', `/v1/stream/${name}`, FORGED],
      ['POST', `/v1/stream/${name}`, FORGED],
      ['DELETE', `/v1/stream/${name}`],
      ['POST', `/v1/topics/${STEPS}/records`, JSON.stringify({ records: [{ value: 'a' }, { key: name, value: 'b' }] })],
      ['POST', stream, JSON.stringify({ records: [{ value: FORGED }] })],
      ['POST', `${stream}/close`, '{}'],
      ['DELETE', stream, '{}'],
    ] as const;
    const statuses: number[] = [];
    for (const [method, path, body] of requests) {
      statuses.push((await fetch(httpUrl + path, { method, headers, ...(body && { body }) })).status);
    }
    return statuses;
  };
  expect((await statusesFor('send/1-0-7')).filter((status) => status >= 300)).toEqual([]);
  expect(await statusesFor('send/~1-0-7')).toEqual(Array(7).fill(403));
});

test('a dead letter that goes to a steps topic loses a key that names a history', async () => {
  const { owner, history, result } = await setUp();
  await owner.admin.createTopic({ name: 'forms' });
  await owner.admin.ensureQueue({ topic: 'forms', name: 'check', deadLetters: STEPS });
  const forms = owner.topic('forms', utf8);
  await forms.append({ key: history, value: FORGED });
  forms.queue('check').work(() => Promise.reject(new Reject('invalid')), { onFailed: () => undefined });
  await sleep(2_000);
  expect((await owner.admin.describeTopic(STEPS)).partitions[0]!.tail).toBe(2);
  expect(await result()).toBe('sent');
});

test('so does the dead letter of a queue that is deleted before the letter is written', async () => {
  const { owner, history, result } = await setUp();
  await owner.admin.createTopic({ name: 'forms' });
  await owner.admin.ensureQueue({ topic: 'forms', name: 'check', deadLetters: STEPS });
  const forms = owner.topic('forms', utf8);
  await forms.append({ key: history, value: FORGED });
  const heldBack = vi.spyOn(RejectedRecords.prototype, 'next').mockResolvedValue(undefined);
  onTestFinished(() => heldBack.mockRestore());
  const worker = forms.queue('check').work(() => Promise.reject(new Reject('invalid')), { onFailed: () => undefined });
  await sleep(1_000);
  await worker.drain();
  await owner.admin.deleteQueue('forms', 'check');
  heldBack.mockRestore();
  await sleep(2_000);
  expect((await owner.admin.describeTopic(STEPS)).partitions[0]!.tail).toBe(2);
  expect((await stepsOf(owner).stream(history).info()).records).toBe(1);
  expect(await result()).toBe('sent');
});
