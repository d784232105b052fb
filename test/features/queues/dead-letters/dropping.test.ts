/** Queues without a dead-letter topic drop their rejected jobs, after a round trip to the catalog's leader. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { CATALOG_GROUP } from '../../../../src/machines/index.ts';
import { ReadLevels } from '../../../../src/node/read-levels.ts';
import { started, THREE } from '../../../broker/support/clients.ts';
import { crashAll } from '../../../broker/support/endings.ts';
import { allMoved, appendTo, createQueue, describeQueue, rejectAll, valuesFrom } from './support/queue-cluster.ts';

afterEach(() => vi.restoreAllMocks());
afterEach(crashAll);

test('the partitions of a node share their requests to the catalog', async () => {
  const cluster = await started(['n1']);
  const partitions = Array.from({ length: 20 }, (_, partition) => partition);
  await createQueue(cluster, partitions.length, { deadLetters: false });
  for (const partition of partitions) await appendTo(cluster, 'mails', valuesFrom(0, 1), partition);
  await cluster.time.advance(1_000);
  const readIndex = vi.spyOn(ReadLevels.prototype, 'readIndexHere');
  const request = { topic: { name: 'mails' }, queue: 'send', worker: 'a'.repeat(32), held: [], bytesMax: 1e6 };
  const reject = async (partition: number): Promise<void> => {
    const take = { ...request, partition, waitMs: 0, isLeaving: false };
    const { taken } = await cluster.broker('n1').take({ ...take, recordsMax: 1, settle: [] });
    expect(taken).toHaveLength(1);
    await cluster.broker('n1').take({ ...take, recordsMax: 0, settle: [{ ...taken[0]!, how: 'reject' }] });
  };
  await cluster.wait(Promise.all(partitions.map(reject)));
  await allMoved(cluster);
  const requests = readIndex.mock.calls.filter(([{ groupId }]) => groupId === CATALOG_GROUP).length;
  expect(requests).toBeGreaterThan(0);
  expect(requests).toBeLessThan(5);
});

test('a queue that rejects all the time holds up no other', async () => {
  const cluster = await started(THREE);
  const broker = cluster.broker('n1');
  await cluster.createTopic('mails');
  await appendTo(cluster, 'mails', valuesFrom(0, 100));
  for (const queue of ['busy', 'send']) {
    await cluster.wait(broker.run('createQueue', { topic: 'mails', queue, deadLetters: false }));
    await cluster.time.advance(1_000);
  }
  const request = { topic: { name: 'mails' }, partition: 0, queue: 'busy', worker: 'b'.repeat(32), held: [] };
  const take = { ...request, bytesMax: 1e6, waitMs: 0, isLeaving: false };
  for (let job = 0; job < 40; job += 1) {
    const { taken } = await cluster.wait(broker.take({ ...take, recordsMax: 1, settle: [] }));
    await cluster.wait(broker.take({ ...take, recordsMax: 0, settle: [{ ...taken[0]!, how: 'reject' }] }));
    if (job === 5) expect(await rejectAll(cluster)).toBe(100);
    await cluster.time.advance(50);
  }
  expect((await describeQueue(cluster)).partitions).toMatchObject([{ leaving: 0, firstOpen: 100 }]);
});
