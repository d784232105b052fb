/** Reads archived topics through single nodes, and compares each result with what is committed. */
import type { BrokerApi } from '../../../src/api/index.ts';
import { decodeRecords, LogError } from '../../../src/protocol/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import { failure } from '../clients/client-world.ts';
import { Violation } from '../invariants/view.ts';
import type { Committed } from './oracle.ts';

const TEXT = new TextDecoder();

export interface ReadTarget {
  readonly api: BrokerApi;
  /** The node, topic and partition, for reports. */
  readonly where: string;
  readonly topicId: number;
  readonly partition: number;
  readonly committed: Committed;
  /** The first offset on the disk of the node, or 0 if it has no replica. */
  readonly localOffset: number;
  count(effect: string): void;
}

/** Reads once, from a random offset or time. */
export async function readSomewhere(target: ReadTarget, random: Prng): Promise<void> {
  const { batches, logStart } = target.committed;
  const retained = batches.filter(({ offset }) => offset >= logStart);
  if (retained.length === 0) return;
  const { offset, timeMs } = random.pick(random.chance(0.9) ? retained : batches);
  const bytesMax = random.pick([1, 4_000, 1024 * 1024]);
  if (random.chance(0.7)) await read(target, offset, bytesMax);
  else await read(target, batches.find((batch) => batch.timeMs >= timeMs)!.offset, bytesMax, timeMs);
}

/** @returns the offset at which a read has failed, or undefined if the node has served all records. */
export async function readThrough(target: ReadTarget): Promise<number | undefined> {
  const { logStart, tail } = target.committed;
  for (let offset = logStart; offset < tail;) {
    const next = await read(target, offset, 64 * 1024);
    if (next === offset) return offset;
    offset = next;
  }
  return undefined;
}

/**
 * @param timeMs Searches for this time, whose first record is at `offset`.
 * @returns the next offset, which is `offset` if the node has served nothing.
 */
async function read(target: ReadTarget, offset: number, bytesMax: number, timeMs?: number): Promise<number> {
  const { api, where, topicId, partition, committed, localOffset, count } = target;
  const start =
    timeMs === undefined
      ? ({ kind: 'offset', offset } as const)
      : ({ kind: 'timestamp', timestampMs: timeMs } as const);
  const what = `a read of ${where} from offset ${offset}${timeMs === undefined ? '' : ', by its time,'}`;
  const result = await api
    .read({ topic: { id: topicId }, partition, start, bytesMax, waitMs: 0, level: 'any' })
    .catch((error: unknown) => {
      if (LogError.is(error) && error.code === 'TRIMMED' && offset >= committed.logStart)
        throw new Violation(`${what} gets TRIMMED, and the log starts at ${committed.logStart}`);
      return void failure(error);
    });
  if (result === undefined) return offset;
  const { batches, fromOffset, nextOffset, earliest } = result;
  if (earliest > committed.logStart)
    throw new Violation(`${what} names ${earliest} as the log start, which is ${committed.logStart}`);
  if (batches.length === 0) return offset;
  if (fromOffset < offset || fromOffset > Math.max(offset, committed.logStart))
    throw new Violation(`${what} begins at ${fromOffset}`);
  const records = batches.flatMap((batch) => decodeRecords(batch));
  const values = new Map(records.map((record) => [record.offset, TEXT.decode(record.value)]));
  for (let at = fromOffset; at < nextOffset; at += 1)
    if (values.get(at) !== committed.records.get(at)?.value) throw new Violation(`${what} has another record at ${at}`);
  if (fromOffset < localOffset) count('archive cold read');
  return nextOffset;
}
