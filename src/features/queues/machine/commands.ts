/** Byte layouts of the work queue commands. A new command needs a new tag and a feature level. */
import { MalformedBytes } from '../../../base/byte-fields.ts';
import {
  encode,
  flag,
  floored,
  type Layout,
  list,
  readWhole,
  struct,
  text,
  union,
  varint,
  type WithFloor,
} from '../../../machines/index.ts';
import { EXPORTED_STATES, type FinishedJobs, JOB_OUTCOMES } from '../../../protocol/index.ts';
import { ADMITTED_JOB } from './admission-commands.ts';
import { FILTERED_LIST } from './enqueues.ts';
import type { OffsetRange } from './offset-set.ts';
import { NAME_HASH, OPTION_ROWS } from './option-rows.ts';
import { STANDING } from './standing.ts';
import type {
  Adopted,
  Barrier,
  CarriedJob,
  CompletedJob,
  DeadLetterRef,
  DeferredJob,
  GrantedJob,
  ImportedJob,
  ImportedStanding,
  ParkedJob,
  PendingJobs,
  QueueCommand,
  Settlement,
  WantedRange,
} from './types.ts';

export const WORKER_ID: Layout<string> = { write: (to, id) => to.hex(id, 16), read: (from) => from.hex(16) };

const range: Layout<OffsetRange> = {
  write(writer, { first, last }) {
    writer.varint(first);
    writer.varint(last - first);
  },
  read(reader) {
    const first = reader.varint();
    return { first, last: first + reader.varint() };
  },
};

const wanted: Layout<WantedRange> = {
  write(writer, value) {
    range.write(writer, value);
    writer.varint(value.keyHash);
    writer.varint(value.after + 1);
  },
  read(reader) {
    const { first, last } = range.read(reader);
    return { first, last, keyHash: reader.varint(), after: reader.varint() - 1 };
  },
};

export const RANGES: Layout<readonly OffsetRange[]> = list(varint, range);
export const NAMES: Layout<readonly string[]> = list(varint, text);

/** The empty name stands for `false`. */
export const LETTER_TOPIC: Layout<string | false> = {
  write: (writer, name) => text.write(writer, name || ''),
  read: (reader) => text.read(reader) || false,
};

const barrier = { tails: list(varint, varint), isPassed: flag };
export const BARRIER: Layout<Barrier> = struct<Barrier>(barrier);
export const CUTS: Layout<readonly Barrier[]> = list(varint, BARRIER);

const copy = struct<DeadLetterRef>({ group: varint, offset: varint });
const dead = struct<Adopted>({ offset: varint, timeMs: varint, deliveries: varint, share: varint, copy, reason: text });
const granted = list(varint, struct<GrantedJob>({ offset: varint, grant: varint }));
const deferred = struct<DeferredJob>({ offset: varint, dueMs: varint, keyHash: varint });
const carried = list(varint, struct<CarriedJob>({ offset: varint, keyHash: varint, appendTimeMs: varint }));
const scanned = { secret: NAME_HASH, before: varint, namesMax: varint, jobs: list(varint, ADMITTED_JOB) };
const batch = { queue: text, target: varint, epoch: varint, sequence: varint };

const optionalCopy: Layout<DeadLetterRef | undefined> = {
  write(writer, value) {
    flag.write(writer, value !== undefined);
    if (value !== undefined) copy.write(writer, value);
  },
  read: (reader) => (flag.read(reader) ? copy.read(reader) : undefined),
};

function oneOf<T>(values: readonly T[], problem: string): Layout<T> {
  return {
    write: (writer, value) => writer.u8(values.indexOf(value)),
    read(reader) {
      const value = values[reader.u8()];
      if (value === undefined) throw new MalformedBytes(problem);
      return value;
    },
  };
}

/** The bits of a pending row's outcome that announce its optional fields. Only feature level 12 sets them. */
const [HAS_START, HAS_USER, IS_REPLACED, IS_MOVED, IS_EXPIRED] = [0x80, 0x40, 0x20, 0x10, 0x08];
const FINISHED_REST = struct<Omit<FinishedJobs, 'first' | 'last' | 'outcome'>>({
  timeMs: varint,
  deliveries: varint,
  error: text,
  result: text,
  progress: text,
});

export const FINISHED_JOBS: Layout<PendingJobs> = {
  write(writer, row) {
    writer.varint(row.first);
    writer.varint(row.last);
    const flags = (row.isReplaced ? IS_REPLACED : 0) | (row.isMoved ? IS_MOVED : 0) | (row.isExpired ? IS_EXPIRED : 0);
    const cause = (row.canceledBy === undefined ? 0 : HAS_USER) | flags;
    writer.u8(JOB_OUTCOMES.indexOf(row.outcome) | (row.startedMs === undefined ? 0 : HAS_START) | cause);
    FINISHED_REST.write(writer, row);
    if (row.startedMs !== undefined) writer.varint(row.startedMs);
    if (row.canceledBy !== undefined) text.write(writer, row.canceledBy);
  },
  read(reader) {
    const [first, last, bits] = [reader.varint(), reader.varint(), reader.u8()];
    const outcome = JOB_OUTCOMES[bits & ~(HAS_START | HAS_USER | IS_REPLACED | IS_MOVED | IS_EXPIRED)];
    if (outcome === undefined) throw new MalformedBytes('a finished job with an unknown outcome');
    return {
      first,
      last,
      outcome,
      ...FINISHED_REST.read(reader),
      ...((bits & HAS_START) !== 0 && { startedMs: reader.varint() }),
      ...((bits & HAS_USER) !== 0 && { canceledBy: text.read(reader) }),
      ...((bits & IS_REPLACED) !== 0 && { isReplaced: true as const }),
      ...((bits & IS_MOVED) !== 0 && { isMoved: true as const }),
      ...((bits & IS_EXPIRED) !== 0 && { isExpired: true as const }),
    };
  },
};

const imported = struct<ImportedJob>({
  offset: varint,
  state: oneOf(EXPORTED_STATES, 'an imported job in an unknown state'),
  timeMs: varint,
  deliveries: varint,
  losses: varint,
  keyHash: varint,
  copy: optionalCopy,
  error: text,
  worker: text,
  awaits: NAMES,
});

const optionalTime: Layout<number | undefined> = {
  write: (writer, timeMs = -1) => writer.varint(timeMs + 1),
  read(reader) {
    const stored = reader.varint();
    return stored === 0 ? undefined : stored - 1;
  },
};
const standings = list(
  varint,
  struct<ImportedStanding>({
    offset: varint,
    standing: STANDING,
    isDeferred: flag,
    isParked: flag,
    readyMs: optionalTime,
  }),
);

const optionalPriority: Layout<number | undefined> = {
  write: (writer, priority = -1) => writer.u8(priority + 1),
  read(reader) {
    const stored = reader.u8();
    return stored === 0 ? undefined : stored - 1;
  },
};

const settlement = union<Settlement>((tag) => `settlement ${tag} of a work queue`, {
  ack: [0, {}],
  retry: [1, { dueMs: varint }],
  reject: [2, { reason: text }],
  return: [3, {}],
  postpone: [4, { dueMs: varint }],
  fail: [5, { dueMs: varint, error: text, worker: text }],
  refuse: [6, { reason: text, worker: text }],
  wait: [7, { dueMs: varint, error: text, worker: text }],
  await: [8, { dueMs: varint, error: text, worker: text, names: NAMES }],
  complete: [9, { jobs: list(varint, struct<CompletedJob>({ offset: varint, result: text, progress: text })) }],
  crash: [10, {}],
  unlease: [11, { isDeferred: flag }],
  discard: [12, { isCompleted: flag }],
});

const COMMAND = union<QueueCommand>((tag) => `command ${tag} of a work queue`, {
  open: [1, { queue: text, next: varint }],
  close: [2, { queue: text }],
  take: [3, { queue: text, worker: WORKER_ID, perKey: varint, ranges: list(varint, wanted) }],
  settle: [4, { queue: text, grant: varint, settlement, ranges: RANGES }],
  skip: [5, { queue: text, ranges: RANGES }],
  lose: [6, { queue: text, worker: WORKER_ID }],
  'begin-batch': [7, { ...batch, ranges: RANGES }],
  delivered: [8, batch],
  abort: [9, { queue: text, target: varint, epoch: varint }],
  lost: [10, { queue: text, worker: WORKER_ID, ahead: RANGES }],
  'dead-lettered': [11, { ...batch, copies: RANGES }],
  reopen: [12, { queue: text, to: text, ranges: RANGES }],
  adopt: [13, { queue: text, isLast: flag, dead: list(varint, dead) }],
  used: [14, { queue: text }],
  forget: [15, { queue: text, group: varint, before: varint, ranges: RANGES }],
  import: [16, { queue: text, ranges: RANGES, jobs: list(varint, imported) }],
  barrier: [17, { queue: text, ...barrier }],
  cut: [18, { queue: text, ...barrier }],
  raise: [19, { queue: text, tails: barrier.tails }],
  lease: [20, { queue: text, leaseMs: varint }],
  expire: [21, { queue: text, worker: WORKER_ID, ranges: RANGES }],
  stopped: [22, { queue: text, jobs: granted }],
  listed: [23, { queue: text, sequence: varint, jobs: granted }],
  adjust: [70, { queue: text, grant: varint, priority: optionalPriority, isRestart: flag, ranges: RANGES }],
  'import-standings': [71, { queue: text, jobs: standings }],
  forgive: [72, { queue: text, grant: varint, ranges: RANGES }],
  slot: [100, { queue: text }],
  'pace-keys': [101, { queue: text, intervalMs: varint }],
  'letter-topic': [24, { queue: text, topic: LETTER_TOPIC }],
  narrow: [40, { queue: text, before: varint }],
  level: [41, { queue: text, level: varint }],
  carry: [80, { position: varint, logStart: varint, bytes: varint, replaces: list(varint, varint), jobs: carried }],
  uncarry: [81, { parcel: varint, before: varint }],
  park: [82, { queue: text, jobs: list(varint, struct<ParkedJob>({ offset: varint, keyHash: varint })) }],
  defer: [30, { queue: text, jobs: list(varint, deferred) }],
  replace: [31, { queue: text, ranges: RANGES }],
  delay: [32, { queue: text, offset: varint, dueMs: varint }],
  filtered: [60, { list: FILTERED_LIST }],
  'fence-names': [61, { epoch: varint }],
  admit: [90, scanned],
  readmit: [91, { queueId: varint, queueName: text, ...scanned }],
  review: [92, { offsets: list(varint, varint), evicted: list(varint, varint) }],
  'reset-admitted': [93, { secret: NAME_HASH, before: varint, logStart: varint }],
  'import-admitted': [94, { rows: OPTION_ROWS, skipped: RANGES }],
  recover: [95, { secret: NAME_HASH, namesMax: varint, jobs: scanned.jobs, disputed: list(varint, varint) }],
  'end-import': [96, { secret: NAME_HASH }],
  'keep-names': [97, {}],
  'free-names': [98, { queue: text, grant: varint, ranges: RANGES }],
  configure: [25, { queue: text, hasHistory: flag, catalogIndex: varint }],
  drop: [26, { queue: text, ranges: RANGES }],
  cancel: [110, { queue: text, ranges: RANGES, by: text }],
  recorded: [27, { queue: text, before: varint }],
  'import-outcomes': [
    28,
    { queue: text, unknownBelow: varint, dropped: RANGES, finished: list(varint, FINISHED_JOBS) },
  ],
});

const FLOORED = floored(COMMAND);

export function encodeQueueCommand(command: WithFloor<QueueCommand>): Uint8Array {
  return encode(FLOORED, command);
}

/** @throws UnsupportedEntry for anything that this version does not write. */
export function decodeQueueCommand(bytes: Uint8Array): WithFloor<QueueCommand> {
  return readWhole(bytes, 'a command of a work queue', FLOORED.read);
}
