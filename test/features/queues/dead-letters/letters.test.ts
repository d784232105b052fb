/** Records as the sender of dead letters reads and writes them. */
import { describe, expect, test } from 'vitest';
import { deadLetter, readRecords, recordIn, redriven } from '../../../../src/features/queues/dead-letters/letters.ts';
import { crc32c } from '../../../../src/partition/index.ts';
import {
  type DecodedRecord,
  decodeRecords,
  encodeRecordBatch,
  type NewRecord,
  readDeadLetter,
  STORED_BATCH_BYTES_MAX,
} from '../../../../src/protocol/index.ts';
import { aboutOf, headersOf, PLACE, textOf } from './support/queue-cluster.ts';
import { TwoLogs } from './support/two-logs.ts';

const ABOUT = { reason: 'no', deliveries: 2, origin: '5-0-7', ...PLACE };

function stored(record: NewRecord): DecodedRecord {
  return decodeRecords(encodeRecordBatch([record], { nowMs: 1, crc32c, isStored: true }))[0]!;
}

describe('a dead letter', () => {
  test('keeps what other clients may write, such as 100 headers and a time before 1970', () => {
    const headers = Array.from({ length: 100 }, (_, at) => ({ key: 'h', value: Buffer.from(String(at)) }));
    const letter = stored(deadLetter(stored({ value: Buffer.from('v'), timestampMs: -5, headers }), ABOUT));
    expect([letter.timestampMs, letter.headers.length, readDeadLetter(letter)]).toEqual([-5, 101, ABOUT]);
    const back = stored(redriven(letter));
    expect(back.timestampMs).toBe(-5);
    expect(headersOf(back).slice(99)).toEqual([
      ['h', '99'],
      ['logdrive-origin', '5-0-7'],
      ['logdrive-queue', 'send'],
    ]);
  });

  test('of a dead letter has two of the headers, and loses the last one on the way back', () => {
    const first = stored(deadLetter(stored({ value: Buffer.from('v') }), ABOUT));
    const second = stored(deadLetter(first, { ...ABOUT, topic: 'mails.dead', queue: 'check' }));
    expect(readDeadLetter(second)).toMatchObject({ topic: 'mails.dead', queue: 'check' });
    expect(readDeadLetter(stored(redriven(second)))).toEqual(ABOUT);
    expect(readDeadLetter(recordIn(second)!)).toEqual(ABOUT);
  });

  test.each(['', 'null', '[]', '{', '{"origin":1}'])('is not what an application wrote into the header: %j', (text) => {
    const headers = [{ key: 'logdrive-dead', value: Buffer.from(text) }];
    expect(readDeadLetter(stored({ value: Buffer.from('v'), headers }))).toBeUndefined();
  });

  test.each([{ reason: undefined }, { deliveries: -1 }, { deliveries: '1' }])('is not a header with %o', (change) => {
    const headers = [{ key: 'logdrive-dead', value: Buffer.from(JSON.stringify({ ...ABOUT, ...change })) }];
    expect(readDeadLetter(stored({ value: Buffer.from('v'), headers }))).toBeUndefined();
  });

  test('has no value when it would exceed the largest stored batch', async () => {
    const logs = new TwoLogs();
    logs.reject([Buffer.from('a')]);
    logs.reject([Buffer.alloc(STORED_BATCH_BYTES_MAX - 150)]);
    logs.reject([Buffer.from('c')]);
    logs.reject([Buffer.alloc(STORED_BATCH_BYTES_MAX - 1_000, 'd')]);
    await logs.run();
    expect(logs.letters.map((letter) => textOf(letter).slice(0, 1))).toEqual(['a', '', 'c', 'd']);
    expect(aboutOf(logs.letters[1]!).missing).toBe('too large');
    expect(logs.lines.filter(({ level }) => level === 'warn').map(({ message }) => message)).toEqual([
      'records are too large for a dead letter, and were moved without key and value',
    ]);
  });
});

test('a batch that no consumer can read does not keep the records around it', async () => {
  const sound = encodeRecordBatch([{ value: Buffer.from('v') }], { nowMs: 1, crc32c });
  const malformed = Uint8Array.from(sound);
  malformed[61] = 0xff;
  const reads = {
    earliest: 0,
    tail: 2,
    watch: () => ({ cancel: () => undefined }),
    markersFrom: 0,
    rewrites: 0,
    read: async (offset: number) => {
      const batch = Uint8Array.from(offset === 0 ? malformed : sound);
      batch[7] = offset;
      const place = { appendTimes: [1], nextOffset: offset + 1, isCompacted: false };
      return { kind: 'batches', batches: [batch], ...place } as const;
    },
  };
  expect(await readRecords(reads, [0, 1], 1e6)).toEqual(['malformed', expect.objectContaining({ offset: 1 })]);
});

test('erased records at the end of the log count as trimmed', async () => {
  const reads = {
    earliest: 0,
    tail: 2,
    watch: () => ({ cancel: () => undefined }),
    markersFrom: 0,
    rewrites: 0,
    read: async () => ({ kind: 'batches', batches: [], appendTimes: [], nextOffset: 2, isCompacted: true }) as const,
  };
  expect(await readRecords(reads, [0, 1], 1e6)).toEqual(['trimmed', 'trimmed']);
});
