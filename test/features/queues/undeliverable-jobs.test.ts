/** What a leader does, and reports, when it cannot deliver a job. */
// @module-tag slow
import { expect, test } from 'vitest';
import { decodeRecords } from '../../../src/protocol/index.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { allMoved, appendTo, describeQueue, PLACE, rejectAll } from './dead-letters/support/queue-cluster.ts';
import { A, take, withQueue } from './workers.ts';

async function redrivenAfterTrimOf(topics: readonly string[]): Promise<SimCluster> {
  const cluster = await withQueue(1);
  await rejectAll(cluster);
  await allMoved(cluster);
  await cluster.wait(cluster.broker('n1').run('redriveQueue', PLACE));
  for (const topic of topics) await cluster.wait(cluster.broker('n1').run('trim', { topic, partition: 0, before: 1 }));
  return cluster;
}

test('a job that runs from its dead letter has no header that a handler could forward', async () => {
  const cluster = await redrivenAfterTrimOf(['mails']);
  const request = { topic: { name: 'mails' }, partition: 0, queue: 'send', worker: A, held: [], settle: [] };
  const limits = { recordsMax: 1, bytesMax: 1e6, waitMs: 500, isLeaving: false };
  const { batches } = await cluster.wait(cluster.broker('n1').take({ ...request, ...limits }));
  expect(decodeRecords(batches[0]!)).toMatchObject([{ offset: 0, headers: [] }]);
});

test('a redriven job whose record and letter were trimmed is reported', async () => {
  const cluster = await redrivenAfterTrimOf(['mails', 'mails.dead']);
  expect((await cluster.wait(take(cluster, A, { waitMs: 500 }))).values).toEqual([]);
  const lines = [...cluster.nodes.values()].flatMap((node) => node.lines.map((line) => JSON.stringify(line)));
  expect(lines.filter((line) => line.includes('removed before workers settled them'))).toHaveLength(1);
  expect((await describeQueue(cluster)).partitions[0]!.firstOpen).toBe(1);
});

test.each([
  ['leave the read-ahead index', 'abcd', ['z'], undefined],
  ['are reported if their waiting jobs fill it', 'aabbccdd', [], expect.stringContaining('4 jobs of 4 blocked keys')],
])('the keys of postponed jobs %s', async (_, keys, values, blocked) => {
  const cluster = await withQueue(0, { order: 'key' }, { keyIndexMax: 100 });
  const append = (letters: string): Promise<void> =>
    appendTo(
      cluster,
      'mails',
      [...letters].map((key) => ({ key: Buffer.from(key), value: Buffer.from(key) })),
    );
  await append(keys);
  const { taken } = await cluster.wait(take(cluster, A, { waitMs: 500 }));
  await cluster.wait(take(cluster, A, { settle: taken.map((job) => ({ ...job, how: 'return', delayMs: 1e6 })) }));
  await append('az');
  expect((await cluster.wait(take(cluster, A, { waitMs: 1_000 }))).values).toEqual(values);
  expect((await describeQueue(cluster)).partitions[0]!.blocked).toEqual(blocked);
  const { jobs } = await cluster.wait(cluster.broker('n1').run('listJobs', { ...PLACE, state: 'waiting' }));
  expect(jobs.at(-1)!.blockedBy).toBe(blocked === undefined ? 'order' : 'read-ahead');
});
