/** Dead letters through the operations of the broker, on simulated nodes. */
// @module-tag slow
import { afterEach, describe, expect, test } from 'vitest';
import { utf8 } from '../../../../src/client/index.ts';
import { testBroker } from '../../../../src/testing/index.ts';
import { failure, started, THREE } from '../../../broker/support/clients.ts';
import { crashAll } from '../../../broker/support/endings.ts';
import type { SimCluster } from '../../../broker/support/sim-cluster.ts';
import {
  aboutOf,
  allMoved,
  appendTo,
  createQueue,
  headersOf,
  PLACE,
  recordsOf,
  rejectAll,
  textOf,
  valuesFrom,
} from './support/queue-cluster.ts';

afterEach(crashAll);

describe('a rejected record', () => {
  test('is a dead letter once, as it was, with reason, deliveries and origin', async () => {
    const cluster = await started(THREE);
    await createQueue(cluster);
    const record = { key: Buffer.from('k'), timestampMs: 1_234, headers: [{ key: 'h', value: Buffer.from('w') }] };
    await appendTo(
      cluster,
      'mails',
      [0, 1, 2].map((at) => ({ ...record, value: Buffer.from(`m${at}`) })),
    );
    await rejectAll(cluster, 'no address');
    await allMoved(cluster);
    const letters = await recordsOf(cluster, 'mails.dead');
    expect(letters.map(textOf)).toEqual(['m0', 'm1', 'm2']);
    expect(letters[1]).toMatchObject({ key: new Uint8Array(record.key), timestampMs: 1_234 });
    const { id } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'mails' }));
    expect(aboutOf(letters[1]!)).toEqual({ reason: 'no address', deliveries: 1, origin: `${id}-0-1`, ...PLACE });
    expect(headersOf(letters[1]!).map(([key]) => key)).toEqual(['h', 'logdrive-dead']);
  });

  test('arrives also when its queue is deleted at once, and the name is free after that', async () => {
    const cluster = await started(THREE);
    await createQueue(cluster, 1, { deadLetters: 'letters' });
    await appendTo(cluster, 'mails', valuesFrom(0, 3));
    await rejectAll(cluster);
    const broker = cluster.broker('n1');
    await cluster.wait(broker.run('deleteQueue', { ...PLACE }));
    await cluster.time.advance(2_000);
    expect((await recordsOf(cluster, 'letters')).map(textOf)).toEqual(['m0', 'm1', 'm2']);
    await cluster.wait(broker.run('createQueue', { ...PLACE, deadLetters: 'letters', from: 'earliest' }));
    // The letters are not those of the new queue, which gives out all records.
    expect(await cluster.wait(broker.run('redriveQueue', { ...PLACE }))).toEqual({ records: 0, more: false });
    expect(await rejectAll(cluster)).toBe(3);
  });

  test('gets a letter from each queue of an added partition', async () => {
    await using broker = await testBroker();
    const client = broker.client();
    const { admin } = client;
    const queues = ['send', 'audit', 'bill'];
    await admin.createTopic({ name: 'mails' });
    for (const name of queues) await admin.ensureQueue({ topic: 'mails', name });
    await admin.setPartitions('mails', 2);
    const mails = client.topic('mails', utf8);
    await mails.append({ value: 'm', partition: 1 });
    for (const name of queues) mails.queue(name).work((job) => job.reject('no address'));
    await broker.idle();
    expect((await client.topic('mails.dead').read()).records).toHaveLength(queues.length);
  });

  test('is dropped when the queue has no dead letters', async () => {
    const cluster = await started(THREE);
    await createQueue(cluster, 1, { deadLetters: false });
    await appendTo(cluster, 'mails', valuesFrom(0, 3));
    await rejectAll(cluster);
    await allMoved(cluster);
    expect((await cluster.wait(cluster.broker('n1').run('listTopics', {}))).topics).toHaveLength(1);
  });
});

describe('a dead letter that is sent back', () => {
  const redriveIn = (cluster: SimCluster, fields = {}) =>
    cluster.wait(cluster.broker('n3').run('redriveQueue', { ...PLACE, ...fields }));

  test('returns to its partition, and leaves those of other queues', async () => {
    const cluster = await started(THREE);
    await createQueue(cluster, 3);
    for (const partition of [0, 1, 2]) {
      await appendTo(cluster, 'mails', valuesFrom(10 * partition, 2), partition);
      await rejectAll(cluster, 'no', partition);
    }
    await allMoved(cluster);
    const broker = cluster.broker('n1');
    await cluster.wait(broker.run('createQueue', { topic: 'mails', queue: 'other' }));
    expect(await cluster.wait(broker.run('redriveQueue', { topic: 'mails', queue: 'other' }))).toMatchObject({
      records: 0,
    });
    expect(await redriveIn(cluster)).toEqual({ records: 6, more: false });
    for (const partition of [0, 1, 2]) {
      // To its queue alone: readers see no second record.
      expect(await recordsOf(cluster, 'mails', partition)).toHaveLength(2);
      expect(await rejectAll(cluster, 'no', partition)).toBe(2);
    }
  });

  test('is refused with a specific error if it is invalid', async () => {
    const cluster = await started(THREE);
    await createQueue(cluster);
    await appendTo(cluster, 'mails.dead', valuesFrom(0, 1));
    const refused = (fields: object) =>
      cluster.wait(failure(cluster.broker('n1').run('redriveQueue', { ...PLACE, ...fields })));
    expect((await refused({ offset: 0 })).message).toBe(
      'Offset 0 holds no dead letter of queue "send" that can be redriven.',
    );
    expect((await refused({ offset: 7 })).code).toBe('INVALID');
    expect((await refused({ partition: 1 })).code).toBe('PARTITION_NOT_FOUND');
    expect((await refused({ queue: 'none' })).code).toBe('QUEUE_NOT_FOUND');
    await cluster.wait(cluster.broker('n1').run('createQueue', { topic: 'mails', queue: 'none', deadLetters: false }));
    expect((await refused({ queue: 'none' })).message).toBe('Queue "none" has no dead letters.');
  });

  test('comes once, even when the leader ends on the way', async () => {
    const cluster = await started(THREE);
    await createQueue(cluster);
    await appendTo(cluster, 'mails', valuesFrom(0, 40));
    await rejectAll(cluster);
    await allMoved(cluster);
    for (let round = 0; round < 12; round += 1) {
      const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'mails' }));
      const leader = partitions[0]!.leader!;
      const on = THREE.find((id) => id !== leader)!;
      const sending = cluster.broker(on).run('redriveQueue', { ...PLACE, count: 3 });
      sending.catch(() => undefined);
      await cluster.time.advance(round);
      await cluster.crash(leader);
      await cluster.start(leader);
      await cluster.ready();
    }
    await cluster.time.advance(2_000);
    await redriveIn(cluster);
    expect(await rejectAll(cluster)).toBe(40);
    expect(await rejectAll(cluster)).toBe(0);
  });

  test('is dead as long as its letter is there', async () => {
    const cluster = await started(THREE);
    await createQueue(cluster);
    await appendTo(cluster, 'mails', valuesFrom(0, 3));
    await rejectAll(cluster);
    await allMoved(cluster);
    const broker = cluster.broker('n1');
    const dead = async (): Promise<readonly number[]> =>
      (await cluster.wait(broker.run('listJobs', { ...PLACE, state: 'dead' }))).jobs.map(({ offset }) => offset);
    expect(await dead()).toEqual([0, 1, 2]);
    await cluster.wait(broker.run('trim', { topic: 'mails.dead', before: 2 }));
    await cluster.time.advance(65_000);
    expect(await dead()).toEqual([2]);
    await cluster.wait(broker.run('deleteTopic', { topic: 'mails.dead' }));
    await cluster.time.advance(65_000);
    expect(await dead()).toEqual([]);
  });

  test('is a job again under its id, and can be rejected again, also if its topic has lost the record', async () => {
    const cluster = await started(THREE);
    await createQueue(cluster);
    await appendTo(cluster, 'mails', valuesFrom(0, 3));
    await rejectAll(cluster, 'first');
    await allMoved(cluster);
    const redrive = (fields = {}) => redriveIn(cluster, fields);
    expect(await redrive({ offset: 1 })).toEqual({ records: 1, more: false });
    expect(await redrive({ offset: 1 })).toEqual({ records: 0, more: false });
    const { id } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'mails' }));
    await cluster.wait(cluster.broker('n1').run('trim', { topic: 'mails', before: 3 }));
    expect(await rejectAll(cluster, 'second')).toBe(1);
    await allMoved(cluster);
    const letters = await recordsOf(cluster, 'mails.dead');
    expect(aboutOf(letters[3]!)).toMatchObject({ reason: 'second', origin: `${id}-0-1`, deliveries: 1 });
    expect([textOf(letters[3]!), headersOf(letters[3]!).length]).toEqual(['m1', 1]);
    expect(await redrive({ error: 'first' })).toEqual({ records: 2, more: false });
    expect(await redrive({ job: `${id}-0-1` })).toEqual({ records: 1, more: false });
    expect(await rejectAll(cluster)).toBe(3);
  });
});
