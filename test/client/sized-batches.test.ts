/** When batches() with a size delivers, and how much. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type BatchOptions, type Subscription, type Topic, utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';

let broker: TestBroker;
let events: Topic<string, string>;

beforeEach(async () => {
  broker = await testBroker();
  await broker.client().admin.createTopic({ name: 'events' });
  events = broker.client().topic('events', utf8);
});
afterEach(() => broker.stop());

async function append(...lengths: readonly number[]): Promise<void> {
  for (const length of lengths) await events.appendBatch(Array.from({ length }, () => ({ value: 'x' })));
}

/** Reads until `end`, and returns the range of each batch with its time in whole seconds. */
async function read(source: Subscription<string, string>, end: number, options?: BatchOptions, workMs = 0) {
  const [sinceMs, batches] = [performance.now(), [] as string[]];
  for await (const { offset, nextOffset } of source.batches(options)) {
    batches.push(`${offset}-${nextOffset} at ${Math.round((performance.now() - sinceMs) / 1_000)}`);
    if (nextOffset >= end) break;
    await sleep(workMs);
  }
  return batches;
}

test('it joins and splits stored batches, which stay as they are without options', async () => {
  await append(1, 1, 7, 1);
  expect(await read(events.subscribe(), 10, { maxRecords: 4 })).toEqual(['0-4 at 0', '4-8 at 0', '8-10 at 0']);
  expect(await read(events.subscribe(), 10, {})).toEqual(['0-1 at 0', '1-2 at 0', '2-9 at 0', '9-10 at 0']);
});

test("waitMs counts from the arrival of a batch's first record, also while the loop is busy", async () => {
  const reading = read(events.subscribe(), 6, { maxRecords: 3, waitMs: 3_000 }, 2_000);
  for (const delayMs of [1_000, 2_000, 2_000, 5_000, 0, 0]) await sleep(delayMs).then(() => append(1));
  expect(await reading).toEqual(['0-2 at 4', '2-3 at 8', '3-6 at 10']);
});

test('the end of the subscription ends the wait', async () => {
  await append(2, 2);
  expect(await read(events.subscribe({ to: { offset: 3 } }), 9, { waitMs: 60_000 })).toEqual(['0-3 at 0']);
});

test('a full buffer ends the wait, and limits the batch', async () => {
  for (let count = 0; count < 40; count++) await events.append({ value: 'x'.repeat(10_000) });
  const batches = events.subscribe({ maxBufferedBytes: 64 * 1024 }).batches({ waitMs: 60_000 });
  const sinceMs = performance.now();
  for await (const { records, nextOffset } of batches) {
    expect(records.length).toBeLessThanOrEqual(7);
    if (nextOffset > 30) break;
  }
  expect(performance.now() - sinceMs).toBeLessThan(1_000);
});

test('a drain ends the wait, and leaves the records to the next consumer', async () => {
  await append(2);
  const subscription = events.subscribe({ group: 'warehouse' });
  const reading = read(subscription, 2, { waitMs: 60_000 });
  await sleep(1_000);
  await subscription.drain();
  expect([await reading, await read(events.subscribe({ group: 'warehouse' }), 2)]).toEqual([[], ['0-2 at 0']]);
});

test('wrong options are refused', () => {
  const subscription = events.subscribe();
  expect(() => subscription.batches({ maxRecords: 0 })).toThrow('maxRecords is an integer from 1');
  expect(() => subscription.batches({ waitMs: -1 })).toThrow('waitMs is an integer from 0');
  expect(() => subscription.batches({ maxBytes: 1 } as never)).toThrow('batches() has no option "maxBytes"');
});
