/** Comparisons at real sizes. The two sides cut their pages differently, so these compare what a consumer gets. */
import { expect } from 'vitest';
import { BATCH_OVERHEAD_BYTES, decodeRecords } from '../../../src/protocol/index.ts';
import { TIMES } from '../../../src/server/kafka/records/list-offsets.ts';
import { crc32c } from '../../../storage/index.ts';
import { batchOf, produceRequest, type SentRecord, searchRequest } from '../../server/kafka/support/requests.ts';
import type { Wire } from '../../server/kafka/support/wire.ts';
import { eventually } from '../../support/eventually.ts';
import { WAIT_MS } from '../support/program.ts';
import { both, type Pair, wholeBatchesIn } from './pair.ts';

const YEAR_MS = 365 * 86_400_000;
/** Kafka refuses timestamps that are over an hour ahead. */
const AHEAD_MS = 30 * 60_000;
/** From this version, ListOffsets can ask for the largest timestamp (KIP-734). */
const MAX_TIMESTAMP_VERSION = 7;
/** The version of Fetch that KafkaJS sends. */
const FETCH_VERSION = 11;

interface Drained {
  /** The offset, timestamp and checksum of each record, by partition. */
  readonly records: string[][];
  /** How many records each partition had delivered after each fetch. */
  readonly progress: number[][];
}

/** 80 MB in 160,000 records, whose timestamps lie in the past, the present and the future, and are out of order. */
export async function compareSearches(pair: Pair, name: string): Promise<void> {
  const { random } = pair;
  const nowMs = Date.now();
  const value = 'v'.repeat(490);
  const times: number[] = [];
  await create(pair, name, 1);
  for (let at = 0; at < 100; at++) {
    const eraMs = at < 40 || at % 7 === 0 ? -YEAR_MS : at < 70 ? 0 : AHEAD_MS;
    const anyTime = () => nowMs + eraMs + at * 1_000 + random.below(3_000);
    await send(
      pair,
      name,
      repeated(1_600, () => ({ value, timestampMs: anyTime() })),
    );
    times.push(anyTime());
  }
  await search(pair, name, [...times.toReversed(), 0, nowMs + YEAR_MS, TIMES.maxTimestamp]);
  // This offset is in Kafka's first segment. Kafka finds nothing while a trimmed segment awaits its deletion.
  await pair.ask('DeleteRecords', { topics: [{ name, partitions: [{ offset: 30_001 }] }], timeoutMs: WAIT_MS });
  await search(pair, name, [...times, TIMES.maxTimestamp]);
}

/** Compaction removes whole batches, and the beginnings, middles and ends of others. */
export async function compareGaps(pair: Pair, name: string): Promise<void> {
  const { random } = pair;
  const settings = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0', 'segment.ms': '3600000' };
  await create(pair, name, 1, settings);
  const records = repeated(20_000, (at) => {
    const key = random.chance(0.002) ? `once-${at}` : `busy-${random.below(5)}`;
    return { key, value: random.chance(0.1) ? null : `v${at}`, timestampMs: 1_000 + at + random.below(500) };
  });
  for (let at = 0; at < records.length; at += 500) await send(pair, name, records.slice(at, at + 500));
  // This timestamp makes Kafka close its segment, which it can then compact.
  await send(pair, name, [{ key: 'last', value: 'v', timestampMs: Date.now() }]);
  const keys = new Set(records.map(({ key }) => key)).size + 1;
  const isCompacted = async (wire: Wire) => (await drain(wire, name, [0])).records[0]!.length === keys;
  const waiting = { what: 'compaction', timeoutMs: WAIT_MS, pollMs: 500 };
  await both((side) => eventually(() => isCompacted(pair.wires[side]), waiting));
  for (const offset of [0, ...repeated(20, () => random.below(records.length))]) {
    const [kafka, logdrive] = await both((side) => drain(pair.wires[side], name, [offset]));
    expect(logdrive.records).toEqual(kafka.records);
    expect((await drain(pair.wires[1], name, [offset], 1)).records, 'with pages of one batch').toEqual(kafka.records);
  }
  await search(pair, name, [...repeated(40, () => random.below(22_000)), TIMES.maxTimestamp]);
}

/** Eight neighbors among 64 partitions have a large backlog, and the last partition has a small one. */
export async function compareBacklogs(pair: Pair, name: string): Promise<void> {
  const [busy, batches] = [8, 24];
  const records = batchOf(['v'.repeat(900_000)]);
  await create(pair, name, 64);
  for (let left = batches; left > 0; left--)
    await sendToEach(
      pair,
      name,
      repeated(busy, () => records),
    );
  await pair.ask('Produce', produceRequest(name, batchOf(['quiet']), 63));
  const sides = await both((side) => drain(pair.wires[side], name, Array(64).fill(0)));
  expect(sides[1].records).toEqual(sides[0].records);
  for (const { progress } of sides) {
    const whenFirstEnds = progress.find((counts) => counts.includes(batches))!;
    // The order is random. This bound fails by chance less than once in 10,000 runs.
    expect(Math.min(...whenFirstEnds.slice(0, busy))).toBeGreaterThanOrEqual(5);
    expect(whenFirstEnds[63]).toBe(1);
  }
}

/** One request of 50 MB, as franz-go sends it for a backlog. */
export async function compareLargeRequest(pair: Pair, name: string): Promise<void> {
  const batches = repeated(50, (at) => batchOf([`${at}`.padEnd(1_000_000)]));
  await create(pair, name, batches.length);
  await sendToEach(pair, name, batches);
  const [kafka, logdrive] = await both((side) => drain(pair.wires[side], name, Array(batches.length).fill(0)));
  expect(kafka.records.flat()).toHaveLength(batches.length);
  expect(logdrive.records).toEqual(kafka.records);
}

function repeated<T>(length: number, make: (at: number) => T): T[] {
  return Array.from({ length }, (_, at) => make(at));
}

async function create(pair: Pair, name: string, numPartitions: number, settings: object = {}): Promise<void> {
  const configs = Object.entries(settings).map(([key, value]) => ({ name: key, value }));
  await pair.ask('CreateTopics', { topics: [{ name, numPartitions, replicationFactor: 1, configs }] });
  await pair.settle();
}

function send(pair: Pair, name: string, records: readonly SentRecord[]): Promise<void> {
  return sendToEach(pair, name, [batchOf(records)]);
}

/** Sends one request, with a batch for each of the first partitions. */
async function sendToEach(pair: Pair, name: string, batches: readonly Buffer[]): Promise<void> {
  const partitionData = batches.map((records, index) => ({ index, records }));
  const [kafka] = await pair.ask('Produce', { acks: -1, timeoutMs: WAIT_MS, topicData: [{ name, partitionData }] });
  expect(kafka.responses[0].partitionResponses).toMatchObject(batches.map(() => ({ errorCode: 0 })));
}

async function search(pair: Pair, name: string, times: readonly number[]): Promise<void> {
  for (const timeMs of times) {
    const version = pair.version('ListOffsets', timeMs === TIMES.maxTimestamp ? MAX_TIMESTAMP_VERSION : 1);
    await pair.ask('ListOffsets', { ...searchRequest(name, timeMs), timeoutMs: WAIT_MS }, version);
  }
}

/** Reads the first partitions from these offsets to their ends. Like KafkaJS, it ignores fillers. */
async function drain(
  wire: Wire,
  topic: string,
  from: readonly number[],
  partitionMaxBytes = 1 << 20,
): Promise<Drained> {
  const offsets = [...from];
  const drained: Drained = { records: from.map(() => []), progress: [] };
  for (let isDone = false; !isDone;) {
    expect(drained.progress.length, 'the number of fetches').toBeLessThan(200);
    const partitions = offsets.map((fetchOffset, partition) => ({ partition, fetchOffset, partitionMaxBytes }));
    const { responses } = await wire.ask('Fetch', { maxBytes: 12e6, topics: [{ topic, partitions }] }, FETCH_VERSION);
    isDone = true;
    for (const { partitionIndex: at, errorCode, records, highWatermark } of responses[0].partitions) {
      expect(errorCode).toBe(0);
      const found = wholeBatchesIn(records)
        .filter(hasRecords)
        .flatMap((batch) => decodeRecords(plain(batch), offsets[at]));
      for (const { offset, timestampMs, value } of found) {
        drained.records[at]!.push(`${offset} ${timestampMs} ${crc32c(value)}`);
        offsets[at] = offset + 1;
      }
      isDone &&= offsets[at] === highWatermark;
    }
    drained.progress.push(drained.records.map(({ length }) => length));
  }
  return drained;
}

function hasRecords(batch: Buffer): boolean {
  return batch.length > BATCH_OVERHEAD_BYTES;
}

/** Clears the attributes, in which Kafka's compaction marks the batches with tombstones. */
function plain(batch: Buffer): Buffer {
  return batch.fill(0, 21, 23);
}
