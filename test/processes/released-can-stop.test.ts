/** The lag of followers and `cluster can-stop` in a cluster with a node of 0.9.0. */
import { expect, test } from 'vitest';
import { connect } from '../../src/client/index.ts';
import { logdrive } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased } from '../support/released.ts';
import { TestCluster } from './support/test-cluster.ts';

test.runIf(hasReleased)('an older node makes can-stop fail by its name, and its partitions unmeasured', async () => {
  await using cluster = await TestCluster.create({ isNear: true, released: { n3: '0.9.0' } });
  await using client = await connect(cluster.node('n1').address, { discover: false });
  await client.admin.ensureTopic({ name: 'orders' });
  await eventually(
    async () => {
      await client.admin.transferLeader('orders', 0, 'n3');
      expect((await client.admin.replicaLag({ topic: 'orders' })).unmeasured).toHaveLength(1);
      return true;
    },
    { what: 'the lag to be unknown' },
  );
  for (const asked of ['n1', 'n3']) {
    const { code, stderr } = await logdrive(['cluster', 'can-stop', 'n2', '--wait', '-s', cluster.node(asked).address]);
    expect(code).not.toBe(0);
    expect(stderr).toMatch(/n3 \((version )?0\.9\.0\).*UNSUPPORTED/);
  }
});
