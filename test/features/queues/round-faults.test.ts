// @module-tag slow
/** Faults between a shared replication round and the leases or acknowledgments that depend on it. */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { Partition } from '../../../src/partition/partition.ts';
import { Reads } from '../../../src/partition/reads.ts';
import { TailCache } from '../../../src/partition/state/tail-cache.ts';
import { crc32cPortable, encodeRecordBatch, optionsHeaderOf } from '../../../src/protocol/index.ts';
import { Raft } from '../../../src/raft/raft.ts';
import { append, THREE } from '../../broker/support/clients.ts';
import { enqueue, runAll } from './enqueued-jobs.ts';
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

describe('a duplicate name in the round of a lease', () => {
  /** A worker holds the job of a name, and another one polls. */
  async function withHolder() {
    const cluster = await withQueue(0, { holdMs: 60_000 });
    const on = await leaderOf(cluster);
    await enqueue(cluster, [['holder', { name: 'taken' }]]);
    await cluster.wait(take(cluster, B, { on, waitMs: 1_000 }));
    const poll = take(cluster, 'c'.repeat(32), { on, waitMs: 1_500 }).then(
      ({ values }) => values,
      () => [],
    );
    await cluster.time.advance(50);
    // A plain append passes no check of names, so only `admit` finds the duplicate.
    const records = ['taken', 'free'].map((name) => {
      const [value, options] = [Buffer.from(name), { name, keepNameMs: 0, replace: false, dueMs: 0, priority: 0 }];
      return { value, headers: [optionsHeaderOf(options, 'mails', value, crc32cPortable)] };
    });
    const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
    const request = { topic: { name: 'mails' }, partition: 0, batch, producer: undefined, redirect: false };
    const delivered = async (): Promise<readonly string[]> => {
      await cluster.wait(cluster.broker(on).append(request));
      return [...(await cluster.wait(poll)), ...(await runAll(cluster)).flat()];
    };
    return delivered;
  }

  /** Makes the log accept the records of the next round, and refuse its first entry of commands. */
  function refuseAdmit(): void {
    const { propose } = Raft.prototype;
    vi.spyOn(Raft.prototype, 'propose')
      .mockImplementationOnce(propose)
      .mockReturnValueOnce({ kind: 'refused', reason: 'uncommitted-full' });
  }

  test('is not delivered', async () => {
    expect(await (await withHolder())()).toEqual(['free']);
  });

  test('is not delivered if the log refuses the commands', async () => {
    const delivered = await withHolder();
    refuseAdmit();
    expect(await delivered()).toEqual(['free']);
  });

  test('is not delivered if the log refuses a large command, and has room for the lease', async () => {
    const delivered = await withHolder();
    const { proposeCommand } = Partition.prototype;
    // Beyond 1 MiB, `admit` shares no entry with the lease.
    vi.spyOn(Partition.prototype, 'proposeCommand').mockImplementationOnce(function (
      this: Partition,
      admit,
      isFreeing,
    ) {
      return proposeCommand.call(this, Buffer.concat([admit as Uint8Array, new Uint8Array(1024 * 1024)]), isFreeing);
    });
    refuseAdmit();
    expect(await delivered()).toEqual(['free']);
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
