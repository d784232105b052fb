import type { Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { encodePeerHead } from '../../src/server/peers/frame.ts';
import { PeerSocket, type PeerSocketContext } from '../../src/server/peers/socket.ts';
import { crc32c } from '../../storage/index.ts';

test.each([
  ['bulk', 1_000, ['abc', 'def', 'g.']],
  ['bulk', 25, ['abc', 'def', 'g.']],
  ['control', 1_000, ['abcdefg.', '', '']],
] as const)('the %s lane handles slow frames from chunks of %i bytes in the ticks %j', async (lane, size, expected) => {
  const stream = Object.assign(new PassThrough(), { setNoDelay: vi.fn(), setKeepAlive: vi.fn() });
  const [soon, handled, add] = [[] as (() => void)[], [] as string[], vi.fn()];
  const timers = { soon: (call: () => void) => soon.push(call) };
  let nowMs = 0;
  const context = { clock: { monotonicMs: () => nowMs }, timers, metrics: { add }, crc32c };
  new PeerSocket(lane, stream as unknown as Socket, context as unknown as PeerSocketContext, {
    onFrame(_kind, body) {
      nowMs += 4;
      handled.push(Buffer.from(body).toString());
    },
    onClose: () => handled.push('.'),
  });
  // Other work between two chunks does not count.
  stream.on('data', () => {
    nowMs += 30;
  });
  const bodies = [...'abcdefg'].map((letter) => Buffer.from(letter));
  const bytes = Buffer.concat(bodies.flatMap((body, at) => [encodePeerHead('batch', at, [body], crc32c), body]));
  for (let at = 0; at < bytes.length; at += size) stream.write(bytes.subarray(at, at + size));
  stream.end();
  for (const letters of expected) {
    await setImmediate();
    expect(handled.splice(0).join('')).toBe(letters);
    for (const call of soon.splice(0)) call();
  }
  expect(add.mock.calls.reduce((sum, [, counted]) => sum + counted, 0)).toBe(bytes.length);
});
