/** Load balancers notice a stopping node late, so it can continue to serve for some time. */
import { expect, test } from 'vitest';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { TestCluster } from './support/test-cluster.ts';

test('a stopping node reports that it is not ready, and still serves requests', async () => {
  await using cluster = await TestCluster.create({ nodes: 1, flags: ['--shutdown-linger-ms', '6s'] });
  const node = cluster.nodes[0]!;
  await logdriveOk(['produce', 'greetings', '--create', '-s', node.address], { stdin: 'hello\n' });
  node.signal('SIGTERM');
  const readiness = async (): Promise<number> => (await fetch(`http://${node.address}/readyz`)).status;
  await eventually(async () => (await readiness()) === 503, { what: 'the node to drain' });
  await eventually(() => node.log.includes('drained; still serving clients'), { what: 'the end of the drain' });
  expect(await node.get('/v1/topics/greetings/records?offset=0')).toMatchObject({ records: [{ value: 'hello' }] });
  expect(await readiness()).toBe(503);
  expect(await node.exited()).toEqual({ code: 0, signal: null });
});
