import { expect, test } from 'vitest';
import { connect } from '../../src/client/index.ts';
import { journaledEntries } from '../../src/tools/crash-lab/files.ts';
import { eventually } from '../support/eventually.ts';
import { TestCluster } from './support/test-cluster.ts';

test('a node that restarts while a peer is down uses its journal', async () => {
  await using cluster = await TestCluster.create();
  await using client = await connect(cluster.node('n1').address);
  await client.admin.ensureTopic({ name: 'orders' });
  const node = cluster.node('n2');
  await cluster.node('n3').drain();
  await node.drain();
  expect(await journaledEntries(node.dataDir, 1)).toEqual([]);
  node.start();
  const isJournaled = async (): Promise<boolean> => {
    await client.topic('orders').append({ value: Buffer.from('small') });
    return (await journaledEntries(node.dataDir, 1)).length > 0;
  };
  await eventually(isJournaled, { what: 'an entry in the journal' });
});
