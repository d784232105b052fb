import { once } from 'node:events';
import { PassThrough, Writable } from 'node:stream';
import { describe, expect, test } from 'vitest';
import { ByteSink } from '../../../bin/cli/byte-sink.ts';

describe('ByteSink', () => {
  test('writes everything in order, and combines small writes', async () => {
    const stream = new PassThrough({ highWaterMark: 1 << 20 });
    const chunks: Buffer[] = [];
    stream.on('data', (chunk: Buffer) => chunks.push(chunk));
    const sink = new ByteSink(stream, () => expect.unreachable());
    for (let i = 0; i < 1_000; i++) sink.writeText(`${i}\n`);
    await sink.flushed();
    expect(Buffer.concat(chunks).toString()).toBe(Array.from({ length: 1_000 }, (_, i) => `${i}\n`).join(''));
    expect(chunks.length).toBeLessThan(10);
  });

  test('writes to the stream at the end of the tick', async () => {
    const stream = new PassThrough();
    const sink = new ByteSink(stream, () => expect.unreachable());
    sink.writeText('now');
    const [chunk] = (await once(stream, 'data')) as [Buffer];
    expect(chunk.toString()).toBe('now');
  });

  test('isFull is true until the reader has read', async () => {
    let take: (() => void) | undefined;
    const stream = new Writable({
      write(_chunk, _encoding, done) {
        take = done;
      },
    });
    const sink = new ByteSink(stream, () => expect.unreachable());
    sink.write(Buffer.alloc(1 << 20));
    expect(sink.isFull).toBe(true);
    const flushed = sink.flushed();
    take?.();
    await flushed;
    expect(sink.isFull).toBe(false);
  });

  test('reports a closed pipe once, without an error', async () => {
    const ends: (Error | undefined)[] = [];
    const stream = new Writable({
      write(_chunk, _encoding, done) {
        done(Object.assign(new Error('write EPIPE'), { code: 'EPIPE' }));
      },
    });
    const sink = new ByteSink(stream, (error) => ends.push(error));
    sink.writeText('a');
    await sink.flushed();
    sink.writeText('b');
    await sink.flushed();
    expect(ends).toEqual([undefined]);
    expect(sink.isClosed).toBe(true);
  });

  test('reports other errors', async () => {
    const failure = Object.assign(new Error('no space'), { code: 'ENOSPC' });
    const ends: (Error | undefined)[] = [];
    const stream = new Writable({ write: (_chunk, _encoding, done) => done(failure) });
    const sink = new ByteSink(stream, (error) => ends.push(error));
    sink.writeText('a');
    await sink.flushed();
    expect(ends).toEqual([failure]);
  });

  test('escapes control characters on a terminal, unless it is switched off', async () => {
    const stream = Object.assign(new PassThrough(), { isTTY: true });
    const sink = new ByteSink(stream, () => expect.unreachable());
    sink.writeText('a\u001b[2J\n');
    sink.escapesControls = false;
    sink.writeText('b\u001b[2J\n');
    await sink.flushed();
    expect(String(stream.read(stream.readableLength))).toBe('a\\u001b[2J\nb\u001b[2J\n');
  });
});
