/** Values that another realm made (an iframe, a vm context, Jest with jsdom): instanceof does not know them. */
import vm from 'node:vm';
import { expect, onTestFinished, test, vi } from 'vitest';
import { serverUrls } from '../../src/client/connection/server-url.ts';
import { openBrowserSocket } from '../../src/client/connection/socket-browser.ts';
import { wireStartAt } from '../../src/client/connection/start-at.ts';
import { scene } from './support/setup.ts';

const foreign = vm.runInNewContext('Uint8Array.of(1, 2, 3)') as Uint8Array;

test('bytes of another realm are stored, as value, key and header', async () => {
  expect(foreign).not.toBeInstanceOf(Uint8Array);
  const { world, client } = await scene();
  const topic = client.topic('orders');
  const record = { value: foreign, key: foreign, headers: { h: foreign } };
  await world.run(topic.append(record));
  await world.run(topic.producer().send(record));
  const { records } = await world.run(topic.read());
  const same = Uint8Array.of(1, 2, 3);
  const stored = { value: same, key: same, headers: [{ key: 'h', value: same }] };
  expect(records).toMatchObject([stored, stored]);
});

test('other views are refused: their length does not count bytes', async () => {
  const { world, client } = await scene();
  const value = Uint16Array.of(1) as never;
  const refusal = expect.objectContaining({ code: 'INVALID' });
  await expect(world.run(client.topic('orders').append({ value }))).rejects.toEqual(refusal);
});

test('a Date and a URL of another realm are accepted', () => {
  const timestamp = vm.runInNewContext('new Date(5)') as Date;
  expect(wireStartAt({ timestamp })).toEqual({ kind: 'timestamp', timestampMs: 5 });
  const page = Object.create(null, {
    [Symbol.toStringTag]: { value: 'URL' },
    href: { value: 'ws://a:1' },
  }) as URL;
  expect(serverUrls(page)).toEqual(['ws://a:1/v1/ws']);
});

test('a page in a test with jsdom reads messages whose buffers are of another realm', () => {
  const page = { onmessage: (_event: { readonly data: unknown }): void => {} };
  vi.stubGlobal('WebSocket', function WebSocket() {
    return page;
  });
  onTestFinished(() => void vi.unstubAllGlobals());
  const messages: Uint8Array[] = [];
  openBrowserSocket('ws://a').onMessage = (bytes) => messages.push(bytes);
  page.onmessage({ data: vm.runInNewContext('Uint8Array.of(1, 2).buffer') });
  expect(messages).toEqual([Uint8Array.of(1, 2)]);
});

test('the browser client loads without MessageChannel, as in jsdom', async () => {
  vi.stubGlobal('MessageChannel', undefined);
  onTestFinished(() => void vi.unstubAllGlobals());
  // With a query it is loaded again.
  const path = '../../src/client/connection/platform-browser.ts?jsdom';
  const { browserPlatform } = (await import(path)) as typeof import('../../src/client/connection/platform-browser.ts');
  await new Promise<void>((resolve) => browserPlatform.timers.soon(resolve));
});

test('Blob and Web Crypto accept received bytes, also by type', async () => {
  const { world, client } = await scene();
  const topic = client.topic('orders');
  await world.run(topic.append({ value: Uint8Array.of(1), key: Uint8Array.of(2), headers: { h: 'x' } }));
  const { records } = await world.run(topic.read());
  const { value, key, headers } = records[0]!;
  // Without their types this does not compile.
  const blob = new Blob([value, key!, ...headers.map((header) => header.value)]);
  expect(blob.size).toBe(3);
  expect((await crypto.subtle.digest('SHA-256', value)).byteLength).toBe(32);
});
