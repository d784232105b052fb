/** The commands that move replicas, and reads from the client's zone, on four nodes in three zones. */
// @module-tag slow
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Client, connect, utf8 } from '../../../src/client/index.ts';
import { LiveCluster } from '../../e2e/support/live-cluster.ts';
import { logdrive, logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

const ZONES = { n1: 'a', n2: 'b', n3: 'c', n4: 'c' } as const;

let cluster: LiveCluster;
let client: Client;

beforeAll(async () => {
  const config = { raft: { snapshotBytesPerSecond: 1024 * 1024 } };
  cluster = await LiveCluster.start({ nodes: Object.keys(ZONES), storage: 'disk', config, zones: ZONES });
  client = await connect(cluster.urls);
  // A node is ready before it has a link to every follower, and forwards reads only over such a link.
  for (const id of cluster.ids) {
    await using direct = await connect(cluster.httpUrl(id), { discover: false });
    const knowsAll = async () => (await direct.admin.cluster()).nodes.every(({ zone, isUp }) => zone && isUp);
    await eventually(knowsAll, { what: `all zones and links on ${id}` });
  }
  await client.admin.createTopic({ name: 'orders', partitions: 4 });
  await client.topic('orders', utf8).append({ value: 'first', partition: 0 });
});

afterAll(async () => {
  await client.close();
  await cluster.stop();
});

const server = (): string[] => ['-s', cluster.httpUrl('n1')];

async function run(line: string): Promise<string> {
  const { stdout, stderr } = await logdriveOk([...line.split(' '), ...server()]);
  return `${stderr}${stdout}`;
}

async function replicasOf(topic: string): Promise<readonly string[]> {
  return (await client.admin.describeTopic(topic)).partitions[0]!.replicas;
}

/** The nodes of zone c: the one with partition 0 of the topic, and the other. */
async function inZoneC(topic: string): Promise<readonly [string, string]> {
  return (await replicasOf(topic)).includes('n3') ? ['n3', 'n4'] : ['n4', 'n3'];
}

test('a client reads from the replica in its zone, and without one from any', async () => {
  const [holder] = await inZoneC('orders');
  for (const [zone, node] of [
    ['a', 'n1'],
    ['b', 'n2'],
    ['c', holder],
    ['elsewhere', 'n1'],
  ]) {
    await using near = await connect(cluster.urls[0]!, { zone });
    const page = await near.topic('orders', utf8).read({ partition: 0 });
    expect([page.node, page.records[0]?.value]).toEqual([node, 'first']);
  }
  await expect(connect(cluster.urls, { zone: 1 as never })).rejects.toThrow('zone is a string, not 1.');
});

test('a node without a replica forwards a read within its zone', async () => {
  const [holder, other] = await inZoneC('orders');
  await client.admin.transferLeader('orders', 0, 'n1');
  await using far = await connect(cluster.httpUrl(other), { discover: false });
  expect((await far.topic('orders').read({ partition: 0 })).node).toBe(holder);
});

test('`topic ls` counts the records of partitions on other nodes', async () => {
  const [, other] = await inZoneC('orders');
  const list = async () => (await logdriveOk(['topic', 'ls', '-s', cluster.httpUrl(other)])).stdout.toString();
  await eventually(async () => /^orders +4 +3 +1$/m.test(await list()), { what: 'a count of one record' });
});

test('an emptied node is filled again by a run, which the dry run foretells', async () => {
  expect(await run('cluster drain n4 --replicas --wait')).toContain('n4 has no replicas.');
  expect(await run('cluster info')).toMatch(/^n4 +yes +emptied .* c +0 +0 B +\d+% +none$/m);
  await run('cluster drain n4 --off');
  const plan = JSON.parse(await run('cluster balance --dry-run --output json'));
  expect(await run('cluster balance --dry-run')).toMatch(
    new RegExp(`^n4 +0 -> ${plan.moves} [^]*replicas? would move`, 'm'),
  );
  expect((await client.admin.describeBalance()).isDone).toBe(true);
  expect(await run('cluster balance --wait')).toMatch(new RegExp(`^n4 +${plan.moves} `, 'm'));
  expect(await run('cluster balance --dry-run')).toContain('Nothing would move.');
});

test('a replica moves on request', async () => {
  const [from, to] = await inZoneC('orders');
  expect(await run(`topic move orders -p 0 --from ${from} --to ${to} --wait`)).toContain(
    `has moved from ${from} to ${to}.`,
  );
  expect(await inZoneC('orders')).toEqual([to, from]);
});

test('the replicas of a topic are reduced, below three only with --force', async () => {
  await client.admin.createTopic({ name: 'wide', replicas: 4 });
  await run('topic replicas wide 3');
  await eventually(async () => (await replicasOf('wide')).length === 3, { what: 'three replicas' });
  const refused = await logdrive(['topic', 'replicas', 'wide', '1', ...server()]);
  expect([refused.code, refused.stderr]).toEqual([2, expect.stringContaining('That needs force.')]);
  await run('topic set wide --replicas 1 --force');
  await eventually(async () => (await replicasOf('wide')).length === 1, { what: 'one replica' });
});

test('a slow move is shown, and --stop takes it back', async () => {
  await client.admin.createTopic({ name: 'large' });
  for (let at = 0; at < 40; at++) await client.topic('large').append({ value: new Uint8Array(512 * 1024) });
  const [from, to] = await inZoneC('large');
  await client.admin.moveReplica('large', 0, { from, to });
  await run('cluster balance --rate 2MiB');
  const shown = new RegExp(`${from} -> ${to}, \\d+ %`);
  await eventually(async () => shown.test(await run('topic info large')), { what: 'the progress' });
  expect(await run('cluster info')).toMatch(/^Balancing: \d+ moves? .*, at up to 2.1 MB\/s from each node\.$/m);
  await run('cluster balance --stop --wait');
  expect(await inZoneC('large')).toEqual([from, to]);
});

test('--wait fails if someone else stops the run', async () => {
  // The run has to copy one of two partitions of 10 MiB, at 1 MiB per second.
  const [, empty] = await inZoneC('large');
  await client.admin.createTopic({ name: 'many', partitions: 2 });
  await run(`cluster drain ${empty} --replicas --wait`);
  for (let at = 0; at < 40; at++) {
    await client.topic('many').append({ value: new Uint8Array(512 * 1024), partition: at % 2 });
  }
  await run(`cluster drain ${empty} --off`);
  const waiting = logdrive(['cluster', 'balance', '--wait', ...server()]);
  await eventually(async () => (await client.admin.describeBalance()).isRunning, { what: 'the run' });
  await client.admin.stopBalance();
  const { code, stderr } = await waiting;
  expect([code, stderr]).toEqual([1, expect.stringContaining('would still move: it was stopped')]);
});

test.each([
  ['cluster balance --dry-run --wait', '--dry-run changes nothing'],
  ['cluster balance --stop --rate 2MiB', 'omit --rate'],
  ['cluster balance --rate fast', '--rate must be a size'],
  ['cluster balance --rate 1KiB', 'The rate is at least'],
  ['cluster drain n4 --wait', '--wait requires --replicas'],
  ['cluster drain n4 --replicas --off', 'omit --replicas'],
  ['topic move orders --from n1', '--to is required'],
  ['topic move orders -p 0 --from n1 --to n2', 'has a replica of partition 0'],
  ['topic set orders --partitions 4 --force', '--force requires --replicas'],
])('`%s` is refused', async (line, message) => {
  const { code, stderr } = await logdrive([...line.split(' '), ...server()]);
  expect([code, stderr]).toEqual([2, expect.stringContaining(message)]);
});
