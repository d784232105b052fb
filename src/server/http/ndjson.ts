/**
 * An NDJSON body: one record per line, appended while the body still arrives. Lines wait for each other until a batch
 * is full or the first of them has waited for a moment, so that a stream of single lines is in the log while it is
 * open.
 */
import { IncomingMessage } from 'node:http';
import type { Readable } from 'node:stream';
import type { Env } from '../../base/env.ts';
import { isBlankLine, layoutAdvice } from '../../base/json-lines.ts';
import { recordOfJson } from '../../base/record-json.ts';
import { orAfter } from '../../base/waits.ts';
import {
  BATCH_OVERHEAD_BYTES,
  BATCH_RECORDS_MAX,
  LogError,
  type NewRecord,
  RecordBatchBuilder,
  recordBytes,
} from '../../protocol/index.ts';
import { type AppendDependencies, type Appended, checkRecord, RequestAppends, type SealedBatch } from './append.ts';
import { bodyFailure } from './body.ts';
import { parseBody } from './json-body.ts';
import { splitLines } from './ndjson-lines.ts';
import { type AppendTarget, Placement } from './placement.ts';
import { withTrace } from './trace.ts';

/** Size at which lines are appended: large enough for a good flush, small enough to overlap with input. */
const BATCH_BYTES = 1024 * 1024;
/** How long a line waits for more. */
const LINGER_MS = 20;

/** @throws LogError with `appended`, the number of leading records that are in the log, and `line` of the bad one. */
export async function appendNdjson(world: AppendDependencies, target: AppendTarget, body: Readable): Promise<Appended> {
  const appends = new RequestAppends(world, target);
  const waiting = new WaitingLines(world);
  const placement = await Placement.of(world, target).catch((error) => Promise.reject(appends.failed(error)));
  const flush = async (): Promise<void> => {
    if (waiting.count > 0) await appends.append(placement, waiting.take(placement.placedBy));
  };
  const readAll = async (): Promise<void> => {
    // JSON may spell a byte in six (\u0000); base64 takes 4/3.
    const lineBytesMax = 6 * world.recordBytesMax + 65_536;
    let line = 0;
    const chunks = withoutPauses(body, world.env, waiting, flush);
    for await (const texts of splitLines(chunks, lineBytesMax, world.onHalfLine)) {
      for (const text of texts) {
        line++;
        if (isBlankLine(text)) continue;
        const record = atLine(line, () => recordOfLine(world, text));
        const tryAdd = (): boolean => waiting.tryAdd(record, placement.partitionOf(record));
        if (atLine(line, tryAdd)) continue;
        await flush();
        atLine(line, tryAdd);
      }
    }
  };
  try {
    try {
      await readAll();
    } finally {
      // The lines before a bad one are good, and so are those of a client that went away. None wait after an append
      // that failed.
      await flush();
    }
  } catch (error) {
    throw appends.failed(error);
  }
  if (appends.count === 0) throw new LogError('INVALID', 'there is no record in the body');
  return appends.answer();
}

/** Records that wait to be appended: an open batch for each partition. */
class WaitingLines {
  readonly #world: AppendDependencies;
  #open = new Map<number, { readonly indexes: number[]; readonly builder: RecordBatchBuilder }>();
  #bytes = 0;
  /** Records taken so far, of the whole request. */
  #taken = 0;
  count = 0;
  /** The monotonic time at which the first waiting line arrived. */
  sinceMs = 0;

  constructor(world: AppendDependencies) {
    this.#world = world;
  }

  /** Returns false if take() must be called first. It never does while no lines are waiting. */
  tryAdd(record: NewRecord, partition: number): boolean {
    if (this.#bytes >= BATCH_BYTES) return false;
    const { clock } = this.#world.env;
    const open = this.#open.get(partition) ?? { indexes: [], builder: this.#newBuilder(record) };
    const { builder } = open;
    const bytesBefore = builder.bytes;
    if (!builder.tryAdd(record, clock.nowMs())) return false;
    this.#open.set(partition, open);
    this.#bytes += builder.bytes - bytesBefore;
    if (this.count === 0) this.sinceMs = clock.monotonicMs();
    this.count++;
    open.indexes.push(this.#taken++);
    return true;
  }

  take(placedBy: number | undefined): SealedBatch[] {
    const batches = [...this.#open].map(([partition, { indexes, builder }]) => ({
      partition,
      placedBy,
      indexes,
      batch: builder.build(this.#world.crc32c),
    }));
    this.#open = new Map();
    this.#bytes = 0;
    this.count = 0;
    return batches;
  }

  /** A record larger than the usual batch gets one of its own. */
  #newBuilder(record: NewRecord): RecordBatchBuilder {
    const bytes = Math.max(BATCH_BYTES, BATCH_OVERHEAD_BYTES + recordBytes(record));
    return new RecordBatchBuilder({
      bytesMax: Math.min(bytes, this.#world.batchBytesMax),
      recordsMax: BATCH_RECORDS_MAX,
    });
  }
}

/**
 * The body. Calls `flush` once lines have waited for LINGER_MS, also while nothing arrives.
 * @throws LogError that says why the body ended early.
 */
async function* withoutPauses(
  body: Readable,
  { clock, timers }: Env,
  waiting: WaitingLines,
  flush: () => Promise<void>,
): AsyncGenerator<Uint8Array> {
  // A request that is given up stays open: the answer has yet to leave through its socket.
  const destroyOnReturn = !(body instanceof IncomingMessage);
  const chunks = body.iterator({ destroyOnReturn }) as AsyncIterator<Uint8Array>;
  try {
    for (;;) {
      const next = chunks.next();
      if (waiting.count > 0) {
        const leftMs = waiting.sinceMs + LINGER_MS - clock.monotonicMs();
        if (!(await settlesWithin(next, leftMs, timers))) await flush();
      }
      let item: IteratorResult<Uint8Array>;
      try {
        item = await next;
      } catch (error) {
        throw bodyFailure(body, error);
      }
      if (item.done === true) return;
      yield item.value;
    }
  } finally {
    // Not awaited: the iterator ends after its next chunk, which may never come.
    void chunks.return?.();
  }
}

/** Whether `promise` is fulfilled or rejected before the time is over. */
function settlesWithin(promise: Promise<unknown>, ms: number, timers: Env['timers']): Promise<boolean> {
  const settled = (): boolean => true;
  return orAfter(timers, Math.max(0, ms), promise.then(settled, settled), false);
}

function parseLine(text: Uint8Array): NewRecord {
  try {
    return recordOfJson(parseBody(text));
  } catch (cause) {
    const advice = layoutAdvice(text);
    throw advice === undefined ? cause : new LogError('INVALID', advice, { cause });
  }
}

function recordOfLine(world: AppendDependencies, text: Uint8Array): NewRecord {
  const record = parseLine(text);
  checkRecord(world, record);
  return withTrace(world, [record])[0]!;
}

/** What `work` returns. @throws LogError with `line`. */
function atLine<T>(line: number, work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (!LogError.is(error)) throw error;
    throw new LogError(error.code, error.message, { details: { ...error.details, line }, cause: error });
  }
}
