/** `admin.json`: a real node writes it, and accepts its token until it stops. */
// @module-tag slow
import { chmod, copyFile, mkdir, mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import type { LogError } from '../../src/client/index.ts';
import { connectToLocalNode, type LocalNode } from '../../src/client/local-node.ts';
import { type ConfigInput, configOf } from '../../src/config/config.ts';
import { AdminFile } from '../../src/server/admin-file.ts';
import { type NodeServer, startServer } from '../../src/server/index.ts';
import { DataDirectory } from '../../storage/index.ts';
import { testCertificates } from '../support/certificates.ts';
import { eventually } from '../support/eventually.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { HandTimers, MemoryLogger } from './support/world.ts';

let dataDir: string;

beforeEach(async () => {
  dataDir = await mkdtemp(join(tmpdir(), 'logdrive-admin-'));
  closeLater(() => rm(dataDir, { recursive: true }));
});
afterEach(closeAll);

const logger = new MemoryLogger();

async function startNode(more: ConfigInput = {}): Promise<NodeServer> {
  // Callers without a token may do nothing, on this machine too.
  const input = { listen: '127.0.0.1:0', dataDir, bootstrap: true, auth: { anonymous: 'no' }, ...more } as const;
  const node = await startServer(configOf(input), { logger });
  closeLater(() => node.stop());
  await node.ready();
  return node;
}

const readNode = async (): Promise<LocalNode> => JSON.parse(await readFile(join(dataDir, 'admin.json'), 'utf8'));

async function callerOf(local: LocalNode): Promise<string> {
  try {
    const client = await connectToLocalNode(local, {});
    const { kind, admin } = await client.admin.whoami();
    await client.close();
    return `${kind} ${admin}`;
  } catch (error) {
    return (error as LogError).code;
  }
}

test('its token has all rights until the node stops', async () => {
  const node = await startNode();
  const local = await readNode();
  expect(local).toEqual({ node: 'n1', url: node.httpUrl, token: expect.stringMatching(/^ld_/) });
  expect(await callerOf(local)).toBe('owner true');
  expect(await callerOf({ ...local, token: `${local.token.slice(0, -1)}-` })).toBe('UNAUTHENTICATED');
  await node.stop();
  const again = await startNode();
  expect(await callerOf({ ...local, url: again.httpUrl! })).toBe('UNAUTHENTICATED');
  expect(await callerOf(await readNode())).toBe('owner true');
  expect(JSON.stringify(logger.lines)).not.toContain(local.token.slice(20));
});

test('a node is not ready before it has written the file', async () => {
  const { storeAdminFile } = DataDirectory.prototype;
  const slow = vi.spyOn(DataDirectory.prototype, 'storeAdminFile');
  onTestFinished(() => slow.mockRestore());
  slow.mockImplementation(async function (this: DataDirectory, content) {
    await delay(1_500);
    await storeAdminFile.call(this, content);
  });
  await startNode();
  expect(slow).toHaveBeenCalledOnce();
  expect(await callerOf(await readNode())).toBe('owner true');
});

test('only its owner can read it, whatever was there before', async () => {
  for (const name of ['admin.json', 'admin.json.new']) {
    await writeFile(join(dataDir, name), 'x');
    await chmod(join(dataDir, name), 0o666);
  }
  await startNode();
  expect((await stat(join(dataDir, 'admin.json'))).mode & 0o777).toBe(0o600);
  expect(await callerOf(await readNode())).toBe('owner true');
  await expect(stat(join(dataDir, 'admin.json.new'))).rejects.toThrow('ENOENT');
});

test('a node that stores nothing writes none', async () => {
  await startNode({ storage: 'memory' });
  await expect(readNode()).rejects.toThrow('ENOENT');
});

test('with TLS it has the fingerprint of the certificate, and follows a new one', async () => {
  await using certificates = await testCertificates({ old: 'node.example', new: 'node.example' });
  const dir = join(dataDir, 'tls');
  await mkdir(dir);
  const use = async (name: string): Promise<void> => {
    for (const file of ['tls.crt', 'tls.key', 'ca.crt']) {
      await copyFile(join(certificates.dirOf(name), file), join(dir, file));
    }
  };
  await use('old');
  const node = await startNode({ tls: { dir } });
  const before = await readNode();
  // The certificate is not for this address.
  expect(before.url).toMatch(/^https:\/\/127\.0\.0\.1:/);
  expect(await callerOf(before)).toBe('owner true');
  await use('new');
  await node.reloadCertificates();
  const after = await eventually(
    async () => {
      const now = await readNode();
      return now.fingerprint !== before.fingerprint && now;
    },
    { what: 'the fingerprint of the new certificate' },
  );
  expect(await callerOf(after)).toBe('owner true');
  // Another server at this address would not get the token.
  expect(await callerOf(before)).toBe('CONNECTION');
});

test('on a full disk it is written once there is space again, and never after the node has stopped', async () => {
  const [time, own] = [new HandTimers(), new MemoryLogger()];
  const stored: string[] = [];
  let isFull = true;
  const file = new AdminFile({ clock: time, timers: time, logger: own } as never, async (bytes) => {
    if (isFull) throw new Error('no space');
    stored.push(JSON.parse(Buffer.from(bytes).toString()).url);
  });
  const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
  const content = { node: 'n1', token: 't' };
  file.write({ ...content, url: 'a' });
  await settled();
  time.advance(30_000);
  await settled();
  expect(own.lines).toMatchObject([{ level: 'warn', message: expect.stringContaining('cannot write admin.json') }]);
  isFull = false;
  time.advance(10_000);
  await settled();
  expect(stored).toEqual(['a']);
  isFull = true;
  file.write({ ...content, url: 'b' });
  await file.close();
  isFull = false;
  time.advance(60_000);
  await settled();
  expect(stored).toEqual(['a']);
});
