/**
 * Snapshot format of the queues of a partition. Consecutive records with equal state are stored as one run, so that
 * with 10,000 open records leased at random each takes two or three bytes. Replicas with the same state write the same
 * bytes.
 *
 * Version 1 is a version byte and then, for each queue: name, id, next, ahead, workers, leases, open records and
 * delivery states. Version 2 adds postponed and dead jobs and their errors, and version 3 the names that jobs wait for.
 * Version 4 adds the duration of leases, the removed and replaced jobs, the order barrier, the dead-letter topic
 * and the outcomes. The cuts follow the barrier. Version 5 adds the queue's feature level, and with it the times at
 * which jobs became due and the late outcomes. The admitted jobs, the state of enqueues.ts and the Tokens may precede
 * the queues, and the carried jobs may follow them, each under a name that no queue has.
 *
 * Every version is read, and only the last one is written.
 */
import { ByteReader, ByteWriter, MalformedBytes } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';
import { FIRST_TOKENS, TOKENS, type Tokens, UnsupportedEntry } from '../../../machines/index.ts';
import { READY_TIMES_LEVEL } from '../../../protocol/feature-level.ts';
import type { Admitted } from './admitted.ts';
import { Carried } from './carried.ts';
import { BARRIER, CUTS, LETTER_TOPIC, RANGES, WORKER_ID } from './commands.ts';
import type { Enqueues } from './enqueues.ts';
import { OffsetSet, offsetsOf, rangesOf } from './offset-set.ts';
import { Outcomes } from './outcomes.ts';
import { Queue } from './queue.ts';
import { RemovedJobs } from './removed-jobs.ts';
import type { DeliveryState, OpenRecord } from './types.ts';

const FIRST_VERSION = 1;
const VERSION_WITH_JOBS = 2;
const VERSION_WITH_WAITS = 3;
const VERSION_WITH_LEASES = 4;
const VERSION_WITH_LEVEL = 5;
const ADMITTED = '.admitted';
const ENQUEUES = '.enqueues';
const RAISED_TOKENS = '.tokens';
const CARRIED = '.carried';
/** How many open records are encoded or decoded between two yields. */
const RECORDS_PER_YIELD = 2_000;

/** Flags for the state that keeps the order of keys across partitions. */
const ORDER = { barrier: 1, cuts: 2 } as const;
/** Flags for the optional fields of a run. */
const FLAGS = { length: 1, deliveries: 2, losses: 4, keyHash: 8, due: 16, reason: 32 } as const;

interface Run {
  readonly first: number;
  last: number;
  readonly record: OpenRecord;
}

/** The captured state that the queues of a partition share. A part that is not in use is undefined. */
export interface SharedState {
  readonly carried?: ReturnType<Carried['freeze']> | undefined;
  readonly admitted?: ReturnType<Admitted['freeze']>;
  readonly enqueues?: ReturnType<Enqueues['freeze']>;
  readonly tokens?: Tokens | undefined;
}

interface DecodedState {
  readonly queues: Queue[];
  readonly tokens: Tokens;
  readonly carried?: Carried;
}

export function* encodeState(queues: readonly Queue[], shared: SharedState = {}): Chunked<Uint8Array> {
  const writer = new ByteWriter();
  yield* writeState(writer, queues, shared);
  return writer.finish();
}

export function* writeState(
  writer: ByteWriter,
  queues: readonly Queue[],
  { carried, admitted, enqueues, tokens }: SharedState,
): Chunked<void> {
  const hasSharedState = (carried ?? admitted ?? enqueues ?? tokens) !== undefined;
  // The state before the first command.
  if (queues.length === 0 && !hasSharedState) return;
  writer.u8(VERSION_WITH_LEVEL);
  if (admitted !== undefined) {
    writer.text(ADMITTED);
    yield* admitted(writer);
  }
  if (enqueues !== undefined) {
    writer.text(ENQUEUES);
    yield* enqueues(writer);
  }
  if (tokens !== undefined) {
    writer.text(RAISED_TOKENS);
    TOKENS.write(writer, tokens);
  }
  for (const queue of queues) {
    writer.text(queue.name);
    writer.varint(queue.id);
    writer.varint(queue.next);
    yield* queue.encodeAhead(writer);
    yield* writeOpen(writer, queue.open);
    writeTargets(writer, queue.targets);
    writer.varint(queue.level);
    yield* queue.encodeJobs(writer);
    yield* queue.waits.encode(writer);
    writer.varint(queue.leaseMs);
    queue.removed.encode(writer);
    RANGES.write(writer, rangesOf([...queue.replaced]));
    writer.u8((queue.barrier === undefined ? 0 : ORDER.barrier) | (queue.cuts.length === 0 ? 0 : ORDER.cuts));
    if (queue.barrier !== undefined) BARRIER.write(writer, queue.barrier);
    if (queue.cuts.length > 0) CUTS.write(writer, queue.cuts);
    writer.u8(queue.letterTopic === undefined ? 0 : 1);
    if (queue.letterTopic !== undefined) LETTER_TOPIC.write(writer, queue.letterTopic);
    yield* queue.outcomes.encode(writer);
    if (queue.level >= READY_TIMES_LEVEL) yield* queue.outcomes.late.encode(writer);
  }
  if (carried !== undefined) {
    writer.text(CARRIED);
    yield* carried(writer);
  }
}

/**
 * @param admitted An empty instance, which gets the admitted jobs.
 * @param enqueues An empty instance too.
 * @throws UnsupportedEntry for a state of a newer version.
 */
export function* decodeState(bytes: Uint8Array, admitted: Admitted, enqueues: Enqueues): Chunked<DecodedState> {
  if (bytes.length === 0) return { queues: [], tokens: FIRST_TOKENS };
  const reader = new ByteReader(bytes);
  const version = reader.u8();
  if (version < FIRST_VERSION || version > VERSION_WITH_LEVEL)
    throw new UnsupportedEntry(`a state of work queues of version ${version}`);
  const queues: Queue[] = [];
  let tokens = FIRST_TOKENS;
  while (!reader.isAtEnd) {
    const name = reader.text();
    if (name === ADMITTED || name === ENQUEUES) {
      yield* (name === ADMITTED ? admitted : enqueues).decode(reader);
      continue;
    }
    if (name === RAISED_TOKENS) {
      tokens = TOKENS.read(reader);
      continue;
    }
    if (name === CARRIED) return { queues, tokens, carried: yield* Carried.decode(reader) };
    const id = reader.varint();
    const next = reader.varint();
    const queue = Queue.of(name, id, next, yield* OffsetSet.decode(reader, next));
    yield* readOpen(reader, queue);
    readTargets(reader, queue);
    if (version >= VERSION_WITH_LEVEL) queue.raiseLevel(reader.varint());
    if (version >= VERSION_WITH_JOBS) yield* queue.decodeJobs(reader);
    if (version >= VERSION_WITH_WAITS) yield* queue.decodeWaits(reader);
    if (version >= VERSION_WITH_LEASES) {
      queue.leaseMs = reader.varint();
      queue.removed = RemovedJobs.decode(reader);
      queue.replaced = new Set(offsetsOf(RANGES.read(reader)));
      const order = reader.u8();
      if ((order & ORDER.barrier) !== 0) queue.barrier = BARRIER.read(reader);
      if ((order & ORDER.cuts) !== 0) queue.cuts = CUTS.read(reader);
      if (reader.u8() === 1) queue.letterTopic = LETTER_TOPIC.read(reader);
      queue.outcomes = yield* Outcomes.decode(reader);
      if (queue.level >= READY_TIMES_LEVEL) yield* queue.outcomes.late.decode(reader);
    }
    queues.push(queue);
  }
  return { queues, tokens };
}

/** What the records that one entry leased to one worker have in common. `worker` is undefined once the lease ends. */
interface Lease {
  readonly grant: number;
  readonly worker: string | undefined;
}

function* writeOpen(writer: ByteWriter, open: ReadonlyMap<number, OpenRecord>): Chunked<void> {
  const offsets = [...open.keys()].sort((a, b) => a - b);
  const leases = new Map<string, Lease>();
  for (const { grant, worker } of open.values()) leases.set(leaseKey({ grant, worker }), { grant, worker });
  const workers = [...new Set([...leases.values()].flatMap(({ worker }) => worker ?? []))].sort();
  const workerNumbers = new Map(workers.map((worker, at) => [worker, at + 1]));
  const numberOf = ({ worker }: Lease): number => (worker === undefined ? 0 : workerNumbers.get(worker)!);
  const sorted = [...leases.values()].sort((a, b) => a.grant - b.grant || numberOf(a) - numberOf(b));
  const leaseNumbers = new Map(sorted.map((lease, at) => [leaseKey(lease), at]));
  writer.varint(workers.length);
  for (const worker of workers) WORKER_ID.write(writer, worker);
  writer.varint(sorted.length);
  let before = 0;
  for (const lease of sorted) {
    writer.varint(lease.grant - before);
    writer.varint(numberOf(lease));
    before = lease.grant;
  }
  const runs: Run[] = [];
  for (const [at, offset] of offsets.entries()) {
    const record = open.get(offset)!;
    const run = runs.at(-1);
    if (run?.last === offset - 1 && isSame(run.record, record)) run.last = offset;
    else runs.push({ first: offset, last: offset, record });
    if (at % RECORDS_PER_YIELD === RECORDS_PER_YIELD - 1) yield;
  }
  writer.varint(runs.length);
  let at = 0;
  for (const [number, run] of runs.entries()) {
    writeRun(writer, run, at, leaseNumbers.get(leaseKey(run.record))!);
    at = run.last + 1;
    if (number % RECORDS_PER_YIELD === RECORDS_PER_YIELD - 1) yield;
  }
}

function writeRun(writer: ByteWriter, { first, last, record }: Run, from: number, lease: number): void {
  const { keyHash, deliveries, losses, dueMs, reason } = record;
  const flags =
    (last > first ? FLAGS.length : 0) |
    (deliveries !== 1 ? FLAGS.deliveries : 0) |
    (losses > 0 ? FLAGS.losses : 0) |
    (keyHash !== 0 ? FLAGS.keyHash : 0) |
    (dueMs > 0 ? FLAGS.due : 0) |
    (reason !== undefined ? FLAGS.reason : 0);
  // Most records have no flags and follow the previous one closely.
  writer.varint((first - from) * 2 + (flags === 0 ? 0 : 1));
  if (flags !== 0) writer.u8(flags);
  writer.varint(lease);
  if (last > first) writer.varint(last - first);
  if (deliveries !== 1) writer.varint(deliveries);
  if (losses > 0) writer.varint(losses);
  if (keyHash !== 0) writer.varint(keyHash);
  if (dueMs > 0) writer.varint(dueMs);
  if (reason !== undefined) writer.text(reason);
}

function* readOpen(reader: ByteReader, queue: Queue): Chunked<void> {
  const workers = Array.from({ length: countIn(reader) }, () => WORKER_ID.read(reader));
  let before = 0;
  const leases = Array.from({ length: countIn(reader) }, (): Lease => {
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
    const lease = leases[reader.varint()];
    if (lease === undefined) throw new MalformedBytes('an open record of a lease that is not listed');
    const last = first + (has(FLAGS.length) ? reader.varint() : 0);
    const record: OpenRecord = {
      ...lease,
      deliveries: has(FLAGS.deliveries) ? reader.varint() : 1,
      losses: has(FLAGS.losses) ? reader.varint() : 0,
      keyHash: has(FLAGS.keyHash) ? reader.varint() : 0,
      dueMs: has(FLAGS.due) ? reader.varint() : 0,
      reason: has(FLAGS.reason) ? reader.text() : undefined,
    };
    for (let offset = first; offset <= last; offset += 1) queue.set(offset, record);
    at = last + 1;
    if (number % RECORDS_PER_YIELD === RECORDS_PER_YIELD - 1) yield;
  }
}

function writeTargets(writer: ByteWriter, targets: ReadonlyMap<number, DeliveryState>): void {
  writer.varint(targets.size);
  for (const [target, { epoch, sequence, sinceMs, inFlight = [] }] of [...targets].sort(([a], [b]) => a - b)) {
    for (const number of [target, epoch, sequence, sinceMs]) writer.varint(number);
    RANGES.write(writer, inFlight);
  }
}

function readTargets(reader: ByteReader, queue: Queue): void {
  for (let left = reader.varint(); left > 0; left -= 1) {
    const [target, epoch] = [reader.varint(), reader.varint()];
    const [sequence, sinceMs] = [reader.varint(), reader.varint()];
    const inFlight = RANGES.read(reader);
    queue.restoreTarget(target, { epoch, sequence, sinceMs, inFlight: inFlight.length === 0 ? undefined : inFlight });
  }
}

/** Reads the length of a list, and checks it so that a damaged one cannot cause a large allocation. */
function countIn(reader: ByteReader): number {
  const count = reader.varint();
  if (count > reader.left) throw new MalformedBytes(`a list of ${count} items in ${reader.left} bytes`);
  return count;
}

function leaseKey({ grant, worker = '' }: Lease): string {
  return `${grant} ${worker}`;
}

function isSame(a: OpenRecord, b: OpenRecord): boolean {
  return (
    a === b ||
    (a.grant === b.grant &&
      a.worker === b.worker &&
      a.deliveries === b.deliveries &&
      a.losses === b.losses &&
      a.keyHash === b.keyHash &&
      a.dueMs === b.dueMs &&
      a.reason === b.reason)
  );
}
