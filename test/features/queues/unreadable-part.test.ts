/** The code that tells a part of a job whose read has failed from one that is gone. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { Attempts } from '../../../src/features/queues/attempts/attempts.ts';
import { RecordReader } from '../../../src/features/queues/pages/record-reader.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { listeningBroker } from '../../client/support/distant.ts';
import { listOf } from '../../support/copies.ts';

const errorCode = 'STORAGE_CORRUPT';
const reason = 'cannot be read now (STORAGE_CORRUPT)';
afterEach(() => void vi.restoreAllMocks());

async function withCompletedJob() {
  const broker = await listeningBroker();
  const client = broker.client();
  const queue = await client.queue<number>('mails');
  const { id } = await queue.enqueue({ value: 1 });
  queue.work(() => 'sent');
  await queue.result(id);
  const jobsUrl = `http://${new URL(String(broker.url)).host}/v1/topics/mails/queues/${queue.name}/jobs`;
  const get = async (rest: string): Promise<unknown> => (await fetch(jobsUrl + rest)).json();
  const list = () => listOf(queue.listJobs({ state: 'completed', values: true }));
  return { admin: client.admin, queue, id, get, list };
}

test('getJob() has the code of a failed read, also over HTTP', async () => {
  const { queue, id, get } = await withCompletedJob();
  vi.spyOn(Attempts.prototype, 'read').mockRejectedValue(new LogError(errorCode));
  const part = { part: 'attempts', reason };
  for (const job of [await queue.getJob(id), await get(`/${id}`)]) {
    expect(job).toHaveProperty('missing', [{ ...part, errorCode }]);
  }
});

test('a list has the codes of failed reads, also over HTTP', async () => {
  const { get, list } = await withCompletedJob();
  vi.spyOn(RecordReader.prototype, 'take').mockRejectedValue(new LogError(errorCode));
  const part = { part: 'history', reason };
  expect((await list())[0]?.missing).toEqual([
    { ...part, errorCode },
    { part: 'record', reason, errorCode },
  ]);
  expect(await get('?state=completed')).toHaveProperty('jobs.0.missing', [{ ...part, errorCode }]);
});

test('a part that is gone has no code', async () => {
  const { admin, list } = await withCompletedJob();
  await admin.trim('mails', 1);
  expect((await list())[0]?.missing).toEqual([{ part: 'record', reason: 'is gone or malformed' }]);
});
