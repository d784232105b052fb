/** The first token, as LOGDRIVE_FIRST_TOKEN gives it to a node. */
// @module-tag slow
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, onTestFinished, test } from 'vitest';
import { connect } from '../../../src/client/index.ts';
import { type ConfigInput, configOf } from '../../../src/config/config.ts';
import { type NodeServer, startServer } from '../../../src/server/index.ts';
import { closeAll, closeLater } from '../../server/support/closing.ts';
import { MemoryLogger } from '../../server/support/world.ts';

const TOKEN = `ld_${'a'.repeat(16)}_${'b'.repeat(43)}`;
const OTHER = `ld_${'c'.repeat(16)}_${'d'.repeat(43)}`;

afterEach(closeAll);

async function start(firstToken: string, more: ConfigInput, logger = new MemoryLogger()): Promise<NodeServer> {
  const config = configOf({ listen: '127.0.0.1:0', bootstrap: true, auth: { anonymous: 'no' }, ...more });
  const node = await startServer(config, { logger, firstToken });
  closeLater(() => node.stop());
  return node;
}

async function answerTo(token: string, node: NodeServer): Promise<string> {
  const response = await fetch(`${node.httpUrl}/v1/topics`, { headers: { authorization: `Bearer ${token}` } });
  return `${response.status} ${await response.text()}`;
}

test('three nodes with the same token create one administrator, and log no secret', async () => {
  const peers = { n1: '127.0.0.1:7001', n2: '127.0.0.1:7002', n3: '127.0.0.1:7003' };
  const logger = new MemoryLogger();
  const nodes = await Promise.all(
    Object.entries(peers).map(([nodeId, peerListen]) =>
      start(TOKEN, { nodeId, peerListen, peers, storage: 'memory' }, logger),
    ),
  );
  await sleep(3_000);
  for (const node of nodes) {
    await using client = await connect(node.httpUrl!, { auth: { token: TOKEN } });
    expect(await client.admin.whoami()).toMatchObject({ name: 'admin', admin: true });
    expect((await client.admin.exportUser('admin')).tokens).toHaveLength(1);
  }
  const log = JSON.stringify(logger.lines);
  expect(log.match(/created the first user|first token is ignored/g)).toEqual(['created the first user']);
  expect(log).not.toContain(TOKEN.slice(-43));
});

test('a restart accepts no other token, and does not revive a deleted user', async () => {
  const dataDir = await mkdtemp(join(tmpdir(), 'logdrive-first-user-'));
  onTestFinished(() => rm(dataDir, { recursive: true }));
  const first = await start(TOKEN, { dataDir });
  await sleep(1_000);
  await first.stop();

  const logger = new MemoryLogger();
  const second = await start(OTHER, { dataDir }, logger);
  await sleep(1_000);
  expect(await answerTo(OTHER, second)).toMatch(/^401/);
  expect(JSON.stringify(logger.lines)).toContain('the first token is ignored');
  const client = await connect(second.httpUrl!, { auth: { token: TOKEN } });
  await client.admin.deleteUser('admin');
  await client.close();
  await second.stop();

  const third = await start(TOKEN, { dataDir });
  await sleep(3_000);
  expect(await answerTo(TOKEN, third)).toMatch(/^401/);
});

test('a node without `bootstrap` tells a caller why it knows no token', async () => {
  const node = await start(TOKEN, { storage: 'memory', bootstrap: false });
  expect(await answerTo(TOKEN, node)).toMatch(/^503 .*belongs to no cluster yet.*--bootstrap/);
});
