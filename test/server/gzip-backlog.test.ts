/** The limits on the work that a node spends on compressing large pages. */
import { randomBytes } from 'node:crypto';
import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { expect, test, vi } from 'vitest';
import { HttpReply, HttpRequest } from '../../src/server/http/exchange.ts';
import { sendPage } from '../../src/server/http/gzip.ts';

const PAGE = Buffer.alloc(4 * 1024 * 1024, 'a');

async function sentBytes(page: string | Uint8Array, { hasLeft = false } = {}): Promise<number> {
  const request = Object.assign(new IncomingMessage(new Socket()), { headers: { 'accept-encoding': 'gzip' } });
  const response = new ServerResponse(request);
  const end = vi.spyOn(response, 'end');
  const host = { isLast: () => false, onFailed: () => undefined };
  const sending = sendPage(new HttpReply(new HttpRequest(request), response, host), page, { sending: () => undefined });
  if (hasLeft) response.destroy();
  await sending;
  return end.mock.calls[0]![0].length;
}

test('pages are sent uncompressed while 8 MiB wait for compression', async () => {
  const sizes = await Promise.all([PAGE, PAGE, PAGE].map((page) => sentBytes(page)));
  expect(sizes.map((size) => size < PAGE.length)).toEqual([true, true, false]);
  expect(await sentBytes(PAGE)).toBeLessThan(PAGE.length);
});

test('the page of a reader who has left is dropped', async () => {
  expect(await sentBytes(PAGE, { hasLeft: true })).toBe(0);
});

test('a large page of random bytes is sent uncompressed', async () => {
  const page = randomBytes(100_000).toString('base64');
  expect(await sentBytes(page)).toBe(page.length);
});
