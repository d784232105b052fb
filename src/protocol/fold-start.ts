/**
 * Finds the first page of a fold, for clients and HTTP. A complete fold gets every record of its stream that its
 * snapshot lacks, or fails. A stream that was trimmed therefore needs a snapshot.
 *
 * Retention removes a prefix of the partition, and leaves no trace of the streams that it had. A stream that looks new
 * may be years old. So only these facts count, and without one the stream may be incomplete:
 *
 *   - nothing was ever removed from the partition;
 *   - only `trimDeleted` has trimmed the topic;
 *   - the partition still has the marker that created the stream, or that deleted its predecessor.
 *
 * A snapshot is only a cache. Nodes forget deletions, so a snapshot counts only if the stream still has the snapshot's
 * last record, or was trimmed exactly up to it. Otherwise the fold starts again.
 */
import { type CursorParts, isPartOfStream } from './cursor.ts';
import { LogError } from './errors.ts';
import type { SeenLog } from './messages.ts';
import type { DecodedRecord } from './records.ts';
import { markerOf, originalOf } from './streams.ts';
import type { Retention, TopicInfo } from './topics.ts';

export interface FoldPage {
  /** The start of the partition, or of what a trim has left of the stream if that is later. */
  readonly earliest: number;
  readonly fromOffset: number;
  readonly seen: SeenLog | undefined;
  first(): DecodedRecord | undefined;
}

/** A reader with `seen` has read everything below `offset`. Unlike a new reader, it gets the stream's deletion. */
export interface FoldPosition {
  readonly offset: number;
  readonly seen: SeenLog | undefined;
}

/** One stream. Every read is linearizable. */
export interface FoldLog<Page extends FoldPage> {
  readonly topic: string;
  readonly partition: number;
  readonly stream: string;
  /** Reads a page from a position, or from the start of the stream. */
  page(from: FoldPosition | undefined): Promise<Page>;
  /** Like page(), but reads as little as possible. */
  peek(from: FoldPosition | undefined): Promise<FoldPage>;
  /** The first offset of the partition. */
  start(): Promise<number>;
  /** Whether keepsLiveRecords() holds for the topic, according to a catalog that is newer than the trim to `start`. */
  hasKeptLiveRecords(start: number): Promise<boolean>;
}

export interface FoldStart<Page> {
  readonly page: Page;
  /** The page follows the snapshot. Otherwise it is the start of the stream. */
  readonly isResumed: boolean;
}

const LIMITS = ['maxAgeMs', 'maxBytes', 'maxRecords', 'settled'] as const;

/** The retention setting that removes records of existing streams, if there is one. */
export function limitIn(retention: Retention): keyof Retention | undefined {
  return LIMITS.find((name) => retention[name] !== undefined);
}

/** Whether all trims of the topic were those of `trimDeleted`. */
export function keepsLiveRecords({ retention, hasLostRecords }: TopicInfo): boolean {
  return retention.trimDeleted === true && limitIn(retention) === undefined && hasLostRecords !== true;
}

/**
 * Refuses complete folds before the first record is lost, while the application can still be corrected.
 * @throws LogError INVALID
 */
export function expectFoldable(topic: string, retention: Retention): void {
  const limit = limitIn(retention);
  if (limit === undefined) return;
  const what = `A fold needs all records of its stream, but retention.${limit} of topic "${topic}" removes old ones.`;
  const remedy = 'Remove that limit, and free space with streamIdleMs and trimDeleted';
  throw new LogError('INVALID', `${what} ${remedy}, or set complete to false.`, { details: { topic } });
}

/**
 * @param snapshot The cursor of an earlier fold.
 * @throws LogError TRIMMED if a complete fold would miss records.
 */
export async function beginFold<Page extends FoldPage>(
  log: FoldLog<Page>,
  snapshot: CursorParts | undefined,
  isComplete: boolean,
): Promise<FoldStart<Page>> {
  const position = snapshot?.get(log.partition);
  const mayResume = position !== undefined && position.offset > 0 && isPartOfStream(position, log.stream);
  const resumed = mayResume ? await pageAfter(log, position) : undefined;
  if (resumed !== undefined) return { page: resumed, isResumed: true };
  const page = await log.page(undefined);
  if (isComplete && page.earliest > 0) await expectWhole(log, page, snapshot !== undefined);
  return { page, isResumed: false };
}

/** Returns the page after a snapshot, or undefined if the snapshot is outdated. */
async function pageAfter<Page extends FoldPage>(log: FoldLog<Page>, from: FoldPosition): Promise<Page | undefined> {
  const version = from.offset - 1;
  // Only the first of these reads makes the node check that the log still has the timeline of the last record.
  const [page, last] = await Promise.all([
    log.page(from).catch(unlessGone),
    log.peek({ ...from, offset: version }).catch(unlessGone),
  ]);
  if (page === undefined || markerIn(page) === 'delete') return undefined;
  if (last !== undefined) return last.first()?.offset === version && markerIn(last) !== 'delete' ? page : undefined;
  if (page.earliest !== from.offset) return undefined;
  // A stream that has replaced the snapshot's stream begins after the deletion, and so after this offset.
  const isTrimmedHere = page.earliest > (await log.start()) || (await log.peek(undefined)).fromOffset === from.offset;
  return isTrimmedHere ? page : undefined;
}

function unlessGone(error: unknown): undefined {
  if (LogError.is(error) && ['TRIMMED', 'STALE_TOKEN', 'OUT_OF_RANGE'].includes(error.code)) return undefined;
  throw error;
}

/** The log is asked after the first page was read. A later removal can only make the answer stricter. */
async function expectWhole(log: FoldLog<FoldPage>, page: FoldPage, hadSnapshot: boolean): Promise<void> {
  const { topic, partition, stream } = log;
  const { earliest, fromOffset } = page;
  const details = { topic, partition, earliest };
  const start = await log.start();
  const first = page.first();
  const beginsInLog = async (): Promise<boolean> => {
    const next = await log.peek({ offset: earliest, seen: page.seen });
    return (next.first()?.offset ?? Infinity) <= fromOffset && ['create', 'delete'].includes(markerIn(next) ?? '');
  };
  // `trimDeleted` stops below the start of a trimmed stream, but releases up to 0.12.0 could stop exactly there.
  const mayBeTrimmed = first !== undefined && (earliest > start || (hadSnapshot && fromOffset === earliest));
  if (mayBeTrimmed && !(await beginsInLog())) {
    const snapshot = hadSnapshot ? 'its snapshot is outdated' : 'the fold has no snapshot';
    const what = `Stream "${stream}" is trimmed below offset ${earliest}, and ${snapshot}.`;
    const remedy = 'Fold from the snapshot that was saved before that trim, or set complete to false.';
    throw new LogError('TRIMMED', `${what} ${remedy}`, { details });
  }
  if (start === 0) return;
  // A node has written the marker before relocated records, and has copied only what retention had left.
  const isRelocated = first !== undefined && originalOf(first) !== undefined;
  if (!isRelocated && (earliest > start || (await log.hasKeptLiveRecords(start)) || (await beginsInLog()))) return;
  const what = `Stream "${stream}" may be incomplete: topic "${topic}" has lost its records below offset ${earliest}.`;
  throw new LogError('TRIMMED', `${what} To fold the remaining records, set complete to false.`, { details });
}

function markerIn(page: FoldPage): string | undefined {
  const record = page.first();
  return record && markerOf(record);
}
