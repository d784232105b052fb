/** A page of a Durable Stream takes several reads, and obeys `limits.readBytesMax` as a whole. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { ReadBudget, ReadMemory } from '../../src/broker/reads/read-budget.ts';
import { closeAll } from './support/closing.ts';
import { openNode } from './support/real-node.ts';

const KIB = 1024;
const JSON_TYPE = { 'content-type': 'application/json' };
afterEach(async () => {
  await closeAll();
  vi.restoreAllMocks();
});

/** A stream of 5,000 messages. One read returns at most a thousand. */
async function filledStream(messageBytes: number) {
  const url = `${(await openNode()).httpUrl}/v1/stream/s`;
  const created = await fetch(url, { method: 'PUT', headers: JSON_TYPE });
  const messages = Array.from({ length: 5_000 }, (_, at) => String(at).padEnd(messageBytes));
  for (let at = 0; at < messages.length; at += 200) {
    await fetch(url, { method: 'POST', headers: JSON_TYPE, body: JSON.stringify(messages.slice(at, at + 200)) });
  }
  return { url, messages, start: created.headers.get('stream-next-offset')! };
}

test('pages are short while slow readers hold much, except for a read from the beginning and a fork', async () => {
  const { url, messages, start } = await filledStream(100);
  expect(await (await fetch(`${url}?offset=${start}`)).json()).toEqual(messages);
  vi.spyOn(ReadBudget.prototype, 'isShort', 'get').mockReturnValue(true);
  for (const query of ['', '?offset=-1']) expect(await (await fetch(url + query)).json()).toEqual(messages);
  const read: string[] = [];
  for (let offset = start, isAtEnd = false; !isAtEnd;) {
    const page = await fetch(`${url}?offset=${offset}`);
    const text = await page.text();
    expect(text.length).toBeLessThan(192 * KIB);
    read.push(...JSON.parse(text));
    offset = page.headers.get('stream-next-offset')!;
    isAtEnd = page.headers.has('stream-up-to-date');
  }
  expect(read).toEqual(messages);

  const fork = { 'stream-forked-from': '/v1/stream/s', 'stream-fork-offset': start, 'stream-fork-sub-offset': '4000' };
  expect((await fetch(`${url}2`, { method: 'PUT', headers: { ...JSON_TYPE, ...fork } })).status).toBe(201);
});

test.each([4, 100])('a page of %i-byte messages counts in full before it is sent', async (messageBytes) => {
  const { url } = await filledStream(messageBytes);
  const add = vi.spyOn(ReadBudget.prototype, 'add');
  const remove = vi.spyOn(ReadBudget.prototype, 'remove');
  let heldBytes = 0;
  vi.spyOn(ReadMemory.prototype, 'sending').mockImplementation(() => {
    for (const [, bytes] of add.mock.calls) heldBytes += bytes;
    for (const [{ bytes }] of remove.mock.calls) heldBytes -= bytes;
  });
  const { length } = await (await fetch(url)).text();
  expect(length).toBeGreaterThan(5_000 * messageBytes);
  expect(heldBytes).toBeGreaterThanOrEqual(length);
  expect(heldBytes).toBeLessThan(3 * length);
});
