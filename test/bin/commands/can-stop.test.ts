// @module-tag slow
import { expect, onTestFinished, test } from 'vitest';
import { connect } from '../../../src/client/index.ts';
import { LiveCluster } from '../../e2e/support/live-cluster.ts';
import { Command, logdrive } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

async function start() {
  const cluster = await LiveCluster.start({ nodes: ['n1', 'n2', 'n3'], storage: 'disk' });
  onTestFinished(() => cluster.stop());
  const words = (...more: string[]) => ['cluster', 'can-stop', ...more, '-s', cluster.httpUrl('n1')];
  const run = async (...more: string[]) => {
    const { code, stdout, stderr } = await logdrive(words(...more));
    return { code, stdout: `${stdout}`, stderr };
  };
  const client = await connect(cluster.httpUrl('n1'), { discover: false });
  onTestFinished(() => client.close());
  await client.admin.createTopic({ name: 'orders', partitions: 24 });
  return { cluster, client, words, run };
}

test('`cluster can-stop` says yes, and lists topics with one replica separately', async () => {
  const { client, run } = await start();
  const [node] = (await client.admin.createTopic({ name: 'lone', replicas: 1 })).partitions[0]!.replicas;
  expect(await run(node!)).toMatchObject({
    code: 0,
    stdout:
      `Yes: every replicated partition keeps an up-to-date majority without ${node}.\n` +
      'These topics have one replica, and are unavailable meanwhile: lone\n',
  });
});

test('`cluster can-stop` names the partitions at risk, and --wait returns once the missing node is back', async () => {
  const { cluster, run, words } = await start();
  await cluster.stopNode('n3');
  const waiting = new Command(words('n2', '--wait'));
  await eventually(() => waiting.stderr.includes('n3 does not answer'), { what: 'the command to wait' });
  const { code, stdout } = await run('n2');
  expect(code).toBe(1);
  expect(stdout).toMatch(/^No: 25 partitions would lack an up-to-date majority without n2.\n {2}the catalog: /);
  expect(stdout).toMatch(/partition 18 of orders: .*\n {2}and 5 other partitions\n$/);
  expect(JSON.parse((await run('n2', '--output', 'json')).stdout)).toMatchObject({ canStop: false, atRiskCount: 25 });
  await cluster.startNode('n3');
  expect((await waiting.finished()).code).toBe(0);
  expect(waiting.stderr.split('\n').filter((line) => line.includes('n3 does not answer'))).toEqual([
    expect.stringMatching(/^Waiting: .* and \d+ other partitions: n2 would be stopped/),
  ]);
});

test('`cluster can-stop --wait` fails at once if waiting cannot help, or a node is unknown', async () => {
  const { run } = await start();
  expect(await run('n2', 'n3', '--wait')).toMatchObject({ code: 1, stdout: expect.stringContaining('does not help') });
  expect(await run('n4', '--wait')).toMatchObject({ code: 7, stderr: expect.stringContaining('no node "n4"') });
});
