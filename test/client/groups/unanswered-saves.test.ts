/** A save whose answer is lost may have moved the group's position, so the consumer no longer knows that position. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test, vi } from 'vitest';
import { Requests } from '../../../src/client/connection/requests.ts';
import { LogError } from '../../../src/client/index.ts';
import { startTopic } from '../support/grown-topic.ts';

/** A consumer that has saved position 5, and whose save of `unanswered` has timed out. */
async function afterTimeout(unanswered: number, isApplied: boolean) {
  const { admin, open, write } = await startTopic();
  await write(1);
  const subscription = open().subscribe({ group: 'billing', from: 'earliest', saveMs: 3_600_000 });
  await subscription.started();
  await subscription.save({ 0: 5 });
  const { run } = Requests.prototype;
  let isLost = true;
  vi.spyOn(Requests.prototype, 'run').mockImplementation(async function (this: never, ...call) {
    if (call[0] !== 'savePositions' || !isLost) return await run.apply(this, call);
    isLost = false;
    if (isApplied) await run.apply(this, call);
    throw new LogError('TIMEOUT');
  });
  await expect(subscription.save({ 0: unanswered })).rejects.toMatchObject({ code: 'TIMEOUT' });
  const position = async () => (await admin.describeGroup('billing')).partitions[0]!.next;
  return { subscription, position };
}

describe.each([true, false])('the cluster has applied the save: %s', (isApplied) => {
  const CASES = [
    [10, 3],
    [10, 5],
    [10, 7],
    [10, 12],
    [2, 1],
    [2, 3],
    [2, 5],
    [2, 7],
  ];

  test.each(CASES)('after an unanswered save of %i, save() stores %i', async (unanswered, next) => {
    const { subscription, position } = await afterTimeout(unanswered, isApplied);
    await subscription.save({ 0: next });
    expect(await position()).toBe(next);
  });

  test.each(CASES)('after an unanswered save of %i, a drain stores a seek to %i', async (unanswered, offset) => {
    const { subscription, position } = await afterTimeout(unanswered, isApplied);
    subscription.seek({ offset }, 0);
    await sleep(100);
    await subscription.drain();
    expect(await position()).toBe(offset);
  });
});
