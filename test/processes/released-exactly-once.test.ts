/** run() with `exactlyOnce` while a node runs the last release without transactions. */
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { HANG_MS } from '../support/real-time.ts';
import { hasReleased } from '../support/released.ts';
import { TestCluster } from './support/test-cluster.ts';

test.skipIf(!hasReleased)('fails on an old and on a new node, and stores nothing', async () => {
  await using cluster = await TestCluster.create({ isNear: true, released: { n3: '0.8.0' } });
  for (const group of ['n3', 'n1']) {
    const options = { discover: false, connectTimeoutMs: HANG_MS, requestTimeoutMs: HANG_MS };
    await using client = await connect(cluster.node(group).address, options);
    for (const name of ['orders', 'invoices']) await client.admin.ensureTopic({ name });
    const orders = client.topic('orders', utf8);
    await orders.append({ value: 'order' });
    const running = orders
      .subscribe({ group })
      .run(({ append }) => append({ topic: 'invoices', value: 'invoice' }), { exactlyOnce: true });
    const message = expect.stringMatching(/^exactlyOnce needs logdrive 0\.9\.0 .*n3/);
    await expect(running).rejects.toMatchObject({ code: 'UNSUPPORTED', message });
    expect((await client.topic('invoices').tail()).offset).toBe(0);
    expect((await client.admin.describeGroup(group)).partitions[0]?.next ?? 0).toBe(0);
  }
});
