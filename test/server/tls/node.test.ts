/** A node that has a certificate: what it needs to start, and the addresses that it gives to clients. */
import { request } from 'node:https';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { type ConfigInput, configOf } from '../../../src/config/config.ts';
import type { ClusterInfo } from '../../../src/protocol/index.ts';
import { type NodeServer, startServer } from '../../../src/server/index.ts';
import { type TestCertificates, testCertificates } from '../../support/certificates.ts';
import { closeAll, closeLater } from '../support/closing.ts';
import { MemoryLogger } from '../support/world.ts';

let made: TestCertificates;

beforeAll(async () => {
  made = await testCertificates({ n1: '127.0.0.1', other: '10.9.9.9' });
});
afterAll(() => made[Symbol.asyncDispose]());
afterEach(closeAll);

async function start(input: ConfigInput): Promise<NodeServer> {
  const config = { listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', bootstrap: true, ...input } as const;
  const node = await startServer(configOf(config), { logger: new MemoryLogger() });
  closeLater(() => node.stop());
  await node.ready();
  return node;
}

function get(url: string): Promise<string> {
  return new Promise((resolve, reject) => {
    request(url, { ca: made.ca, agent: false }, (response) => {
      let text = '';
      response.on('data', (chunk: Buffer) => {
        text += chunk.toString();
      });
      response.on('end', () => resolve(text));
    })
      .on('error', reject)
      .end();
  });
}

test('a client receives addresses that it can use as it uses its connection', async () => {
  const node = await start({ tls: { dir: made.dirOf('n1') }, insecure: true });
  expect([node.clientUrl, node.httpUrl]).toEqual([
    expect.stringMatching(/^wss:/),
    expect.stringMatching(/^https:\/\/127/),
  ]);
  const path = `${new URL(node.httpUrl!).host}/v1/cluster`;
  const secure = JSON.parse(await get(`https://${path}`)) as ClusterInfo;
  const plain = (await (await fetch(`http://${path}`)).json()) as ClusterInfo;
  expect([secure, plain].map(({ nodes }) => nodes[0]!.url)).toEqual([
    node.clientUrl,
    node.clientUrl!.replace('wss:', 'ws:'),
  ]);
});

test('the client port can have a certificate of its own', async () => {
  const node = await start({ tls: { dir: made.dirOf('other'), clientDir: made.dirOf('n1') } });
  expect(await get(`${node.httpUrl}/livez`)).toContain('ok');
  await expect(get((await start({ tls: { dir: made.dirOf('other') } })).httpUrl!)).rejects.toThrow('altnames');
});

test('a node does not start without its certificate', async () => {
  await expect(start({ tls: { dir: '/nowhere' } })).rejects.toThrow(/tls\.dir: (\w:)?\/nowhere: there is no tls\.crt/);
  const tls = { dir: made.dirOf('n1'), clientDir: '/nowhere' };
  await expect(start({ tls })).rejects.toThrow(/tls\.clientDir: (\w:)?\/nowhere: there is no tls\.crt/);
});
