/** The client's small pure parts: addresses, starts, hashes, codecs, queues, delays, options, checks of DATA. */

import { readFileSync } from 'node:fs';
import { inspect } from 'node:util';
import { describe, expect, test } from 'vitest';
import { Fifo } from '../../src/base/fifo.ts';
import { jitteredBackoff, operationBackoff } from '../../src/client/connection/backoff.ts';
import { settingsOf } from '../../src/client/connection/options.ts';
import { checkData } from '../../src/client/connection/received-data.ts';
import { serverUrls } from '../../src/client/connection/server-url.ts';
import { wireStartAt } from '../../src/client/connection/start-at.ts';
import { BatchBuffers } from '../../src/client/producer/batch-buffers.ts';
import { producerSettings } from '../../src/client/producer/producer-options.ts';
import { StickyPartition } from '../../src/client/producer/sticky-partition.ts';
import { bytes, json, utf8 } from '../../src/client/records/codec.ts';
import { NewRecords } from '../../src/client/records/decode.ts';
import {
  crc32cPortable,
  encodeRecordBatch,
  MARKER_HEADER,
  murmur2,
  partitionOfKey,
  patchBatch,
} from '../../src/protocol/index.ts';
import { World } from './support/world.ts';

const TEXT = new TextEncoder();
const META = { topic: 't', partition: 0, offset: 0, timestamp: 0, headers: [] };

describe('addresses', () => {
  test.each([
    ['localhost', ['ws://localhost:4437/v1/ws']],
    ['db1:9000', ['ws://db1:9000/v1/ws']],
    ['ws://db1:80', ['ws://db1/v1/ws']],
    ['http://db1:4447/', ['ws://db1:4447/v1/ws']],
    ['http://db1:4447/v1', ['ws://db1:4447/v1/ws']],
    ['https://log.example', ['wss://log.example/v1/ws']],
    ['wss://log.example:8443/behind/a/proxy', ['wss://log.example:8443/behind/a/proxy']],
    ['[::1]:4437', ['ws://[::1]:4437/v1/ws']],
    ['a:1, b:2,a:1', ['ws://a:1/v1/ws', 'ws://b:2/v1/ws']],
    [new URL('ws://a:1/v1/ws'), ['ws://a:1/v1/ws']],
    [
      ['a:1', 'b:2'],
      ['ws://a:1/v1/ws', 'ws://b:2/v1/ws'],
    ],
  ])('%s is %j', (given, urls) => {
    expect(serverUrls(given)).toEqual(urls);
  });

  test.each(['', ' , ', 'ftp://a:1', 'a:99999', 'ws://user:secret@a:1', 'ws://a:1?token=x'])(
    '%j is refused',
    (given) => {
      expect(() => serverUrls(given)).toThrow(/address/);
    },
  );

  test.each(['https://user:s3cret,1@a', 'a:1 user:s3cret;1@b:2'])(
    'the error for %j has no part of a password with a separator',
    (given) => {
      expect(() => serverUrls(given)).toThrow(/^A server address must have no user, password or query/);
    },
  );

  // The second one is no URL, since a password with # has to be encoded.
  test.each(['ws://user:s3cret@a:1', 'https://user:1#s3cret@a', 'user:s3cret@a:99999', 'https://a/?token=s3cret'])(
    'the secret in %j is in no error',
    (given) => {
      // With its cause, as logs show it.
      expect(() => serverUrls(given)).toThrow(expect.toSatisfy((error) => !inspect(error).includes('s3cret')));
    },
  );
});

describe('starts', () => {
  test('the five kinds of start positions', () => {
    expect(wireStartAt('earliest')).toEqual({ kind: 'earliest' });
    expect(wireStartAt('latest')).toEqual({ kind: 'latest' });
    expect(wireStartAt({ offset: 5 })).toEqual({ kind: 'offset', offset: 5 });
    expect(wireStartAt({ last: 10 })).toEqual({ kind: 'last', count: 10 });
    expect(wireStartAt({ timestamp: new Date(99) })).toEqual({ kind: 'timestamp', timestampMs: 99 });
  });

  test.each([{ offset: -1 }, { offset: 2 ** 53 }, { last: 0.5 }, { timestamp: new Date(Number.NaN) }, 'newest', {}])(
    '%j is INVALID',
    (start) => {
      expect(() => wireStartAt(start as never)).toThrow(expect.objectContaining({ code: 'INVALID', outcome: 'none' }));
    },
  );
});

describe('partitioning', () => {
  // The first six are the vectors of Kafka's own tests. The Python client is checked against the same table.
  const hashes: [string, number][] = JSON.parse(readFileSync('test/golden/key-hashes.json', 'utf8'));
  test.each(hashes)('murmur2 of %s is %i, as in Kafka', (key, hash) => {
    expect(murmur2(TEXT.encode(key))).toBe(hash);
  });

  test('a key always has a partition in range', () => {
    for (let i = 0; i < 1_000; i++) {
      const partition = partitionOfKey(TEXT.encode(`key ${i}`), 7);
      expect(partition).toBe(partitionOfKey(TEXT.encode(`key ${i}`), 7));
      expect(partition).toBeGreaterThanOrEqual(0);
      expect(partition).toBeLessThan(7);
    }
  });

  test('the sticky partition changes only when its own batch is closed', () => {
    const sticky = new StickyPartition(2);
    expect(sticky.current).toBe(2);
    sticky.onBatchClosed(1, 3);
    expect(sticky.current).toBe(2);
    sticky.onBatchClosed(2, 3);
    expect(sticky.current).toBe(0);
  });
});

describe('codecs', () => {
  test('each decodes what it encoded', () => {
    expect(bytes.decodeValue(bytes.encodeValue(Uint8Array.of(1, 2)), META)).toEqual(Uint8Array.of(1, 2));
    expect(utf8.decodeValue(utf8.encodeValue('grüße \ufeff'), META)).toBe('grüße \ufeff');
    const codec = json<{ a: number }>();
    expect(codec.decodeValue(codec.encodeValue({ a: 1 }), META)).toEqual({ a: 1 });
    expect(codec.decodeValue(new Uint8Array(0), META)).toBeUndefined();
    expect(codec.decodeKey?.(codec.encodeKey?.('k') ?? new Uint8Array())).toBe('k');
  });

  test('invalid UTF-8 and values without JSON are errors', () => {
    expect(() => utf8.decodeValue(Uint8Array.of(0xff), META)).toThrow(TypeError);
    expect(() => json().encodeValue(undefined)).toThrow(TypeError);
    expect(() => utf8.encodeValue(undefined as unknown as string)).toThrow(TypeError);
  });
});

describe('queue', () => {
  test('returns items in the order in which they were added', () => {
    const world = new World(3);
    const fifo = new Fifo<number>();
    const model: number[] = [];
    for (let i = 0; i < 5_000; i++) {
      if (world.next() < 0.55) {
        fifo.push(i);
        model.push(i);
      } else expect(fifo.shift()).toBe(model.shift());
      expect(fifo.length).toBe(model.length);
      expect(fifo.peek()).toBe(model[0]);
    }
    expect(fifo.takeAll()).toEqual(model);
    expect(fifo.length).toBe(0);
  });
});

describe('delays', () => {
  const options = { minDelayMs: 100, maxDelayMs: 10_000, factor: 2 };

  test('are random below a bound that doubles up to its maximum, and are short again after a success', () => {
    const backoff = jitteredBackoff({ next: () => 1, bytes: () => new Uint8Array() }, options);
    expect(Array.from({ length: 9 }, () => backoff.next())).toEqual([
      100, 200, 400, 800, 1_600, 3_200, 6_400, 10_000, 10_000,
    ]);
    backoff.reset();
    expect(backoff.next()).toBe(100);
  });

  test('may be 0 (full jitter), and are at least retryAfterMs', () => {
    const backoff = jitteredBackoff({ next: () => 0, bytes: () => new Uint8Array() }, options);
    expect(backoff.next()).toBe(0);
    expect(backoff.next(750)).toBe(750);
  });

  test('within an operation take at most an eighth of its time limit', () => {
    const backoff = operationBackoff({ next: () => 1, bytes: () => new Uint8Array() }, options, 2_000);
    for (let i = 0; i < 8; i++) backoff.next();
    expect(backoff.next()).toBe(250);
  });
});

describe('options', () => {
  test.each([
    { requestTimeoutMs: 0 },
    { connectTimeoutMs: Number.NaN },
    { heartbeatMs: '5s' },
    { reconnect: { minDelayMs: 0 } },
    { reconnect: { minDelayMs: 500, maxDelayMs: 100 } },
    { reconnect: { factor: 0.5 } },
  ])('connect refuses %j and names it', (options) => {
    expect(() => settingsOf(options as never)).toThrow(
      expect.objectContaining({ code: 'INVALID', message: expect.stringContaining(' is a number from ') }),
    );
  });

  test.each([
    { maxInFlight: 6 },
    { maxInFlight: 0 },
    { maxBatchRecords: 1.5 },
    { maxBatchBytes: 5 * 1024 * 1024 },
    { lingerMs: -1 },
    { onFull: 'drop' },
    { id: '', epoch: 1 },
    { epoch: 1 },
    { id: 'x', epoch: 2 ** 32 },
  ])('a producer refuses %j', (options) => {
    expect(() => producerSettings(options as never)).toThrow(expect.objectContaining({ code: 'INVALID' }));
  });
});

describe('the checks of DATA messages', () => {
  function batch(baseOffset: number, count: number): Uint8Array {
    const records = Array.from({ length: count }, () => ({ value: TEXT.encode('v') }));
    const encoded = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
    patchBatch(encoded, baseOffset, 1);
    return encoded;
  }

  function check(
    { from, next, holes = false }: { from: number; next: number; holes?: boolean },
    batches: readonly Uint8Array[],
    position = from,
  ): string {
    const message = { fromOffset: from, nextOffset: next, compacted: holes, filtered: false };
    try {
      const received = checkData(message, new Uint8Array(Buffer.concat(batches)), position, crc32cPortable);
      return received.map(({ fromOffset, nextOffset }) => `${fromOffset}-${nextOffset}`).join(' ');
    } catch (error) {
      return (error as { code: string }).code;
    }
  }

  const damaged = batch(10, 2);
  damaged[damaged.length - 1]! ^= 0x80;

  test.each([
    {
      name: 'batches back to back',
      data: { from: 10, next: 15 },
      batches: [batch(10, 2), batch(12, 3)],
      verdict: '10-12 12-15',
    },
    {
      name: 'a first batch that starts before the position',
      data: { from: 11, next: 12 },
      batches: [batch(10, 2)],
      verdict: '11-12',
    },
    {
      name: 'a start other than the position',
      data: { from: 10, next: 12 },
      batches: [batch(10, 2)],
      position: 11,
      verdict: 'INVALID',
    },
    { name: 'a hole before the first batch', data: { from: 9, next: 12 }, batches: [batch(10, 2)], verdict: 'INVALID' },
    {
      name: 'a gap between batches',
      data: { from: 10, next: 15 },
      batches: [batch(10, 2), batch(13, 2)],
      verdict: 'INVALID',
    },
    {
      name: 'announced gaps',
      data: { from: 9, next: 20, holes: true },
      batches: [batch(10, 2), batch(13, 2)],
      // The position of the consumer is then after the gap, as on the node.
      verdict: '10-12 13-20',
    },
    { name: 'an overlap', data: { from: 10, next: 13 }, batches: [batch(10, 2), batch(11, 2)], verdict: 'INVALID' },
    { name: 'a batch that is wholly below', data: { from: 12, next: 12 }, batches: [batch(10, 2)], verdict: 'INVALID' },
    {
      name: 'a next offset past the last batch',
      data: { from: 10, next: 13 },
      batches: [batch(10, 2)],
      verdict: 'INVALID',
    },
    { name: 'a next offset before it', data: { from: 10, next: 11 }, batches: [batch(10, 2)], verdict: 'INVALID' },
    { name: 'a flipped bit', data: { from: 10, next: 12 }, batches: [damaged], verdict: 'CRC' },
    { name: 'half a batch', data: { from: 10, next: 12 }, batches: [batch(10, 2).subarray(0, 65)], verdict: 'INVALID' },
  ])('$name: $verdict', ({ data, batches, position, verdict }) => {
    expect(check(data, batches, position)).toBe(verdict);
  });
});

describe('BatchBuffers', () => {
  test('returns a kept buffer, or a new one if none has that size', () => {
    const buffers = new BatchBuffers();
    const first = buffers.take(2_048);
    expect(first).toHaveLength(2_048);
    buffers.give(first);
    expect(buffers.take(1_024)).toHaveLength(1_024);
    expect(buffers.take(2_048)).toBe(first);
    expect(buffers.take(2_048)).not.toBe(first);
  });

  test('keeps at most eight buffers, all of the last size', () => {
    const buffers = new BatchBuffers();
    const given: Uint8Array[] = Array.from({ length: 12 }, () => new Uint8Array(2_048));
    for (const buffer of given) buffers.give(buffer);
    const taken = Array.from({ length: 12 }, () => buffers.take(2_048));
    expect(taken.filter((buffer) => given.includes(buffer))).toHaveLength(8);
    for (const buffer of given) buffers.give(buffer);
    const other = new Uint8Array(1_024);
    buffers.give(other);
    expect(given.includes(buffers.take(2_048))).toBe(false);
    expect(buffers.take(1_024)).toBe(other);
  });
});

describe('the parts of a batch', () => {
  const record = { value: TEXT.encode('v') };
  const marker = { value: new Uint8Array(0), headers: [{ key: MARKER_HEADER, value: TEXT.encode('create') }] };

  function offsetsIn(records: readonly (typeof record | typeof marker)[], stream?: string): number[][] {
    const bytes = new Uint8Array(encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable }));
    const batch = { bytes, fromOffset: 0, nextOffset: records.length, term: 1, appendTime: 1 };
    const decoder = new NewRecords(batch, { endOffset: undefined, stream });
    const parts: number[][] = [];
    for (;;) {
      const part = decoder.next(2);
      if (part.length === 0) return parts;
      parts.push(part.map(({ offset }) => offset));
    }
  }

  test('one with markers alone is passed, and is not the end', () => {
    expect(offsetsIn([record, record, marker, marker, marker, record])).toEqual([[0, 1], [5]]);
    expect(offsetsIn([record, record, marker, marker])).toEqual([[0, 1]]);
  });

  test('a reader of one stream also gets the markers', () => {
    expect(offsetsIn([record, marker, marker], 's')).toEqual([[0, 1], [2]]);
  });
});
