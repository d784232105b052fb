/**
 * GET /v1/topics/{topic}/streams/{stream}/fold: the pages from which a client builds the state of a stream. Together,
 * they have each record after the snapshot, or each record of the stream, exactly once. All are of the same stream.
 */
import type { ReadResult } from '../../api/index.ts';
import {
  beginFold,
  expectFoldable,
  type FoldLog,
  type FoldPage,
  type FoldPosition,
  keepsLiveRecords,
} from '../../protocol/fold-start.ts';
import {
  checkNames,
  checkStreamCursor,
  type DecodedRecord,
  type Fields,
  firstLeftBy,
  formatCursor,
  LogError,
  markerOf,
  parseCursor,
  partitionOfKey,
  seenIn,
  streamHashOf,
} from '../../protocol/index.ts';
import { etagIn } from '../../protocol/lineage.ts';
import { keyOf, type StreamNames } from './key-stream.ts';
import { type ReadDependencies, recordsOrFault, type ShownRecord, shownRecord } from './read.ts';
import { flagOf } from './values.ts';

interface FoldAnswer {
  readonly records: readonly ShownRecord[];
  readonly isResumed?: boolean | undefined;
  readonly version?: number | 'new' | undefined;
  readonly etag?: string | undefined;
  readonly cursor?: string | undefined;
  readonly next?: string | undefined;
}

interface Page extends FoldPage {
  readonly result: ReadResult;
}

const PAGE_BYTES = 256 * 1024;

/** Returns one page as JSON. */
export async function readFoldPage(
  dependencies: ReadDependencies,
  names: StreamNames,
  query: Fields,
  signal: AbortSignal,
): Promise<string> {
  const { broker, turns } = dependencies;
  const isFirst = query.next === undefined;
  checkNames(query, ['from', 'complete', 'next'], 'parameter');
  if (!isFirst && (query.from ?? query.complete) !== undefined) {
    throw new LogError('INVALID', 'next excludes from and complete');
  }
  const isComplete = flagOf(query.complete ?? 'true', 'complete');
  const given = query.next ?? query.from;
  const cursor = given === undefined ? undefined : parseCursor(given);
  await broker.expectOnStream('read', names.topic, names.stream);
  const { partitions, retention } = await broker.findTopic(names.topic);
  const partition = partitionOfKey(keyOf(names.stream), partitions);
  const log = logOf(dependencies, names, partition, signal);
  const show = (page: Page, start: Pick<FoldAnswer, 'isResumed' | 'version'>): Promise<string> =>
    turns.run(undefined, () => JSON.stringify(answerOf(log, page, start)));
  if (!isFirst) {
    checkStreamCursor(cursor, names, partition);
    return await show(await log.page(cursor!.get(partition)), {});
  }
  if (isComplete) expectFoldable(names.topic, retention);
  const { page, isResumed } = await beginFold(log, cursor, isComplete);
  return await show(page, { isResumed, version: isResumed ? cursor!.get(partition)!.offset - 1 : 'new' });
}

function logOf(
  { broker, onRead, memory }: ReadDependencies,
  { topic, stream }: StreamNames,
  partition: number,
  signal: AbortSignal,
): FoldLog<Page> {
  const where = { topic: { name: topic }, partition, stream, level: 'linearizable' } as const;
  const read = async (from: FoldPosition | undefined, isPeek: boolean): Promise<Page> => {
    const start =
      from === undefined ? ({ kind: 'earliest' } as const) : ({ kind: 'offset', offset: from.offset } as const);
    const size = isPeek ? { bytesMax: 1 } : { bytesMax: PAGE_BYTES, memory };
    const result = await broker.read({ ...where, ...size, start, seen: from?.seen, waitMs: 0, signal });
    if (!isPeek) onRead(result);
    const { earliest, fromOffset, batches } = result;
    const first = (): DecodedRecord | undefined => batches[0] && recordsIn(batches[0], fromOffset, 1)[0];
    return { result, earliest, fromOffset, seen: seenIn(result), first };
  };
  return {
    topic,
    partition,
    stream,
    page: (from) => read(from, false),
    peek: (from) => read(from, true),
    start: async () => (await broker.tail(where.topic, partition, { level: 'linearizable' }, stream)).earliest,
    hasKeptLiveRecords: async () => keepsLiveRecords(await broker.run('describeTopic', { topic, linearizable: true })),
  };
}

/** @param start What the first page of a fold has before its records. It is empty for the other pages. */
function answerOf(
  { topic, partition, stream }: FoldLog<Page>,
  { result, seen }: Page,
  start: Pick<FoldAnswer, 'isResumed' | 'version'>,
): FoldAnswer {
  const records: ShownRecord[] = [];
  let { version } = start;
  let isDeleted = false;
  for (const [at, batch] of result.batches.entries()) {
    for (const record of recordsIn(batch, result.fromOffset)) {
      const marker = markerOf(record);
      isDeleted = marker === 'delete';
      if (isDeleted && (start.isResumed !== false || records.length > 0)) {
        const details = { topic, earliest: record.offset + 1 };
        throw new LogError('TRIMMED', `Stream "${stream}" was deleted during the fold. Fold it again.`, { details });
      }
      if (marker === undefined) records.push(shownRecord(record, result.appendTimes?.[at], true));
      version = isDeleted ? 'new' : marker === 'clear' ? firstLeftBy(record) - 1 : record.offset;
    }
  }
  const streamHash = streamHashOf(stream);
  const cursorAt = (offset: number): string => formatCursor([[partition, { offset, seen: seen!, streamHash }]]);
  return {
    records,
    isResumed: start.isResumed,
    version,
    etag: typeof version === 'number' ? etagIn(seen!.lineage, version) : version,
    cursor: typeof version === 'number' ? cursorAt(version + 1) : undefined,
    next: isDeleted || result.nextOffset >= result.tail ? undefined : cursorAt(result.nextOffset),
  };
}

function recordsIn(batch: Uint8Array, fromOffset: number, max?: number): readonly DecodedRecord[] {
  const records = recordsOrFault(batch, fromOffset, max);
  if (LogError.is(records)) throw records;
  return records;
}
