/** The pacer with a client that confirms late or never. test/client/slow-link.test.ts has whole connections. */
import { expect, test } from 'vitest';
import { decodeFrame, encodeFrame } from '../../src/protocol/index.ts';
import { Pacer } from '../../src/server/websocket/pacer.ts';
import { SendWindow } from '../../src/server/websocket/send-window.ts';

const KIB = 1024;

function paced(): { readonly pacer: Pacer; readonly sent: Buffer[]; sentKiB(): number } {
  const sent: Buffer[] = [];
  let nonce = 0;
  const window = new SendWindow({ nowMs: () => 0, monotonicMs: () => 0 }, () => ++nonce);
  const pacer = new Pacer({ send: (chunks) => void sent.push(Buffer.concat(chunks)) }, window, 256 * KIB);
  return { pacer, sent, sentKiB: () => Math.floor(Buffer.concat(sent).length / KIB) };
}

function data(...sizes: number[]): Uint8Array[] {
  const payload = sizes.map((size) => Uint8Array.from({ length: size }, (_, at) => at % 251));
  return encodeFrame(
    1,
    { kind: 'data', fromOffset: 0, nextOffset: 1, tail: 1, compacted: false, filtered: false },
    payload,
  );
}

test('an ack passes a waiting frame, and the END of its subscription does not', () => {
  const { pacer, sent } = paced();
  const frame = data(16 * KIB - data(1)[0]!.length, 1, 16 * KIB, 50_000);
  const bytes = Buffer.concat(frame);
  pacer.send(1, frame);
  pacer.send(1, encodeFrame(1, { kind: 'end', nextOffset: 1 }));
  pacer.send(0, encodeFrame(0, { kind: 'pong', nonce: 1 }));
  pacer.flush();
  const frames = sent.map((message) => decodeFrame(message, 'server')!);
  expect(frames.map(({ message }) => message.kind).join(' ')).toBe('part part pong part part part part end');
  expect(Buffer.concat(frames.map(({ payload }) => payload)).equals(bytes)).toBe(true);
});

test('only the PONG of the oldest PING makes room', () => {
  const { pacer, sentKiB } = paced();
  pacer.send(1, data(200 * KIB));
  expect([pacer.onPong(7), pacer.wantsMore, sentKiB()]).toEqual([false, false, 32]);
  expect([pacer.onPong(1), sentKiB()]).toEqual([true, 48]);
});

test('a client that is uploading gets a part without a PONG', () => {
  const { pacer, sentKiB } = paced();
  pacer.send(1, data(200 * KIB));
  pacer.onUpload();
  expect(sentKiB()).toBe(48);
});

test('no more than the limit waits for a client that confirms nothing', () => {
  const { pacer, sentKiB } = paced();
  pacer.send(1, data(1024 * KIB));
  expect(sentKiB()).toBeGreaterThanOrEqual(1024 - 256);
});
