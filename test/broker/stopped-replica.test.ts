/** A broken invariant stops the leader of one partition, while its node keeps running. */
// @module-tag slow
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { PartitionState } from '../../src/partition/state/partition-state.ts';
import { crashAll } from './support/endings.ts';
import { Growing } from './support/growth.ts';

afterEach(crashAll);

async function withStoppedLeader(): Promise<Growing> {
  const timing = { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4, quiesceTicks: 40 };
  const cluster = await Growing.of(3, { replicas: 3 }, () => ({ timing }));
  await cluster.append();
  await cluster.time.advance(2_000);
  const apply = vi.spyOn(PartitionState.prototype, 'apply').mockImplementationOnce(() => {
    throw new Error('a broken invariant');
  });
  onTestFinished(() => apply.mockRestore());
  await expect(cluster.append()).rejects.toMatchObject({ outcome: 'unknown' });
  expect(cluster.damageOn('n1')).toBe('stopped groups: 1 (a broken invariant)');
  return cluster;
}

test('a stopped leader is replaced within an election timeout', async () => {
  const cluster = await withStoppedLeader();
  const stoppedMs = cluster.time.nowMs;
  await cluster.append();
  expect(cluster.time.nowMs - stoppedMs).toBeLessThan(500);
  expect(await cluster.missing('n2')).toEqual([]);
});

test('the node of a stopped replica reads from another one', async () => {
  const cluster = await withStoppedLeader();
  await cluster.time.advance(2_000);
  expect(await cluster.missing('n1')).toEqual([]);
  const request = { topic: { name: 't' }, partition: 0, start: { kind: 'earliest' }, level: 'any' } as const;
  const reader = await cluster.wait(cluster.broker('n1').subscribe(request));
  const { batches } = await cluster.wait(reader.next(1));
  expect(Buffer.concat(batches).includes('record 0.')).toBe(true);
});

test('a read reports the stopped replica if no other one is reachable', async () => {
  const cluster = await withStoppedLeader();
  for (const id of ['n2', 'n3']) await cluster.crash(id);
  await expect(cluster.missing('n1')).rejects.toMatchObject({ code: 'STORAGE_CORRUPT' });
});
