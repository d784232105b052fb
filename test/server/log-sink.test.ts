/** Log lines on their way to stderr: what does not leave is kept up to a limit, and the newest outlive the old. */
import { describe, expect, test } from 'vitest';
import { LogSink } from '../../src/server/log-sink.ts';
import { HandTimers } from './support/world.ts';

/** Takes so many bytes, then refuses with `code`. */
class Destination {
  text = '';
  code = 'EAGAIN';
  roomBytes = 0;

  readonly write = (bytes: Uint8Array): number => {
    const taken = Math.min(bytes.byteLength, this.roomBytes);
    if (taken === 0) throw Object.assign(new Error(this.code), { code: this.code });
    this.roomBytes -= taken;
    this.text += Buffer.from(bytes.subarray(0, taken)).toString();
    return taken;
  };
}

function fixture(waitingBytesMax: number) {
  const destination = new Destination();
  const timers = new HandTimers();
  const pauses: number[] = [];
  const sink = new LogSink(destination.write, timers, {
    waitingBytesMax,
    sleep: (ms) => {
      pauses.push(ms);
      destination.roomBytes += 5;
    },
  });
  return { destination, timers, sink, pauses };
}

describe('log lines that stderr refuses', () => {
  test.each(['EAGAIN', 'ENOSPC', 'EPIPE'])('do not throw, and are written once it recovers: %s', (code) => {
    const { destination, timers, sink } = fixture(1_000);
    destination.code = code;
    sink.write('first\n');
    sink.write('second\n');
    expect(destination.text).toBe('');
    destination.roomBytes = 1_000;
    timers.advance(1_000);
    expect(destination.text).toBe('first\nsecond\n');
    expect(sink.droppedLines).toBe(0);
  });

  test('are dropped above the limit, the oldest first, and the number is reported once', () => {
    const { destination, timers, sink } = fixture(16);
    const reports: number[] = [];
    sink.onRecovered = (lines) => reports.push(lines);
    for (const line of ['one\n', 'two\n', 'three\n', 'four\n', 'five\n']) sink.write(line);
    expect(sink.droppedLines).toBe(2);
    expect(reports).toEqual([]);
    destination.roomBytes = 1_000;
    timers.advance(1_000);
    sink.write('six\n');
    expect(destination.text).toBe('three\nfour\nfive\nsix\n');
    expect(reports).toEqual([2]);
  });

  test('are never truncated: a partly written line is completed even if others are dropped', () => {
    const { destination, timers, sink } = fixture(12);
    destination.roomBytes = 3;
    for (const line of ['abcdef\n', 'second\n', 'third\n']) sink.write(line);
    destination.roomBytes = 1_000;
    timers.advance(1_000);
    expect(destination.text).toBe('abcdef\nthird\n');
  });

  test('are waited for at the end of the process, as long as a reader is only slow', () => {
    const { destination, sink, pauses } = fixture(1_000);
    sink.write('last words\n');
    sink.finish();
    expect(destination.text).toBe('last words\n');
    expect(pauses).toHaveLength(3);
  });

  test('are not waited for when nothing can take them', () => {
    const { destination, sink, pauses } = fixture(1_000);
    destination.code = 'ENOSPC';
    sink.write('last words\n');
    sink.finish();
    expect(pauses).toEqual([]);
  });
});
