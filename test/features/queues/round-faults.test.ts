// @module-tag slow
/** Faults between a shared replication round and the leases or acknowledgments that depend on it. */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { Reads } from '../../../src/partition/reads.ts';
import { TailCache } from '../../../src/partition/state/tail-cache.ts';
import { Raft } from '../../../src/raft/raft.ts';
import { append, THREE } from '../../broker/support/clients.ts';
import { A, acked, B, changeLeader, leaderOf, take, withQueue, withSlowCommit } from './workers.ts';

afterEach(() => vi.restoreAllMocks());

describe('a lease in the round of its job', () => {
  async function withPoll(mayResend = true) {
    const cluster = await withQueue(0, { maxDeliveries: 1 });
    const on = await leaderOf(cluster);
    const poll = take(cluster, A, { on, waitMs: 1_500, mayResend });
    await cluster.time.advance(50);
    return { cluster, on, poll };
  }

  test('leaves the job to another worker if the log accepts only the record', async () => {
    const { cluster, on, poll } = await withPoll();
    const other = take(cluster, B, { on, waitMs: 1_500 });
    const refusal = poll.catch((error: unknown) => error);
    await cluster.time.advance(50);
    const { propose } = Raft.prototype;
    vi.spyOn(Raft.prototype, 'propose')
      .mockImplementationOnce(propose)
      .mockReturnValueOnce({ kind: 'refused', reason: 'uncommitted-full' });
    await withSlowCommit(cluster, () => append(cluster, 'mails', ['a'], { on }));
    expect(await cluster.wait(refusal)).toMatchObject({ retriable: true });
    expect(await cluster.wait(other)).toMatchObject({ values: ['a'], taken: [{ first: 0, deliveries: 1 }] });
  });

  test('delivers a record that the cache has evicted', async () => {
    const { cluster, on, poll } = await withPoll();
    vi.spyOn(TailCache.prototype, 'indexOfOffset').mockReturnValue(undefined);
    await cluster.wait(append(cluster, 'mails', ['a', 'b'], { on }));
    expect((await cluster.wait(poll)).values).toEqual(['a', 'b']);
  });

  test.each([true, false])('delivers an at-most-once job after a failed read; mayResend: %s', async (mayResend) => {
    const { cluster, on, poll } = await withPoll(mayResend);
    const read = vi
      .spyOn(Reads.prototype, 'read')
      .mockResolvedValueOnce({ kind: 'busy', file: 'segment', position: 0 });
    await cluster.wait(append(cluster, 'mails', ['a'], { on }));
    const { values, taken } = await cluster.wait(poll);
    expect(read).toHaveBeenCalled();
    const next = await cluster.wait(take(cluster, A, { on, held: values.length > 0 ? taken : [], mayResend }));
    expect([...values, ...next.values]).toEqual(['a']);
  });
});

describe('a deferred acknowledgment', () => {
  async function withDeferred() {
    const cluster = await withQueue(1);
    const leader = await leaderOf(cluster);
    const on = THREE.find((id) => id !== leader)!;
    const settle = acked((await cluster.wait(take(cluster, A, { on }))).taken);
    const answer = take(cluster, A, { on, settle, waitMs: 100, mayDefer: true }).catch((error: unknown) => error);
    await cluster.time.advance(6);
    const redelivered = async (): Promise<readonly string[]> => {
      await cluster.time.advance(6_000);
      return (await cluster.wait(take(cluster, B, { on }))).values;
    };
    return { cluster, answer, redelivered };
  }

  test('is stored when the queue becomes ordered', async () => {
    const { cluster, answer, redelivered } = await withDeferred();
    await cluster.wait(cluster.broker('n1').run('setQueue', { topic: 'mails', queue: 'send', order: 'key' }));
    expect(await cluster.wait(answer)).toMatchObject({ notHeld: [] });
    expect(await redelivered()).toEqual([]);
  });

  test('survives a transfer of the leadership', async () => {
    const { cluster, answer, redelivered } = await withDeferred();
    await changeLeader(cluster);
    expect(await cluster.wait(answer)).toMatchObject({ notHeld: [] });
    expect(await redelivered()).toEqual([]);
  });
});
