/** Dead jobs after their dead-letter topic has accepted a loss, and has reused the offsets of their letters. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { decodeRecords } from '../../../../src/protocol/index.ts';
import { acceptEnd } from '../../../../storage/index.ts';
import { started } from '../../../broker/support/clients.ts';
import { crashAll } from '../../../broker/support/endings.ts';
import { fileBytes, putFile, segmentsOf } from '../../../broker/support/files.ts';
import { allMoved, appendTo, createQueue, PLACE, recordsOf, rejectAll, textOf } from './support/queue-cluster.ts';

/** Only the dead letter has the end of a long error. */
const ERROR = `${'x'.repeat(300)} timeout`;

afterEach(crashAll);

/** The jobs `lost` and `other` are dead, and both name the letter at offset 0. */
async function withReusedOffset() {
  const cluster = await started(['n1']);
  await createQueue(cluster);
  async function fail(value: string, reason: string): Promise<void> {
    await appendTo(cluster, 'mails', [{ key: Buffer.from(value), value: Buffer.from(value) }]);
    await rejectAll(cluster, reason);
    await allMoved(cluster);
  }
  await fail('lost', `${'x'.repeat(300)} refused`);
  await cluster.stop('n1');
  const path = (await segmentsOf(cluster, 'n1', '/data/logs/0000000002')).at(-1)!;
  const bytes = Buffer.from(await fileBytes(cluster, 'n1', path));
  await putFile(cluster, 'n1', path, bytes.fill(0, bytes.indexOf('refused')));
  await acceptEnd(cluster.node('n1').disk, '/data', 2);
  await cluster.start('n1');
  await cluster.time.advance(4_000);
  await fail('other', ERROR);
  expect((await recordsOf(cluster, 'mails.dead')).map((one) => [one.offset, textOf(one)])).toEqual([[0, 'other']]);
  return cluster;
}

test('a redrive by offset takes the job whose letter is at that offset now', async () => {
  const cluster = await withReusedOffset();
  const api = cluster.broker('n1');
  expect(await cluster.wait(api.run('redriveQueue', { ...PLACE, offset: 0 }))).toMatchObject({ records: 1 });
  const { jobs } = await cluster.wait(api.run('listJobs', { ...PLACE, state: 'dead' }));
  expect(jobs.map(({ key }) => key)).toEqual(['lost']);
});

test('a lost dead letter counts as gone, although the letter of another job has its offset', async () => {
  const cluster = await withReusedOffset();
  const api = cluster.broker('n1');
  await cluster.wait(api.run('trim', { topic: 'mails', partition: 0, before: 2 }));
  const { jobs } = await cluster.wait(api.run('listJobs', { ...PLACE, state: 'dead' }));
  expect.soft(jobs.map(({ key }) => key)).toEqual([undefined, 'other']);
  const details = await cluster.wait(api.run('getJob', { ...PLACE, job: jobs[0]!.job }));
  expect.soft(details.record).toBeUndefined();
  expect.soft(await cluster.wait(api.run('redriveQueue', { ...PLACE, error: ERROR }))).toMatchObject({ records: 1 });
  await cluster.wait(api.run('redriveQueue', { ...PLACE }));
  const request = { topic: { name: 'mails' }, partition: 0, queue: 'send', worker: 'b'.repeat(32), held: [] };
  const limits = { bytesMax: 1e6, recordsMax: 10, waitMs: 1_000, isLeaving: false };
  const { batches } = await cluster.wait(api.take({ ...request, ...limits, settle: [] }));
  const delivered = batches.flatMap((batch) => decodeRecords(batch));
  expect(delivered.map((one) => [one.offset, textOf(one)])).toEqual([[1, 'other']]);
});
