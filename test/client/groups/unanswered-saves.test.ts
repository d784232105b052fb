/** A save whose answer is lost or late may have moved the group's position without the consumer's knowledge. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test, vi } from 'vitest';
import { Requests } from '../../../src/client/connection/requests.ts';
import { LogError } from '../../../src/client/index.ts';
import { startTopic } from '../support/grown-topic.ts';

type Fault = (send: () => Promise<unknown>) => Promise<unknown>;

const timeOut = () => Promise.reject(new LogError('TIMEOUT'));
const lostAnswer: Fault = (send) => send().then(timeOut);
const slowAnswer: Fault = (send) => send().finally(() => sleep(25_000));

/** A consumer that has saved position 5. Each of its further saves meets the next one of `link.faults`. */
async function startConsumer() {
  const { admin, open, write } = await startTopic();
  await write(1);
  const subscription = open().subscribe({ group: 'billing', from: 'earliest', saveMs: 1_000, sessionMs: 3_000 });
  await subscription.started();
  await subscription.save({ 0: 5 });
  const link = { faults: [] as Fault[], saves: 0, heartbeats: undefined as Fault | undefined };
  const { run } = Requests.prototype;
  vi.spyOn(Requests.prototype, 'run').mockImplementation(function (this: never, ...call) {
    const [name, { consumer }] = call as unknown as [string, { consumer?: string }];
    const send = () => run.apply(this, call);
    if (consumer !== subscription.consumer) return send();
    if (name === 'savePositions') link.saves += 1;
    const fault = name === 'savePositions' ? link.faults.shift() : link.heartbeats;
    return fault === undefined ? send() : (fault(send) as ReturnType<typeof send>);
  });
  async function failToSave(next: number, fault: Fault) {
    link.faults.push(fault);
    await expect(subscription.save({ 0: next })).rejects.toMatchObject({ code: 'TIMEOUT' });
  }
  const position = async () => (await admin.describeGroup('billing')).partitions[0]!.next;
  return { subscription, link, open, failToSave, position };
}

describe.each([
  ['answer', lostAnswer],
  ['request', timeOut],
])('with a lost %s', (_, fault) => {
  const CASES = [...[3, 5, 7, 12].map((next) => [10, next]), ...[1, 3, 5, 7].map((next) => [2, next])];

  test.each(CASES)('after an unanswered save of %i, save() stores %i', async (unanswered, next) => {
    const { subscription, failToSave, position } = await startConsumer();
    await failToSave(unanswered, fault);
    await subscription.save({ 0: next });
    expect(await position()).toBe(next);
  });

  test.each(CASES)('after an unanswered save of %i, a drain stores a seek to %i', async (unanswered, offset) => {
    const { subscription, failToSave, position } = await startConsumer();
    await failToSave(unanswered, fault);
    subscription.seek({ offset }, 0);
    await sleep(100);
    await subscription.drain();
    expect(await position()).toBe(offset);
  });
});

test('save() moves a position back at its second attempt', async () => {
  const { subscription, failToSave, position } = await startConsumer();
  await failToSave(10, lostAnswer);
  await failToSave(5, timeOut);
  await subscription.save({ 0: 5 });
  expect(await position()).toBe(5);
});

test('save() stores a position that the cluster has ignored in a periodic save', async () => {
  const { subscription, failToSave, position } = await startConsumer();
  await failToSave(10, lostAnswer);
  const records = subscription[Symbol.asyncIterator]();
  for (let offset = 0; offset <= 7; offset++) await records.next();
  await sleep(2_000);
  await subscription.save({ 0: 7 });
  expect(await position()).toBe(7);
});

test('without a fault, save() of an unchanged position sends nothing', async () => {
  const { subscription, link } = await startConsumer();
  await subscription.save({ 0: 5 });
  expect(link.saves).toBe(0);
});

test('an idle consumer does not keep saving after an unanswered save', async () => {
  const { subscription, link, failToSave } = await startConsumer();
  subscription.seek({ offset: 6 }, 0);
  await sleep(3_000);
  await failToSave(10, lostAnswer);
  link.saves = 0;
  await sleep(10_000);
  expect(link.saves).toBe(0);
});

test('save() corrects a position that a delayed request has overwritten', async () => {
  const { subscription, failToSave, position } = await startConsumer();
  let arrive: () => Promise<unknown>;
  await failToSave(10, (send) => {
    arrive = send;
    return timeOut();
  });
  await subscription.save({ 0: 3 });
  await arrive!();
  await subscription.save({ 0: 4 });
  expect(await position()).toBe(4);
});

test('save() corrects a position that the first attempt of a successful save has overwritten', async () => {
  const { subscription, link, position } = await startConsumer();
  let arrive: () => Promise<unknown>;
  link.faults.push((send) => {
    arrive = send;
    return send();
  });
  await subscription.save({ 0: 10 });
  await subscription.save({ 0: 3 });
  await arrive!();
  await subscription.save({ 0: 3 });
  expect(await position()).toBe(3);
});

test('save() rejects if the partition is lost before the position has moved back', async () => {
  const { subscription, link, failToSave } = await startConsumer();
  await failToSave(10, lostAnswer);
  link.faults.push(slowAnswer);
  link.heartbeats = () => sleep(100).then(timeOut);
  await expect(subscription.save({ 0: 3 })).rejects.toMatchObject({ code: 'CONSUMER_FENCED' });
  link.heartbeats = undefined;
});

test.each(['repeated', 'queued'])("a %s save keeps the progress of the partition's interim owner", async (how) => {
  const { subscription, link, open, failToSave, position } = await startConsumer();
  await failToSave(10, lostAnswer);
  link.faults.push(slowAnswer);
  link.heartbeats = () => sleep(100).then(timeOut);
  const saves = Promise.allSettled((how === 'queued' ? [11, 12] : [3]).map((next) => subscription.save({ 0: next })));
  await sleep(7_000);
  const other = open().subscribe({ group: 'billing' });
  await other.started();
  await other.save({ 0: 16 });
  await other.drain();
  link.heartbeats = undefined;
  expect((await saves).at(-1)).toMatchObject({ reason: { code: 'CONSUMER_FENCED' } });
  expect(subscription.partitions).toEqual([0]);
  expect(await position()).toBe(16);
});

test('a seek is stored although the session expires during its first save', async () => {
  const { subscription, link, position } = await startConsumer();
  link.faults.push(() => sleep(10_000).then(timeOut));
  subscription.seek({ offset: 2 }, 0);
  await sleep(100);
  const failed = expect(subscription.save()).rejects.toMatchObject({ code: 'TIMEOUT' });
  link.heartbeats = lostAnswer;
  await sleep(5_000);
  link.heartbeats = undefined;
  await failed;
  await subscription.drain();
  expect(await position()).toBe(2);
});

test.each([
  ['waits behind another save', [6, 8]],
  ['is repeated', [8]],
])('a seek is stored although an earlier save() %s', async (_, offsets) => {
  const { subscription, link, failToSave, position } = await startConsumer();
  await failToSave(10, lostAnswer);
  link.faults.push((send) => sleep(500).then(send));
  const saves = Promise.all(offsets.map((next) => subscription.save({ 0: next })));
  await sleep(100);
  subscription.seek({ offset: 2 }, 0);
  await saves;
  await subscription.drain();
  expect(await position()).toBe(2);
});

test.each([5, 7])('save() stores %i after a save of 10 that has outlasted the session', async (next) => {
  const { subscription, link, position } = await startConsumer();
  link.faults.push((send) => sleep(10_000).then(send));
  const saved = subscription.save({ 0: 10 });
  link.heartbeats = lostAnswer;
  await sleep(5_000);
  link.heartbeats = undefined;
  await saved;
  await subscription.save({ 0: next });
  expect(await position()).toBe(next);
});
