/** Elections after torn writes, with real processes. */
import { appendFile, readFile, truncate } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { listedSegments } from '../../src/tools/crash-lab/files.ts';
import { logdrive, logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, PREVIOUS, Released } from '../support/released.ts';
import { TestCluster } from './support/test-cluster.ts';

/** Kills the nodes, and leaves an unfinished write in the catalog's log and in the topic's. */
async function tear(cluster: TestCluster, ids: readonly string[]): Promise<void> {
  await Promise.all(ids.map((id) => cluster.node(id).kill()));
  for (const id of ids) {
    for (const log of [0, 1])
      await appendFile((await listedSegments(cluster.node(id).dataDir, log)).at(-1)!.path, 'torn');
  }
}

/** Appends through one node, and returns all records once the `replicas` have them. */
async function append(
  cluster: TestCluster,
  replicas: readonly string[],
  value: string,
  open: typeof connect = connect,
): Promise<string[]> {
  let values: string[] = [];
  for (const id of replicas) {
    await cluster.node(id).ready();
    await using client = await open(cluster.node(id).address, { discover: false });
    await client.admin.ensureTopic({ name: 'orders' });
    const orders = client.topic('orders', utf8);
    if (id === replicas[0]) await orders.append({ value });
    values = (await orders.read({ from: 'earliest', level: 'linearizable' })).records.map((record) => record.value);
  }
  return values;
}

const ALL = ['n1', 'n2', 'n3'];

test.runIf(hasReleased)('a cluster with a node of the previous release elects leaders after torn writes', async () => {
  await using cluster = await TestCluster.create({ released: { n3: PREVIOUS } });
  const { executable } = await Released.build();
  const start = (id: string): void => cluster.node(id).start(id === 'n3' ? { executable } : {});
  await append(cluster, ALL, 'a');
  await tear(cluster, ['n3']);
  await append(cluster, ['n1', 'n2'], 'b');
  await tear(cluster, ['n1', 'n2']);
  // n3 lacks a record, so a new node must win, and needs the vote of n3.
  for (const id of ALL) start(id);
  await append(cluster, ALL, 'c');
  await tear(cluster, ['n1']);
  await append(cluster, ['n2', 'n3'], 'd');
  await tear(cluster, ['n2', 'n3']);
  // n1 lacks a record, so it must vote for another node.
  for (const id of ALL) start(id);
  expect(await append(cluster, ALL, 'e')).toEqual(['a', 'b', 'c', 'd', 'e']);
});

test('`cluster accept-end` ends the wait of running nodes', async () => {
  await using cluster = await TestCluster.create();
  await append(cluster, ALL, 'a');
  await tear(cluster, ALL);
  const nodes = [cluster.node('n1'), cluster.node('n2')];
  for (const node of nodes) node.start();
  for (const log of ['0', '1']) {
    for (const { dataDir } of nodes) {
      const accept = () => logdrive(['cluster', 'accept-end', '--data-dir', dataDir, '--log', log, '--yes']);
      await eventually(async () => (await accept()).stderr.includes('accepted the end'), { what: 'the acceptance' });
    }
  }
  expect(await append(cluster, ['n1', 'n2'], 'b')).toEqual(['a', 'b']);
});

test('`cluster accept-end` shows the loss of a catalog, and needs a confirmation and the data directory', async () => {
  await using cluster = await TestCluster.create({ isNear: true, nodes: 1 });
  await append(cluster, ['n1'], 'a');
  const node = cluster.node('n1');
  await node.drain();
  const { path } = (await listedSegments(node.dataDir, 0)).at(-1)!;
  await truncate(path, (await readFile(path)).indexOf('orders'));
  node.start();
  const local = ['cluster', 'accept-end', '--data-dir', node.dataDir];
  const preview = async (): Promise<string> => (await logdrive([...local, '--dry-run'])).stdout.toString();
  await eventually(async () => /catalog: stopped.*at least \d+/s.test(await preview()), { what: 'the preview' });
  expect((await logdrive(local)).stderr).toMatch(/revocations.*requires --yes/s);
  expect((await logdrive(['cluster', 'accept-end', '-s', node.address, '--yes'])).stderr).toContain('--data-dir');
  expect((await logdrive([...local, '--yes'])).stderr).toContain('accepted the end of log 0');
  expect(await append(cluster, ['n1'], 'b')).toEqual(['b']);
});

test('a job at the offset of a lost one inherits neither its id, steps, answers nor result', async () => {
  await using cluster = await TestCluster.create({ isNear: true, nodes: 1 });
  const node = cluster.node('n1');
  const run = async (value: string): Promise<{ id: string; key: string; result: unknown }> => {
    await using client = await connect(node.address);
    await client.admin.ensureTopic({ name: 'orders' });
    await client.admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true, history: true });
    const queue = client.topic('orders', utf8).queue('ship');
    const { id } = await client.topic('orders', utf8).enqueue({ value });
    await queue.answer(id, 'approval', value);
    let key = '';
    queue.work(async (job) => {
      const charged = await job.step('charge', (given) => {
        key = given;
        return job.value;
      });
      return [charged, await job.waitFor('approval')];
    });
    const result = await queue.result(id);
    await eventually(async () => (await streams()).includes(`ship/~${id}`), { what: 'the history' });
    return { id, key, result };
  };
  const streams = async () => (await logdriveOk(['stream', 'ls', 'orders.steps', '-s', node.address])).stdout;
  await node.ready();
  const lost = await run('vanishes');
  await node.drain();
  const { path } = (await listedSegments(node.dataDir, 1)).at(-1)!;
  await truncate(path, (await readFile(path)).indexOf('vanishes'));
  node.start();
  const accept = (flag: string) => logdrive(['cluster', 'accept-end', '--data-dir', node.dataDir, flag]);
  await eventually(async () => (await accept('--dry-run')).stderr.includes('reuse the ids'), { what: 'the warning' });
  expect((await accept('--yes')).stderr).toContain('accepted the end of log 1');
  const { id, key, result } = await run('new');
  expect(id).not.toBe(lost.id);
  expect(key).not.toBe(lost.key);
  expect(result).toEqual(['new', 'new']);
});

test('`cluster info` explains a waiting catalog, and `wal accept-end` ends the wait', async () => {
  await using cluster = await TestCluster.create();
  await append(cluster, ALL, 'a');
  await tear(cluster, ALL);
  const nodes = [cluster.node('n1'), cluster.node('n2')];
  for (const node of nodes) node.start();
  const info = async (): Promise<string> =>
    (await logdrive(['cluster', 'info', '-s', nodes[0]!.address])).stdout.toString();
  await eventually(async () => /0 \(in doubt on .*wal accept-end/.test(await info()), { what: 'the report' });
  expect((await logdrive(['wal', 'accept-end', nodes[0]!.dataDir])).stderr).toContain('stop the node first');
  for (const node of nodes) {
    await node.kill();
    const { stdout } = await logdrive(['wal', 'accept-end', node.dataDir, '--output', 'json']);
    expect(JSON.parse(stdout.toString()).accepted).toEqual([0, 1]);
    node.start();
  }
  expect(await append(cluster, ['n1', 'n2'], 'b')).toEqual(['a', 'b']);
});

/** Appends `a` and another record to the only node, which runs `release`. Stops the node, and cuts that record off. */
async function loseRecord(cluster: TestCluster, release: Released): Promise<void> {
  const released = await release.client();
  for (const value of ['a', 'vanishes']) await append(cluster, ['n1'], value, released.connect);
  const node = cluster.node('n1');
  await node.drain();
  const { path } = (await listedSegments(node.dataDir, 1)).at(-1)!;
  await truncate(path, (await readFile(path)).indexOf('vanishes'));
}

test.runIf(hasReleased)('a loss after which 0.5.0 has continued does not stop the upgrade', async () => {
  await using cluster = await TestCluster.create({ isNear: true, nodes: 1, released: { n1: '0.5.0' } });
  const release = await Released.build('0.5.0');
  const node = cluster.node('n1');
  await loseRecord(cluster, release);
  node.start({ executable: release.executable });
  await append(cluster, ['n1'], 'b', (await release.client()).connect);
  await node.drain();
  node.start();
  expect(await append(cluster, ['n1'], 'c')).toEqual(['a', 'b', 'c']);
});

test.runIf(hasReleased)('a loss in the data of 0.5.0 stops the partition after the upgrade', async () => {
  await using cluster = await TestCluster.create({ isNear: true, nodes: 1, released: { n1: '0.5.0' } });
  const node = cluster.node('n1');
  await loseRecord(cluster, await Released.build('0.5.0'));
  node.start();
  const accept = (flag: string) => logdrive(['cluster', 'accept-end', '--data-dir', node.dataDir, flag]);
  await eventually(async () => (await accept('--dry-run')).stdout.includes('orders: stopped'), { what: 'the stop' });
  expect((await accept('--yes')).stderr).toContain('accepted the end of log 1');
  expect(await append(cluster, ['n1'], 'b')).toEqual(['a', 'b']);
});
