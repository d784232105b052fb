/** Load balancers notice a stopping node late, so it can continue to serve for some time. */
import { expect, test } from 'vitest';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { TestCluster } from './support/test-cluster.ts';

test('a stopping node reports that it is not ready, and still serves requests', async () => {
  const flags = ['--shutdown-linger-ms', '5m', '--shutdown-deadline-ms', '10m'];
  await using cluster = await TestCluster.create({ nodes: 1, flags });
  const node = cluster.nodes[0]!;
  await logdriveOk(['produce', 'greetings', '--create', '-s', node.address], { stdin: 'hello\n' });
  node.signal('SIGTERM');
  const readiness = async (): Promise<number> => (await fetch(`http://${node.address}/readyz`)).status;
  await eventually(async () => (await readiness()) === 503, { what: 'the node to drain' });
  await eventually(() => node.log.includes('drained; still serving clients'), { what: 'the end of the drain' });
  expect(await node.get('/v1/topics/greetings/records?offset=0')).toMatchObject({ records: [{ value: 'hello' }] });
  expect(await readiness()).toBe(503);
});

test('a stopping node exits with 0 after the linger time', async () => {
  await using cluster = await TestCluster.create({ nodes: 1, flags: ['--shutdown-linger-ms', '200ms'] });
  const node = cluster.nodes[0]!;
  expect(await node.drain()).toEqual({ code: 0, signal: null });
  expect(node.log).toContain('drained; still serving clients');
});
