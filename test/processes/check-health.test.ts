/** `logdrive check health`, which is the health check of the image. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type ConfigInput, configOf } from '../../src/config/config.ts';
import { type NodeServer, startServer } from '../../src/server/index.ts';
import { MemoryLogger } from '../server/support/world.ts';
import { logdrive } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { runProgram } from './support/command-line.ts';

let dir: string;
const running: NodeServer[] = [];

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'logdrive-health-'));
});
afterEach(async () => {
  for (const node of running.splice(0)) await node.stop();
  await rm(dir, { recursive: true });
});

async function start(nodeId: string, more: ConfigInput = {}): Promise<NodeServer> {
  const own = { nodeId, dataDir: join(dir, nodeId), listen: '127.0.0.1:0', auth: { anonymous: 'no' } } as const;
  const node = await startServer(configOf({ ...own, ...more }), { logger: new MemoryLogger() });
  running.push(node);
  return node;
}

/** Waits until the exit code and the output match. */
async function answers(check: string, node: string, expected: RegExp): Promise<void> {
  const matches = async (): Promise<boolean> => {
    const { code, stdout, stderr } = await logdrive(['check', check, '--data-dir', join(dir, node)]);
    expect(`${code} ${stdout}${stderr}`).toMatch(expected);
    return true;
  };
  await eventually(matches, { what: `check ${check} on ${node}`, pollMs: 100 });
}

test('a single node without `bootstrap` is live but unhealthy, and the check names the variable', async () => {
  const node = await start('n1');
  await answers('health', 'n1', /^1 .*n1 belongs to no cluster, and forms none.*LOGDRIVE_BOOTSTRAP=true/);
  await answers('live', 'n1', /^0 n1 is live\n$/);
  await node.stop();
  await start('n1', { bootstrap: true });
  await answers('health', 'n1', /^0 n1 is live\n$/);
});

test('a node is healthy while it waits for a peer, but not once all answer and none forms the cluster', async () => {
  const [first, second] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string];
  const peers = { n1: first, n2: second };
  await start('n2', { peers, peerListen: second, bootstrap: true });
  await answers('health', 'n2', /^0 n2 is live, and belongs to no cluster yet: it has no connection to n1\n$/);
  await start('n1', { peers, peerListen: first });
  for (const node of ['n1', 'n2']) await answers('health', node, /^1 .*start the first of them with --bootstrap/);
});

test('a first token of another form keeps the node from starting, and is not printed', async () => {
  const env = { LOGDRIVE_FIRST_TOKEN: 'correct-horse' };
  const { code, stderr } = await runProgram(['serve', '--data-dir', dir, '--listen', '127.0.0.1:0'], { env });
  expect([code, stderr]).toEqual([2, expect.stringContaining('LOGDRIVE_FIRST_TOKEN must be "ld_"')]);
  expect(stderr).not.toContain('correct-horse');
});
