/**
 * Lists the streams of a topic over all partitions, the most recently written first. Each partition has its own in this
 * order, so a page takes the newest of them again and again, and reads on where a partition has no more rows.
 *
 * The cursor has for each partition where its next row is, and then for each its tail when the list began: a stream
 * that is written to meanwhile keeps its place. 0.2.0 knows the first half alone.
 */

import type { Env } from '../../base/env.ts';
import { askAll, type SendOptions } from '../../broker/leader-requests.ts';
import type { AnswerOf, CallOf } from '../../cluster/index.ts';
import type { CatalogPartition } from '../../machines/index.ts';
import type { ListedStream as LedStream } from '../../partition/index.ts';
import {
  type FieldsOf,
  type ListedStream,
  LogError,
  type MissingPartition,
  partitionOfKey,
  type ResultOf,
  STREAMS_PER_PAGE_MAX,
} from '../../protocol/index.ts';

export interface StreamListsParts {
  readonly env: Pick<Env, 'clock'>;
  /** Whether each node takes a cursor with tails. */
  readonly mayHaveTails: () => boolean;
  readonly ask: (call: CallOf<'streams'>, deadlineMs: number, options: SendOptions) => Promise<AnswerOf<'streams'>>;
}

/** The list of one partition. */
interface Source {
  readonly placed: CatalogPartition;
  /** The next row is below it. 0: there is none. */
  before: number;
  /** The tail when the list began. Undefined: it begins now. */
  end: number | undefined;
  /** Read, and not shown yet. */
  rows: LedStream[];
  /** `before` once these are shown. */
  behind: number;
  /** How many rows to read next. */
  max: number;
}

export const STREAMS_PER_PAGE = 100;
const CURSOR = /^\d+(-\d+)*$/;
/** Rows that are read of each partition, beside twice its share of the page. */
const SPARE_ROWS = 10;

export async function listStreams(
  partitions: readonly CatalogPartition[],
  { max = STREAMS_PER_PAGE, after, partial = false }: FieldsOf<'listStreams'>,
  parts: StreamListsParts,
): Promise<ResultOf<'listStreams'>> {
  if (max > STREAMS_PER_PAGE_MAX) throw new LogError('INVALID', `max is at most ${STREAMS_PER_PAGE_MAX}, not ${max}.`);
  const sources = sourcesAt(after, partitions, Math.min(max, Math.ceil((2 * max) / partitions.length) + SPARE_ROWS));
  const streams: ListedStream[] = [];
  const missing: MissingPartition[] = [];
  let open: readonly Source[] = sources;
  while (streams.length < max) {
    const unread = open.filter(({ rows, before }) => rows.length === 0 && before > 0);
    if (unread.length > 0) {
      const placed = unread.map((source) => source.placed);
      const found = await askAll(placed, parts.env, partial, ({ partition }, ...limits) =>
        readOn(sources[partition]!, partitions.length, (call) => parts.ask(call, ...limits)),
      );
      missing.push(...found.missing);
      // The next page begins there where this one did.
      open = open.filter(({ placed }) => !found.missing.some(({ partition }) => partition === placed.partition));
      continue;
    }
    const newest = newestOf(open);
    if (newest === undefined) break;
    const { last, ...stream } = newest.rows.shift()!;
    newest.before = newest.rows.length === 0 ? newest.behind : last;
    streams.push({ partition: newest.placed.partition, ...stream });
  }
  const incomplete = missing.length > 0 && { missing: missing.sort((a, b) => a.partition - b.partition) };
  if (open.every(({ before }) => before === 0)) return { streams, ...incomplete };
  const tails = parts.mayHaveTails() ? sources.map(({ end = Number.MAX_SAFE_INTEGER }) => end) : [];
  return { streams, next: [...sources.map(({ before }) => before), ...tails].join('-'), ...incomplete };
}

function sourcesAt(after: string | undefined, partitions: readonly CatalogPartition[], max: number): readonly Source[] {
  const cursor = after === undefined ? [] : after.split('-').map(Number);
  const isOfTopic = [1, 2].some((halves) => cursor.length === halves * partitions.length);
  if (after !== undefined && !(CURSOR.test(after) && isOfTopic && cursor.every(Number.isSafeInteger))) {
    throw new LogError('INVALID', 'after is the `next` of an earlier page of the same topic.');
  }
  return partitions.map((placed, at) => {
    const before = cursor[at] ?? Number.MAX_SAFE_INTEGER;
    return { placed, before, end: cursor[partitions.length + at], rows: [], behind: before, max };
  });
}

async function readOn(
  source: Source,
  partitions: number,
  ask: (call: CallOf<'streams'>) => Promise<AnswerOf<'streams'>>,
): Promise<void> {
  const { placed, before, end, max } = source;
  const answer = await ask({ groupId: placed.groupId, before, end, max });
  const { listed = [] } = answer;
  // 0.2.0 names no next page. It leaves out what was trimmed, so that only an empty page is the last one.
  const next = answer.next ?? (answer.end === undefined ? (listed.at(-1)?.last ?? 0) : 0);
  // 0.2.0 took records into partitions where nobody finds their streams.
  source.rows = listed.filter(({ stream }) => partitionOfKey(Buffer.from(stream), partitions) === placed.partition);
  source.behind = next;
  if (source.rows.length === 0) source.before = next;
  source.end = answer.end;
  source.max = Math.min(2 * max, STREAMS_PER_PAGE_MAX);
}

function newestOf(sources: readonly Source[]): Source | undefined {
  let newest: Source | undefined;
  for (const source of sources) {
    const row = source.rows[0];
    if (row !== undefined && (newest === undefined || isNewer(row, newest.rows[0]!))) newest = source;
  }
  return newest;
}

function isNewer(a: LedStream, b: LedStream): boolean {
  return a.writtenAtMs === b.writtenAtMs ? a.last > b.last : a.writtenAtMs > b.writtenAtMs;
}
