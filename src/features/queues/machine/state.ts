/**
 * The state of the queues of a partition as bytes, for snapshots: neighbours that are equal are one run. With 10,000
 * open records in random hands a record takes two or three bytes. Replicas with the same state write the same bytes.
 *
 *   u8 1, then for each queue: name   id   next   ahead   workers   holds   open records   routes
 *
 * Version 2 also has, for each queue: what is postponed and dead, and why. It is written only with such content, since
 * nodes of earlier versions do not read it. Likewise, version 3 adds the names that jobs wait for.
 */
import { ByteReader, ByteWriter, MalformedBytes } from '../../../base/byte-fields.ts';
import type { Pieces } from '../../../base/pieces.ts';
import { UnsupportedEntry } from '../../../machines/index.ts';
import { RANGES, WORKER_ID } from './commands.ts';
import { OffsetSet } from './offset-set.ts';
import { Queue } from './queue.ts';
import type { OpenRecord, Route } from './types.ts';

const FIRST_VERSION = 1;
const VERSION_WITH_ROWS = 2;
const VERSION_WITH_WAITS = 3;
/** Open records that are encoded or decoded in one piece. */
const PIECE_RECORDS = 2_000;

/** What a run of records has besides offset and grant. */
const FLAGS = { length: 1, deliveries: 2, losses: 4, share: 8, due: 16, reason: 32 } as const;

interface Run {
  readonly first: number;
  last: number;
  readonly record: OpenRecord;
}

export function* encodeState(queues: readonly Queue[]): Pieces<Uint8Array> {
  // The state before the first command.
  if (queues.length === 0) return new Uint8Array(0);
  const writer = new ByteWriter();
  const isNew = queues.some((queue) => queue.isNew);
  const hasWaits = queues.some((queue) => queue.waits.size > 0);
  writer.u8(hasWaits ? VERSION_WITH_WAITS : isNew ? VERSION_WITH_ROWS : FIRST_VERSION);
  for (const queue of queues) {
    writer.text(queue.name);
    writer.varint(queue.id);
    writer.varint(queue.next);
    queue.encodeAhead(writer);
    yield* writeOpen(writer, queue.open);
    writeRoutes(writer, queue.routes);
    if (isNew) yield* queue.encodeRest(writer);
    if (hasWaits) yield* queue.waits.encode(writer);
  }
  return writer.finish();
}

/** @throws UnsupportedEntry for a state of a newer version. */
export function* decodeState(bytes: Uint8Array): Pieces<Queue[]> {
  if (bytes.length === 0) return [];
  const reader = new ByteReader(bytes);
  const version = reader.u8();
  if (version < FIRST_VERSION || version > VERSION_WITH_WAITS)
    throw new UnsupportedEntry(`a state of work queues of version ${version}`);
  const queues: Queue[] = [];
  while (!reader.isAtEnd) {
    const name = reader.text();
    const id = reader.varint();
    const next = reader.varint();
    const queue = Queue.of(name, id, next, OffsetSet.decode(reader, next));
    yield* readOpen(reader, queue);
    readRoutes(reader, queue);
    if (version >= VERSION_WITH_ROWS) yield* queue.decodeRest(reader);
    if (version >= VERSION_WITH_WAITS) yield* queue.decodeWaits(reader);
    queues.push(queue);
  }
  return queues;
}

/** A hold: what records have in common that one entry gave to one worker. Undefined: nobody has them any more. */
interface Hold {
  readonly grant: number;
  readonly worker: string | undefined;
}

function* writeOpen(writer: ByteWriter, open: ReadonlyMap<number, OpenRecord>): Pieces<void> {
  const offsets = [...open.keys()].sort((a, b) => a - b);
  const holds = new Map<string, Hold>();
  for (const { grant, worker } of open.values()) holds.set(holdKey({ grant, worker }), { grant, worker });
  const workers = [...new Set([...holds.values()].flatMap(({ worker }) => worker ?? []))].sort();
  const workerNumbers = new Map(workers.map((worker, at) => [worker, at + 1]));
  const numberOf = ({ worker }: Hold): number => (worker === undefined ? 0 : workerNumbers.get(worker)!);
  const sorted = [...holds.values()].sort((a, b) => a.grant - b.grant || numberOf(a) - numberOf(b));
  const holdNumbers = new Map(sorted.map((hold, at) => [holdKey(hold), at]));
  writer.varint(workers.length);
  for (const worker of workers) WORKER_ID.write(writer, worker);
  writer.varint(sorted.length);
  let before = 0;
  for (const hold of sorted) {
    writer.varint(hold.grant - before);
    writer.varint(numberOf(hold));
    before = hold.grant;
  }
  const runs: Run[] = [];
  for (const [at, offset] of offsets.entries()) {
    const record = open.get(offset)!;
    const run = runs.at(-1);
    if (run?.last === offset - 1 && isSame(run.record, record)) run.last = offset;
    else runs.push({ first: offset, last: offset, record });
    if (at % PIECE_RECORDS === PIECE_RECORDS - 1) yield;
  }
  writer.varint(runs.length);
  let at = 0;
  for (const [number, run] of runs.entries()) {
    writeRun(writer, run, at, holdNumbers.get(holdKey(run.record))!);
    at = run.last + 1;
    if (number % PIECE_RECORDS === PIECE_RECORDS - 1) yield;
  }
}

function writeRun(writer: ByteWriter, { first, last, record }: Run, from: number, hold: number): void {
  const { share, deliveries, losses, dueMs, reason } = record;
  const flags =
    (last > first ? FLAGS.length : 0) |
    (deliveries !== 1 ? FLAGS.deliveries : 0) |
    (losses > 0 ? FLAGS.losses : 0) |
    (share !== 0 ? FLAGS.share : 0) |
    (dueMs > 0 ? FLAGS.due : 0) |
    (reason !== undefined ? FLAGS.reason : 0);
  // Most records have no flags, and stand close to the one before.
  writer.varint((first - from) * 2 + (flags === 0 ? 0 : 1));
  if (flags !== 0) writer.u8(flags);
  writer.varint(hold);
  if (last > first) writer.varint(last - first);
  if (deliveries !== 1) writer.varint(deliveries);
  if (losses > 0) writer.varint(losses);
  if (share !== 0) writer.varint(share);
  if (dueMs > 0) writer.varint(dueMs);
  if (reason !== undefined) writer.text(reason);
}

function* readOpen(reader: ByteReader, queue: Queue): Pieces<void> {
  const workers = Array.from({ length: countIn(reader) }, () => WORKER_ID.read(reader));
  let before = 0;
  const holds = Array.from({ length: countIn(reader) }, (): Hold => {
    before += reader.varint();
    return { grant: before, worker: workers[reader.varint() - 1] };
  });
  let at = 0;
  const runs = reader.varint();
  for (let number = 0; number < runs; number += 1) {
    const start = reader.varint();
    const first = at + Math.floor(start / 2);
    const flags = start % 2 === 0 ? 0 : reader.u8();
    const has = (flag: number): boolean => (flags & flag) !== 0;
    const hold = holds[reader.varint()];
    if (hold === undefined) throw new MalformedBytes('an open record of a hold that is not listed');
    const last = first + (has(FLAGS.length) ? reader.varint() : 0);
    const record: OpenRecord = {
      ...hold,
      deliveries: has(FLAGS.deliveries) ? reader.varint() : 1,
      losses: has(FLAGS.losses) ? reader.varint() : 0,
      share: has(FLAGS.share) ? reader.varint() : 0,
      dueMs: has(FLAGS.due) ? reader.varint() : 0,
      reason: has(FLAGS.reason) ? reader.text() : undefined,
    };
    for (let offset = first; offset <= last; offset += 1) queue.set(offset, record);
    at = last + 1;
    if (number % PIECE_RECORDS === PIECE_RECORDS - 1) yield;
  }
}

function writeRoutes(writer: ByteWriter, routes: ReadonlyMap<number, Route>): void {
  writer.varint(routes.size);
  for (const [target, { epoch, sequence, sinceMs, lot = [] }] of [...routes].sort(([a], [b]) => a - b)) {
    for (const number of [target, epoch, sequence, sinceMs]) writer.varint(number);
    RANGES.write(writer, lot);
  }
}

function readRoutes(reader: ByteReader, queue: Queue): void {
  for (let left = reader.varint(); left > 0; left -= 1) {
    const [target, epoch] = [reader.varint(), reader.varint()];
    const [sequence, sinceMs] = [reader.varint(), reader.varint()];
    const lot = RANGES.read(reader);
    queue.setRoute(target, { epoch, sequence, sinceMs, lot: lot.length === 0 ? undefined : lot });
  }
}

/** Of a list whose items take bytes: a wrong one must not make room. */
function countIn(reader: ByteReader): number {
  const count = reader.varint();
  if (count > reader.left) throw new MalformedBytes(`a list of ${count} items in ${reader.left} bytes`);
  return count;
}

function holdKey({ grant, worker = '' }: Hold): string {
  return `${grant} ${worker}`;
}

function isSame(a: OpenRecord, b: OpenRecord): boolean {
  return (
    a === b ||
    (a.grant === b.grant &&
      a.worker === b.worker &&
      a.deliveries === b.deliveries &&
      a.losses === b.losses &&
      a.share === b.share &&
      a.dueMs === b.dueMs &&
      a.reason === b.reason)
  );
}
