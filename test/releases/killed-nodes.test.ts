/** Today's nodes on the files of a cluster of 0.5.0 that was killed, with its latest entries only in the journals. */
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { journaledEntries } from '../../src/tools/crash-lab/files.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, Released } from '../support/released.ts';

test.runIf(hasReleased)('the journaled records of 0.5.0 survive a kill and an upgrade', async () => {
  const release = await Released.build('0.5.0');
  await using cluster = await TestCluster.create({ isNear: true, released: { n1: '0.5.0', n2: '0.5.0', n3: '0.5.0' } });
  const addresses = cluster.nodes.map(({ address }) => address);
  await using old = await (await release.client()).connect(addresses);
  await old.admin.ensureTopic({ name: 'orders' });

  const values: string[] = [];
  const isJournaled = async (): Promise<boolean> => {
    const entries = await Promise.all(cluster.nodes.map(({ dataDir }) => journaledEntries(dataDir, 1)));
    return entries.every(({ length }) => length > 0);
  };
  for (;;) {
    do {
      values.push(`order ${values.length}`);
      await old.topic('orders', utf8).append({ value: values.at(-1)! });
    } while (!(await isJournaled()));
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    // A checkpoint may come just before the kill.
    if (await isJournaled()) break;
    for (const node of cluster.nodes) node.start({ executable: release.executable });
    for (const node of cluster.nodes) await node.ready();
  }

  await old.close();
  await cluster.start();
  await using client = await connect(addresses);
  const read = () => client.topic('orders', utf8).read({ from: 'earliest', level: 'linearizable' });
  expect((await eventually(read, { what: 'a read' })).records.map(({ value }) => value)).toEqual(values);
});
