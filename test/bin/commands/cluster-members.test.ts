/** `logdrive cluster add | replace | remove | info` while nodes start late, or return without their disks. */
// @module-tag slow
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type ConfigInput, configOf } from '../../../src/config/config.ts';
import { type NodeServer, startServer } from '../../../src/server/index.ts';
import { MemoryLogger } from '../../server/support/world.ts';
import { Command, type Finished, logdrive, logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

const nodes = new Map<string, NodeServer>();
let dir: string;

const addressOf = (id: string): string => `127.0.0.1:${7_000 + Number(id.slice(1))}`;

/** Starts a node whose peers are n1 to n3 and itself. */
async function start(nodeId: string, more: ConfigInput = {}): Promise<void> {
  const peers = Object.fromEntries(['n1', 'n2', 'n3', nodeId].map((id) => [id, addressOf(id)]));
  const own = { nodeId, dataDir: join(dir, nodeId), listen: '127.0.0.1:0', peerListen: addressOf(nodeId) };
  const logger = new MemoryLogger();
  // A node that takes a new id exits, and its supervisor starts it again.
  const exit = (): void => void stop(nodeId).then(() => start(nodeId, more));
  nodes.set(nodeId, await startServer(configOf({ ...own, peers, bootstrap: true, ...more }), { logger, exit }));
}

async function stop(id: string): Promise<void> {
  const node = nodes.get(id)!;
  nodes.delete(id);
  await node.stop();
}

async function loseDisk(id: string, more?: ConfigInput): Promise<void> {
  await stop(id);
  await rm(join(dir, id), { recursive: true });
  await start(id, more);
}

const wordsOf = (line: string, on: string): string[] => ['cluster', ...line.split(' '), '-s', nodes.get(on)!.httpUrl!];
const run = (line: string, on = 'n1'): Promise<Finished> => logdriveOk(wordsOf(line, on));
const info = async (on = 'n1'): Promise<string> => String((await run('info', on)).stdout);
const shows = (text: string, on = 'n1'): Promise<boolean> =>
  eventually(async () => (await info(on)).includes(text), { what: `${on} to show "${text}"`, pollMs: 500 });

function membersAre(expected: string, on = 'n1'): Promise<boolean> {
  const members = (): string[] =>
    nodes
      .get(on)!
      .broker!.cluster()
      .nodes.map(({ id, state }) => (state === 'member' ? id : `${id}:${state}`));
  return eventually(() => members().join(' ') === expected, { what: `the members to be ${expected}` });
}

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'logdrive-members-'));
  for (const id of ['n1', 'n2', 'n3']) await start(id);
  await shows('No problem is known.');
});
afterEach(async () => {
  for (const id of [...nodes.keys()]) await stop(id);
  await rm(dir, { recursive: true });
});

test.for([
  ['add n4', 'n1 n2 n3 n4'],
  ['replace n3 n4', 'n1 n2 n4'],
])('`%s` waits for a node that starts a minute later, and says so', async ([line, members]) => {
  const command = new Command(wordsOf(`${line} --peer-address ${addressOf('n4')}`, 'n1'));
  await sleep(60_000);
  const advice = /^n4 joins before n3 leaves.* logdrive cluster replace n3 n4 --peer-address \S+\n/;
  expect(advice.test(command.stderr)).toBe(line!.startsWith('replace'));
  expect(command.stderr.replace(advice, '')).toMatch(
    /^Waiting for up to 5m: Node "n4" at 127\.0\.0\.1:7004 does not answer[^\n]*\n$/,
  );
  await start('n4');
  expect((await command.finished()).code).toBe(0);
  await membersAre(members!);
});

test('`add` gives up after --start-timeout, and does not wait after other refusals', async () => {
  for (const timeout of ['10s', '0s']) {
    const late = await logdrive(wordsOf(`add n4 --peer-address ${addressOf('n4')} --start-timeout ${timeout}`, 'n1'));
    expect([late.code, late.stderr]).toEqual([5, expect.stringContaining('(NODE_DOWN)')]);
  }
  const known = await logdrive(wordsOf(`add n2 --peer-address ${addressOf('n2')}`, 'n1'));
  expect(known.stderr).toMatch(/^logdrive: Node "n2" is a member already/);
  await membersAre('n1 n2 n3');
});

test('`add` waits while the previous node is joining', async () => {
  await Promise.all([start('n4'), start('n5')]);
  const results = await Promise.all(['n4', 'n5'].map((id) => run(`add ${id} --peer-address ${addressOf(id)}`)));
  expect(results.map(({ stderr }) => stderr).join('')).toContain('Waiting for up to 5m');
  await membersAre('n1 n2 n3 n4 n5');
});

test('`remove --wait` returns when the node has left, and must ask another node', async () => {
  await logdriveOk(['topic', 'create', 'orders', '-s', nodes.get('n1')!.httpUrl!]);
  expect((await logdrive(wordsOf('remove n3 --wait', 'n3'))).stderr).toContain('--wait needs another node');
  await membersAre('n1 n2 n3');
  expect((await run('remove n3 --wait')).stderr).toContain('n3 has left the cluster');
  expect(await info()).not.toContain('n3');
});

test('`info` tells a node that is stopped from one that has returned with an empty disk', async () => {
  await stop('n2');
  await shows('error: Node n2 is down.\n');
  await rm(join(dir, 'n2'), { recursive: true });
  await start('n2');
  const remedy = 'Start it under a new id, and run `logdrive cluster replace n2 NEW_ID --peer-address 127.0.0.1:7002`.';
  // One of them dials n2, and the other is dialed.
  for (const on of ['n1', 'n3']) await shows(`It has lost its disk, and has returned with an empty one. ${remedy}`, on);
});

test('`info` prints the command for a node with a new id, and that node can add and replace others', async () => {
  for (const [id, on] of [
    ['n1', 'n2'],
    ['n2', 'n1'],
    ['n3', 'n1'],
  ] as const) {
    await loseDisk(id, { nodeIdRenew: true });
    await shows(
      `It has lost its disk, and has returned as ${id}.2: run \`logdrive cluster replace ${id} ${id}.2\`.`,
      on,
    );
    await run(`replace ${id} ${id}.2`, on);
    await shows('No problem is known.', on);
  }
  // No member has an id that the peers of these two list.
  await loseDisk('n2', { nodeIdRenew: true });
  await shows('run `logdrive cluster replace n2.2 n2.3`', 'n3');
  await run('replace n2.2 n2.3', 'n3');
  await start('n4');
  await run(`add n4 --peer-address ${addressOf('n4')}`);
  await membersAre('n1.2 n2.3 n3.2 n4');
});
