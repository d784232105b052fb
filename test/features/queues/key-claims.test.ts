/** The claims of a leader whose catalog lacks a growth. redrive-after-growth.test.ts has those of whole clusters. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { KeyClaims } from '../../../src/features/queues/leader/keys/key-claims.ts';
import { FEATURE_LEVEL } from '../../../src/protocol/index.ts';

test('a redriven job is claimed from the partitions that the catalog has once it has caught up', async () => {
  const partitions = [{ groupId: 10 }];
  let catchUp!: () => void;
  const lag = { isCurrent: true, wait: () => new Promise<void>((resolve) => (catchUp = resolve)) };
  const ask = vi.fn(async () => ({ head: { busy: [] } }));
  const catalog = { level: FEATURE_LEVEL, topicById: () => ({ partitions }) };
  const env = { clock: { monotonicMs: () => 0 } };
  const context = { env, host: { catalog }, lag, ask, nextTick: async () => undefined };
  const queue = { partition: 0, name: 'ship', machine: { enqueues: { openEpoch: 0 } } };
  const postponed = new Map([[5, { copy: { group: 1, offset: 0 }, deliveries: 0, timeMs: 0 }]]);
  const log = { settings: { partitions: 1 }, state: { postponed, cuts: [], isDeferred: () => false } };
  const claims = new KeyClaims(context as never, queue as never, log as never, () => undefined);
  expect(claims.coversRedriven(5)).toBe(false);

  lag.isCurrent = false;
  expect([claims.coversRedriven(5), claims.use(5, 77)]).toEqual([true, false]);
  await sleep(1_000);
  expect(claims.use(5, 77)).toBe(false);

  partitions.push({ groupId: 11 });
  catchUp();
  await sleep(1);
  expect(ask).toHaveBeenCalledWith(
    11,
    'claim-keys',
    expect.objectContaining({ claimedKeys: [77] }),
    expect.any(Number),
  );
  expect([claims.use(5, 77), claims.use(5, 77)]).toEqual([true, false]);

  // The job starts while that claim is in flight, so the answer does not count for its next redrive.
  claims.announce(5, 77);
  lag.isCurrent = true;
  await sleep(1);
  expect([claims.has(5), claims.use(5, 77)]).toEqual([false, false]);
});
