/** Queue administration in a cluster that still has a node of 0.3.0. */
import { expect, test } from 'vitest';
import { connect, Reject, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased } from '../support/released.ts';
import { STEADY_LEADERS, TestCluster } from './support/test-cluster.ts';
import { makeLeader, underLeader } from './support/under-leader.ts';

test.runIf(hasReleased)('queues are changed, created again and redriven beside a node of 0.3.0', async () => {
  await using cluster = await TestCluster.create({ isNear: true, released: { n3: '0.3.0' }, flags: STEADY_LEADERS });
  await using client = await connect(cluster.node('n1').address, { discover: false });
  const { admin } = client;
  const orders = client.topic('orders', utf8);
  const lead = (node: string): Promise<void> => makeLeader(client, 'orders', 0, node);
  await admin.ensureTopic({ name: 'orders' });
  await admin.ensureQueue({ topic: 'orders', name: 'mails' });
  const changed = await admin.setQueue('orders', 'mails', { expiresAfterMs: 3_600_000 });
  expect(changed.expiresAfterMs).toBe(3_600_000);

  await lead('n3');
  await orders.append({ key: 'ann', value: 'one book' });
  await underLeader(client, 'orders', 'n3', async () => {
    for await (const { job, key } of admin.listJobs('orders', 'mails')) {
      const dropped = admin.dropJobs('orders', 'mails', { job, newerThanMs: 300_000 });
      await expect(dropped).rejects.toMatchObject({ code: 'INVALID' });
      expect(key).toBe('ann');
      // The old leader cannot describe one job. The leadership may have moved on, though.
      const state = await admin.getJob('orders', 'mails', job).then(
        (found) => found.state,
        (error) => error.code,
      );
      expect(['UNSUPPORTED', 'waiting']).toContain(state);
    }
  });
  const reject = (): never => {
    throw new Reject('no address');
  };
  const worker = orders.queue('mails').work(reject, { onFailed: () => {} });
  const isDead = async (): Promise<boolean> => (await admin.describeQueue('orders', 'mails')).partitions[0]!.dead === 1;
  await eventually(isDead, { what: 'a dead job' });
  await worker.drain();

  // The old leader deletes the queue without an archive.
  await admin.deleteQueue('orders', 'mails');
  await admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'latest' });
  await lead('n1');
  await admin.deleteQueue('orders', 'mails');
  await admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'latest' });
  expect(await admin.redriveQueue('orders', 'mails')).toBe(1);
  expect(await admin.redriveQueue('orders', 'mails')).toBe(0);

  // The old node has applied the same entries.
  await lead('n3');
  for await (const job of orders.queue('mails').jobs()) {
    expect(job.value).toBe('one book');
    await job.ack();
    break;
  }
  expect((await admin.cluster()).featureLevel).toBeLessThan(10);
});
