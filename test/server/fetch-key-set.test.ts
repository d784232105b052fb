/** With HTTPS servers of its own on loopback. */
import type { RequestListener } from 'node:http';
import { createServer, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import { afterEach, expect, test } from 'vitest';
import { fetchKeySet } from '../../src/server/fetch-key-set.ts';
import { TEST_CERTIFICATE, TEST_KEY } from '../support/test-certificate.ts';

let server: Server | undefined;
afterEach(() => {
  server?.closeAllConnections();
  server?.close();
});

async function urlOf(answer: RequestListener): Promise<string> {
  server = createServer({ cert: TEST_CERTIFICATE, key: TEST_KEY }, answer);
  await new Promise<void>((resolve) => server!.listen(0, '127.0.0.1', resolve));
  return `https://localhost:${(server.address() as AddressInfo).port}/keys`;
}

test('gets a key set, also from a server of static files with a byte-order mark', async () => {
  const url = await urlOf((request, response) => response.end(`\ufeff${JSON.stringify({ path: request.url })}`));
  expect(await fetchKeySet(url, TEST_CERTIFICATE)).toEqual({ path: '/keys' });
});

test.each<[string, RequestListener, RegExp]>([
  ['a redirect', (_, response) => response.writeHead(302, { location: '/elsewhere' }).end(), /status 302, not 200/],
  ['another status', (_, response) => response.writeHead(500).end(), /status 500/],
  ['a large answer', (_, response) => response.end(`"${'x'.repeat(65_536)}"`), /over 65536 bytes/],
  ['an answer that is not JSON', (_, response) => response.end('<html>'), /not JSON/],
  ['half an answer', (_, response) => response.write('{', () => response.destroy()), /aborted/],
])('refuses %s', async (_, answer, reason) => {
  await expect(fetchKeySet(await urlOf(answer), TEST_CERTIFICATE)).rejects.toThrow(reason);
});

test('refuses a certificate that it does not know', async () => {
  await expect(fetchKeySet(await urlOf((_, response) => response.end('{}')))).rejects.toThrow(/certificate/);
});

test('waits 5 s for the whole answer', { tags: 'slow' }, async () => {
  const url = await urlOf((_, response) => response.write('{'));
  await expect(fetchKeySet(url, TEST_CERTIFICATE)).rejects.toThrow('no whole answer within 5000 ms');
});
