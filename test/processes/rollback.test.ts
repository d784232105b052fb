/** A rolling upgrade from 0.4.0, a rollback, and the commands that finish the upgrade. */
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { FEATURE_LEVEL } from '../../src/protocol/feature-level.ts';
import { logdrive, logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, Released } from '../support/released.ts';
import { TestCluster } from './support/test-cluster.ts';

test.runIf(hasReleased)('nodes can go back to 0.4.0 until `cluster upgrade`', async () => {
  const { executable } = await Released.build('0.4.0');
  await using cluster = await TestCluster.create({ isNear: true, released: { n3: '0.4.0' } });
  const n1 = cluster.node('n1');
  const words = (command: string): string[] => ['cluster', command, '-s', n1.address];
  const heading = async (): Promise<string> => `${(await logdriveOk(words('info'))).stdout}`.split('\n')[0]!;
  const untilHeading = (pattern: RegExp) =>
    eventually(async () => pattern.test(await heading()), { what: `${pattern}` });
  const restart = async (id: string, options = {}): Promise<void> => {
    const node = cluster.node(id);
    await node.drain();
    node.start(options);
    await node.ready();
  };
  await untilHeading(/feature level 10, seen by n\d$/);
  await using client = await connect(cluster.servers);
  await client.admin.ensureTopic({ name: 'orders' });
  const orders = client.topic('orders', utf8);
  await orders.append({ value: 'kept' });

  await restart('n3', { flags: ['--feature-level-max', '0'] });
  await untilHeading(/level 10, .* is available: remove featureLevelMax on n3, then run `logdrive cluster upgrade`/);
  expect(await logdrive(words('upgrade'))).toMatchObject({ code: 2, stderr: expect.stringContaining('UNSUPPORTED') });
  // Today's release has created the data directory of n2.
  await restart('n2', { executable });
  for (const id of ['n2', 'n3']) await restart(id);
  await untilHeading(/level 10, .* is available: run `logdrive cluster upgrade`/);
  await eventually(async () => (await logdrive(words('upgrade'))).code === 0, { what: 'the upgrade' });
  await untilHeading(new RegExp(`feature level ${FEATURE_LEVEL}, seen by n\\d$`));
  expect((await orders.read({ level: 'linearizable' })).records).toMatchObject([{ value: 'kept' }]);
});
