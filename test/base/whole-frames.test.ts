/** The reader and the writer of WebSocket frames, compared with the receiver of `ws`. */
import { EventEmitter } from 'node:events';
import { createRequire } from 'node:module';
import type { Writable } from 'node:stream';
import { setImmediate as nextTick } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { maskedFrameBytes, writeMaskedFrame } from '../../src/base/websocket-frame.ts';
import { readWholeFrames } from '../../src/base/whole-frames.ts';
import { seededRandom } from '../broker/support/sim-env.ts';

const { Receiver, Sender } = createRequire(import.meta.url)('ws') as {
  Receiver: new (options: object) => Writable;
  Sender: { frame(data: Buffer, options: object): Buffer[] };
};

function bytesOf(random: () => number, length: number): Uint8Array {
  return Uint8Array.from({ length }, () => random() * 256);
}

function frameOf(payload: Uint8Array, options: object): Buffer {
  return Buffer.concat(Sender.frame(Buffer.from(payload), { fin: true, opcode: 2, ...options }));
}

async function eventsOf(chunks: readonly Buffer[], sender: 'client' | 'server', hasReader: boolean): Promise<string[]> {
  const events: string[] = [];
  const onMessage = (bytes: Uint8Array, isBinary = true): void =>
    void events.push(`${isBinary} ${Buffer.from(bytes).toString('hex')}`);
  const receiver = new Receiver({ isServer: sender === 'client' }).on('message', onMessage);
  for (const name of ['ping', 'conclude', 'error']) receiver.on(name, (what) => events.push(`${name} ${what}`));
  const socket = new EventEmitter().on('data', (chunk) => receiver.write(chunk));
  if (hasReader) readWholeFrames(socket, sender, onMessage);
  for (const chunk of chunks) socket.emit('data', Buffer.from(chunk));
  await nextTick();
  return events;
}

test.each(['client', 'server'] as const)(
  'any frames of a %s give the same events as without the reader',
  async (sender) => {
    const random = seededRandom(1);
    const pick = <T>(items: readonly T[]): T => items[Math.floor(random() * items.length)]!;
    const mask = sender === 'client';
    const unusual = [{ fin: false }, { rsv1: true }, { mask: !mask }, ...[0, 1, 3, 8, 9].map((opcode) => ({ opcode }))];
    const generateMask = (bytes: Buffer): void =>
      bytes.set(pick([[0, 0, 0, 0], [0, 0, 0, 1], [...bytesOf(random, 4)]]));
    const anyFrame = (): Buffer => {
      const payload = random() < 0.02 ? Buffer.alloc(65_536) : bytesOf(random, pick([0, 1, 7, 125, 126, 300]));
      return frameOf(payload, { mask, generateMask, ...(random() < 0.1 && pick(unusual)) });
    };
    for (let run = 0; run < 300; run++) {
      const chunks = [1, 2, 1, 3].flatMap((length) => {
        const bytes = Buffer.concat(Array.from({ length }, anyFrame));
        const cut = pick([1, 3, 5, bytes.length - 1]) % bytes.length || 1;
        return random() < 0.15 ? [bytes.subarray(0, cut), bytes.subarray(cut)] : [bytes];
      });
      expect(await eventsOf(chunks, sender, true)).toEqual(await eventsOf(chunks, sender, false));
    }
  },
);

test('small whole frames do not reach ws', () => {
  const [ofLibrary, onMessage] = [vi.fn(), vi.fn()];
  const socket = new EventEmitter().on('data', ofLibrary);
  readWholeFrames(socket, 'server', onMessage);
  socket.emit('data', Buffer.concat([10, 200].map((bytes) => frameOf(Buffer.alloc(bytes), {}))));
  expect(onMessage).toHaveBeenCalledTimes(2);
  expect(ofLibrary).not.toHaveBeenCalled();
});

test.each([1, 125, 126, 65_535, 65_536])('a masked frame of %i bytes equals that of ws', (bytes) => {
  const payload = bytesOf(seededRandom(bytes), bytes);
  for (const key of [0, -0x1234_5678]) {
    const frame = Buffer.alloc(maskedFrameBytes(bytes), 0xff);
    writeMaskedFrame(frame, [payload.subarray(0, 1), payload.subarray(1)], bytes, key);
    const generateMask = (mask: Buffer): number => mask.writeInt32LE(key);
    expect(frame.equals(frameOf(payload, { mask: true, generateMask }))).toBe(true);
  }
});
