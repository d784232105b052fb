/** trimStream() while the stream changes between the steps of the call. */
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { Streams } from '../../../src/features/streams/streams.ts';
import {
  crc32cPortable,
  decodeRecords,
  encodeRecordBatch,
  type HeaderTexts,
  MARKER_HEADER,
  SEQUENCE_HEADER,
  SEQUENCE_MARKER,
  STREAM_ORIGIN_HEADER,
  statedBy,
  TRIM_HEADER,
} from '../../../src/protocol/index.ts';
import { failure, started } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';

afterEach(crashAll);

const ATTEMPTS_MAX = 5;
const PLAIN: HeaderTexts = {};
const marker = (kind: string): HeaderTexts => ({ [MARKER_HEADER]: kind });
const sequenced = (sequence: string): HeaderTexts => ({ [SEQUENCE_HEADER]: sequence });

/** Starts a node with one stream. Records are given by their headers. */
async function streamOf(...initial: readonly HeaderTexts[]) {
  const cluster = await started(['n1']);
  const broker = cluster.broker('n1');
  const where = { topic: { name: 'chats' }, partition: 0 };
  const append = (records: readonly HeaderTexts[], stream = 'ann') => {
    const keyed = records.map((texts) => ({
      key: Buffer.from(stream),
      value: Buffer.from(MARKER_HEADER in texts ? '' : 'value'),
      headers: Object.entries(texts).map(([key, text]) => ({ key, value: Buffer.from(text) })),
    }));
    const batch = encodeRecordBatch(keyed, { nowMs: 1, crc32c: crc32cPortable });
    return broker.append({ ...where, batch, producer: undefined, redirect: false, isOwn: true });
  };
  await cluster.wait(broker.run('createTopic', { name: 'chats', streams: true }));
  if (initial.length > 0) await cluster.wait(append(initial));
  return {
    cluster,
    append,
    /** Trims the stream, and calls `meanwhile` each time that the call has read the ends of the stream. */
    trim(fields: { before: number; ifVersion?: number }, meanwhile?: (attempt: number) => unknown) {
      const { streamEnds } = Streams.prototype;
      let attempt = 0;
      const spy = vi.spyOn(Streams.prototype, 'streamEnds').mockImplementation(async function (this: Streams, ...args) {
        const ends = await streamEnds.apply(this, args);
        attempt += 1;
        if (attempt > ATTEMPTS_MAX) throw new Error('The trim makes no progress.');
        await meanwhile?.(attempt);
        return ends;
      });
      const trimmed = broker.run('trimStream', { topic: 'chats', stream: 'ann', ...fields });
      return cluster.wait(trimmed).finally(() => spy.mockRestore());
    },
    /** Returns the headers of the trim and clear markers in the log. */
    async trimMarkers(): Promise<HeaderTexts[]> {
      const start = { kind: 'offset', offset: 0 } as const;
      const { batches } = await cluster.wait(broker.read({ ...where, start, bytesMax: 1e6, waitMs: 0, level: 'any' }));
      const stated = batches.flatMap((batch) => decodeRecords(batch)).map(statedBy);
      return stated.filter((texts) => TRIM_HEADER in texts);
    },
  };
}

test.each([
  ['some records', 2],
  ['all records', 3],
  ['records that are appended meanwhile', 4],
])('a trim of %s completes although a record is appended during each attempt', async (_, before) => {
  const stream = await streamOf(PLAIN, PLAIN, PLAIN);
  let appended = 0;
  const info = await stream.trim({ before }, async () => {
    await stream.append([PLAIN]);
    appended += 1;
  });
  expect(info).toMatchObject({ earliest: before, records: 3 + appended - before });
  expect(await stream.trimMarkers()).toEqual([
    { ...marker('trim'), [TRIM_HEADER]: `${before}`, [STREAM_ORIGIN_HEADER]: '0' },
  ]);
});

test('a trim preserves the Stream-Seq of a record that is appended meanwhile and hidden', async () => {
  const stream = await streamOf(marker('create'), marker(SEQUENCE_MARKER), sequenced('1'));
  await stream.trim({ before: 4 }, (attempt) => attempt === 1 && stream.append([sequenced('2'), PLAIN]));
  expect(await stream.trimMarkers()).toEqual([{ ...marker('trim'), [TRIM_HEADER]: '4', ...sequenced('2') }]);
});

test('a trim with ifVersion fails if a record is appended meanwhile', async () => {
  const stream = await streamOf(PLAIN, PLAIN);
  const trimmed = stream.trim({ before: 1, ifVersion: 1 }, () => stream.append([PLAIN]));
  expect(await failure(trimmed)).toMatchObject({ code: 'VERSION_CONFLICT' });
  expect(await stream.trimMarkers()).toEqual([]);
});

test('a trim marker does not land in the next stream of that name', async () => {
  const stream = await streamOf(PLAIN, PLAIN, PLAIN);
  const hasForks = vi.spyOn(Streams.prototype, 'hasForks').mockImplementationOnce(async () => {
    await stream.append([marker('delete'), PLAIN]);
    return false;
  });
  onTestFinished(() => hasForks.mockRestore());
  expect(await stream.trim({ before: 2 })).toMatchObject({ earliest: 4, records: 1 });
  expect(await stream.trimMarkers()).toEqual([]);
});

test('a closed stream can be trimmed', async () => {
  const stream = await streamOf(PLAIN, PLAIN, marker('close'));
  expect(await stream.trim({ before: 3 })).toMatchObject({ records: 0, version: 2, isClosed: true });
});

test("a trim completes if a producer's clear marker left records after the stream's version", async () => {
  const stream = await streamOf(PLAIN, PLAIN, PLAIN, PLAIN, { ...marker('clear'), [TRIM_HEADER]: '1' });
  expect(await stream.trim({ before: 3 })).toMatchObject({ earliest: 3, records: 1 });
});

test('a trim completes if the leader does not know where the stream began', async () => {
  const stream = await streamOf(marker('create'), PLAIN, PLAIN);
  const { mark } = Streams.prototype;
  const old = vi.spyOn(Streams.prototype, 'mark').mockImplementation(async function (this: Streams, ...args) {
    return typeof args[3] !== 'object' && (await mark.apply(this, args));
  });
  onTestFinished(() => old.mockRestore());
  expect(await stream.trim({ before: 2 })).toMatchObject({ earliest: 2, records: 1 });
});
