/** caughtUp() covers every record that was acknowledged before the call, and no later one. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test, vi } from 'vitest';
import { PartitionCounts } from '../../src/broker/topics/partition-counts.ts';
import { Projection, startTopic } from './support/grown-topic.ts';

describe.each([{ from: 'earliest' }, { from: 'earliest', group: 'balances' }] as const)(
  'a subscription with %o',
  (options) => {
    test('catches up while another client keeps every partition busy', async () => {
      const { open, write } = await startTopic(4);
      await write(5);
      let isBusy = true;
      const writing = (async () => {
        for (const topic = open(); isBusy; await sleep(2)) await topic.append({ value: 0 });
      })();
      const subscription = open().subscribe(options);
      const projection = new Projection();
      void projection.read(subscription);
      const result = await Promise.race([subscription.caughtUp(), sleep(20_000)]);
      isBusy = false;
      await writing;
      expect(result).toBeInstanceOf(Map);
      expect(projection.count).toBeGreaterThanOrEqual(79);
    });

    test('includes the partitions that were just added, although no node has announced them', async () => {
      const { open, write, grow, written } = await startTopic(2, 3);
      vi.spyOn(PartitionCounts.prototype, 'tick').mockReturnValue();
      await write(1);
      const subscription = open().subscribe(options);
      const latest = new Map<string, number>();
      void (async () => {
        for await (const { key, value } of subscription) latest.set(key!, value);
      })();
      await subscription.caughtUp();
      await grow(4, 1);
      await subscription.caughtUp();
      expect(latest).toEqual(written.latest);
    });
  },
);

test('it waits for a majority, however long that takes', async () => {
  const { broker, open } = await startTopic(1, 3);
  const subscription = open().subscribe();
  await subscription.started();
  await broker.kill('n1');
  await broker.kill('n2');
  const caughtUp = subscription.caughtUp();
  expect(await Promise.race([caughtUp, sleep(90_000, 'waiting')])).toBe('waiting');
  await broker.restart();
  expect(await caughtUp).toEqual(new Map([[0, 0]]));
});
