/** `http.origins` as people write it, and the origin that a browser sends for the same page. */
import { afterEach, expect, test } from 'vitest';
import { createBroker } from '../../src/index.ts';
import { closeAll } from './support/closing.ts';
import { node, startNode } from './support/real-node.ts';
import { MemoryLogger } from './support/world.ts';

afterEach(closeAll);

test('each spelling of an origin is that of its pages', async () => {
  const origins = [
    'https://App.example',
    'https://shop.example:443/',
    'https://bücher.example',
    'http://a.example:8080',
  ];
  await startNode({ http: { origins } });
  const statusFor = async (origin: string): Promise<number> =>
    (await fetch(`${node.httpUrl}/v1/topics`, { headers: { origin } })).status;
  const sent = [
    'https://app.example',
    'https://shop.example',
    'https://xn--bcher-kva.example',
    'http://a.example:8080',
  ];
  expect(await Promise.all(sent.map(statusFor))).toEqual([200, 200, 200, 200]);
  expect(await statusFor('https://other.example')).toBe(403);
});

test('a node starts with entries that no page can have, warns about each, and matches none', async () => {
  const ignored = [
    'https://*.preview.example',
    '*',
    'a.example',
    'https://a.example/x',
    'https://u@a.example',
    'http://a:99999',
  ];
  const logger = new MemoryLogger();
  const http = { origins: [...ignored, 'https://app.example'] };
  await using broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', http, logger });
  await broker.ready();
  expect(logger.lines.filter(({ message }) => message.includes('http.origins'))).toHaveLength(ignored.length);
  const statusFor = async (origin: string): Promise<number> =>
    (await fetch(`http://${new URL(broker.url!).host}/v1/topics`, { headers: { origin } })).status;
  const sent = ['https://app.example', 'https://x.preview.example', 'https://*.preview.example', 'https://a.example'];
  expect(await Promise.all(sent.map(statusFor))).toEqual([200, 403, 403, 403]);
});
