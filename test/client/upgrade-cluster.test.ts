import { expect, onTestFinished, test, vi } from 'vitest';
import { NodeOperations } from '../../src/broker/nodes.ts';
import { FEATURE_LEVEL } from '../../src/protocol/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { foundClustersAt } from '../support/initial-level.ts';

test('upgradeCluster() stops at the highest level of a node that is older than the client', async () => {
  const { upgradeCluster } = NodeOperations.prototype;
  // The client's first request seems to come from the next release.
  const spy = vi.spyOn(NodeOperations.prototype, 'upgradeCluster').mockImplementationOnce(function (
    this: NodeOperations,
  ) {
    return upgradeCluster.call(this, { level: FEATURE_LEVEL + 1 });
  });
  onTestFinished(() => spy.mockRestore());
  foundClustersAt(11);
  await using broker = await testBroker();
  const { admin } = broker.client();
  await admin.upgradeCluster();
  expect(spy).toHaveBeenCalledTimes(2);
  expect((await admin.cluster()).featureLevel).toBe(FEATURE_LEVEL);
});
