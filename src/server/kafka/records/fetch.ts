/**
 * Fetch. Only the leader answers, so that a client notices when its node is cut off. A transient failure is never
 * reported as OFFSET_OUT_OF_RANGE, which would move the consumer. There are no sessions, and `minBytes` counts as 1.
 */
import type { LedPartition, QuotaRate, ReadResult } from '../../../api/index.ts';
import type { Random } from '../../../base/env.ts';
import { wait } from '../../../base/waits.ts';
import { LogError, READ_BYTES_MAX, readBatchHeader, type TopicRef, WAIT_MS_MAX } from '../../../protocol/index.ts';
import { type Call, checked, type Handlers, throttleMsOf } from '../call.ts';
import { bytesIn } from '../wire/buffers.ts';
import { type ErrorMapping, failureOf, RECORD_ERRORS, statusOf } from '../wire/errors.ts';
import { topicIdOf } from '../wire/ids.ts';
import type { Responses } from '../wire/messages.ts';
import { fetchedForm, fillerOf, withoutEpoch } from './batches.ts';

export const READ_RATES: readonly QuotaRate[] = ['requestsPerSecond', 'readBytesPerSecond'];

/** From this version, Fetch names topics by their ids (KIP-516). */
const TOPIC_IDS_VERSION = 13;
const ERRORS_BY_ID: ErrorMapping = { ...RECORD_ERRORS, TOPIC_NOT_FOUND: 'UNKNOWN_TOPIC_ID' };
const FACE = { face: 'kafka' };

type PartitionResponse = NonNullable<NonNullable<Responses['Fetch']['responses']>[number]['partitions']>[number];

interface PartitionRead {
  readonly topic: TopicRef;
  readonly partition: number;
  readonly offset: number;
  readonly bytesMax: number;
  /** Undefined if the partition could not be read. */
  log?: LedPartition['log'];
  response?: PartitionResponse;
}

export const FETCH_HANDLERS: Handlers<'Fetch'> = checked({
  async Fetch({ topics, maxWaitMs, minBytes, maxBytes, sessionEpoch }, call) {
    const { env, version, memory } = call;
    if (sessionEpoch > 0) return statusOf('FETCH_SESSION_ID_NOT_FOUND');
    const byTopic = topics.map(({ topic: name, topicId, partitions }) => {
      const topic = version >= TOPIC_IDS_VERSION ? { id: topicIdOf(topicId) } : { name };
      return partitions.map(({ partition, fetchOffset, partitionMaxBytes }): PartitionRead => {
        return { topic, partition, offset: fetchOffset, bytesMax: partitionMaxBytes };
      });
    });
    const asked = byTopic.flat();
    // A response may be smaller than the client expects, so each partition gets the same chance to be in it.
    const reads = maxBytes > READ_BYTES_MAX ? shuffled(asked, env.random) : asked;
    const readAll = (): Promise<boolean> => memory.collect(() => fill(reads, Math.min(maxBytes, READ_BYTES_MAX), call));
    const isEmpty = !(await readAll()) && reads.every(({ log }) => log !== undefined);
    if (isEmpty && maxWaitMs > 0 && minBytes > 0) {
      await waitForRecords(reads, Math.min(maxWaitMs, WAIT_MS_MAX), call);
      await readAll();
    }
    const responses = topics.map(({ topic, topicId }, at) => {
      return { topic, topicId, partitions: byTopic[at]!.map(({ response }) => response!) };
    });
    return { responses };
  },
});

function shuffled<T>(items: readonly T[], random: Random): readonly T[] {
  const result = [...items];
  for (let at = result.length - 1; at > 0; at--) {
    const other = Math.floor(random.next() * (at + 1));
    [result[at], result[other]] = [result[other]!, result[at]!];
  }
  return result;
}

async function waitForRecords(reads: readonly PartitionRead[], waitMs: number, call: Call): Promise<void> {
  const { env, gaps, signal } = call;
  if (reads.some(({ log, offset }) => log!.tail > gaps.skip(log!, offset))) return;
  let waiters: readonly { cancel(): void }[] = [];
  const watch = (wake: () => void): undefined => {
    waiters = reads.map(({ log }) => log!.watch(log!.tail, wake));
  };
  await wait(env.timers, waitMs, watch, signal);
  for (const waiter of waiters) waiter.cancel();
}

/** Sets the response of each read. @returns whether any read has found records or a new gap. */
async function fill(reads: readonly PartitionRead[], bytesMax: number, call: Call): Promise<boolean> {
  const { api, memory, metrics, gaps, version, crc32c } = call;
  let hasRead = false;
  let bytes = 0;
  // Batches that are read and do not fit count too, which bounds the work for one response.
  let readBytes = 0;
  for (const read of reads) {
    const { topic, partition, offset } = read;
    try {
      const led = await api.ledPartition(topic, partition, 'read');
      const log = led.log!;
      if (offset < 0) throw new LogError('OUT_OF_RANGE');
      let from = gaps.skip(log, offset);
      let records: readonly Uint8Array[] = [];
      const isFull = hasRead && (readBytes >= bytesMax || memory.isPageFull || throttleMsOf(api, READ_RATES) > 0);
      if (from !== log.tail && !isFull) {
        const roomBytes = Math.max(1, Math.min(read.bytesMax, bytesMax - bytes));
        const position = { topic: { id: led.topicId }, partition, start: { kind: 'offset', offset: from } } as const;
        const page = await api.read({ ...position, bytesMax: roomBytes, waitMs: 0, memory, level: 'any' });
        hasRead = true;
        readBytes += bytesIn(page.batches);
        const { batches, nextOffset } = fitted(page, roomBytes, bytes === 0);
        records = batches.flatMap((batch) => fetchedForm(batch, from, led, crc32c) ?? []).flatMap(withoutEpoch);
        bytes += bytesIn(records);
        from = Math.max(from, nextOffset);
      }
      if (records.length === 0 && from > offset) {
        const gap = { start: offset, end: from };
        gaps.remember(log, gap);
        records = [fillerOf(gap, version, crc32c)];
      }
      const { earliest: logStartOffset, tail } = log;
      read.log = log;
      read.response = {
        partitionIndex: partition,
        highWatermark: tail,
        lastStableOffset: tail,
        logStartOffset,
        records,
      };
    } catch (error) {
      const failure = failureOf(error, 'id' in topic ? ERRORS_BY_ID : RECORD_ERRORS);
      read.log = undefined;
      read.response = { partitionIndex: partition, highWatermark: -1, ...failure };
      await call.pace();
    }
  }
  metrics.add('logdrive_read_bytes_total', bytes, FACE);
  return hasRead;
}

type Page = Pick<ReadResult, 'batches' | 'nextOffset'>;

/** Only the first batch of a response may exceed the client's limits. */
function fitted(page: Page, roomBytes: number, isFirst: boolean): Page {
  let bytes = 0;
  for (const [at, batch] of page.batches.entries()) {
    bytes += batch.length;
    if (bytes <= roomBytes || (isFirst && at === 0)) continue;
    return { batches: page.batches.slice(0, at), nextOffset: readBatchHeader(batch).baseOffset };
  }
  return page;
}
