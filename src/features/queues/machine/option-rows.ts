/** What the partition knows of a job with options, and its byte layout in commands, snapshots and exports. */
import { MalformedBytes } from '../../../base/byte-fields.ts';
import { flag, type Layout, list, struct, varint } from '../../../machines/index.ts';
import { PRIORITY_MAX } from '../../../protocol/index.ts';

/** The retry options of a job. At least one is defined. */
export interface RetryPolicy {
  readonly maxDeliveries?: number | undefined;
  readonly backoffMs?: readonly number[] | undefined;
}

/** The 128-bit hash of a key and a name. */
export type NameHash = readonly [number, number, number, number];

/**
 * A job that holds no name is `unfinished` or `dead`. The holder of a name is `taken` while it is unfinished, then
 * `kept` for its `keepNameMs`, and then `free`: the name still finds it, but the next job may have the name.
 * After the command `keep-names`, the free name of a dead job is `free-dead` instead.
 */
export const STAGES = ['unfinished', 'dead', 'taken', 'kept', 'free', 'free-dead'] as const;
export type Stage = (typeof STAGES)[number];

export interface OptionRow {
  readonly offset: number;
  readonly priority: number;
  readonly policy: RetryPolicy | undefined;
  /** A job keeps the hash after it has lost the name, so that a redrive can take the name back. */
  readonly name: NameHash | undefined;
  /** The name is the key of the job's record, so that deleting this stream frees it. */
  readonly isNameKey: boolean;
  readonly keepNameMs: number;
  readonly stage: Stage;
  /** The end of the stage `kept`, or of a free name's first day, in ms since the epoch. Otherwise 0. */
  readonly untilMs: number;
}

export function holdsName(stage: Stage): boolean {
  return stage !== 'unfinished' && stage !== 'dead';
}

export function isFreeName(stage: Stage): boolean {
  return stage === 'free' || stage === 'free-dead';
}

export function isSameName(a: NameHash | undefined, b: NameHash): boolean {
  return a !== undefined && a[0] === b[0] && a[1] === b[1] && a[2] === b[2] && a[3] === b[3];
}

export function optional<T>(layout: Layout<T>): Layout<T | undefined> {
  return {
    write(writer, value) {
      flag.write(writer, value !== undefined);
      if (value !== undefined) layout.write(writer, value);
    },
    read: (reader) => (flag.read(reader) ? layout.read(reader) : undefined),
  };
}

export const NAME_HASH: Layout<NameHash> = {
  write(writer, hash) {
    for (const word of hash) writer.u32(word);
  },
  read: (reader) => [reader.u32(), reader.u32(), reader.u32(), reader.u32()],
};

export const RETRY_POLICY: Layout<RetryPolicy> = struct<RetryPolicy>({
  maxDeliveries: optional(varint),
  backoffMs: optional(list(varint, varint)),
});

/** The bits of a row's flags. */
const FLAGS = { stage: 7, hasName: 8, isNameKey: 16 } as const;

/** Rows in offset order. Each policy object is written once, with the first row that has it. */
export const OPTION_ROWS: Layout<readonly OptionRow[]> = {
  write(writer, rows) {
    const numbers = new Map<RetryPolicy | undefined, number>([[undefined, 0]]);
    let next = 0;
    writer.varint(rows.length);
    for (const { offset, priority, policy, name, isNameKey, keepNameMs, stage, untilMs } of rows) {
      writer.varint(offset - next);
      next = offset + 1;
      writer.u8(priority);
      writer.u8(STAGES.indexOf(stage) | (name === undefined ? 0 : FLAGS.hasName) | (isNameKey ? FLAGS.isNameKey : 0));
      writer.varint(numbers.get(policy) ?? numbers.size);
      if (policy !== undefined && !numbers.has(policy)) {
        numbers.set(policy, numbers.size);
        RETRY_POLICY.write(writer, policy);
      }
      if (name === undefined) continue;
      NAME_HASH.write(writer, name);
      writer.varint(keepNameMs);
      writer.varint(untilMs);
    }
  },
  read(reader) {
    const rows: OptionRow[] = [];
    const policies: (RetryPolicy | undefined)[] = [undefined];
    let offset = -1;
    for (let left = reader.varint(); left > 0; left -= 1) {
      offset += reader.varint() + 1;
      const [priority, flags, number] = [reader.u8(), reader.u8(), reader.varint()];
      if (number === policies.length) policies.push(RETRY_POLICY.read(reader));
      const [hasName, isNameKey] = [(flags & FLAGS.hasName) !== 0, (flags & FLAGS.isNameKey) !== 0];
      const stage = STAGES[flags & FLAGS.stage];
      if (stage === undefined || (holdsName(stage) && !hasName) || priority > PRIORITY_MAX || number >= policies.length)
        throw new MalformedBytes('invalid options of a job');
      const name = hasName ? NAME_HASH.read(reader) : undefined;
      const [keepNameMs, untilMs] = hasName ? [reader.varint(), reader.varint()] : [0, 0];
      rows.push({ offset, priority, policy: policies[number], name, isNameKey, keepNameMs, stage, untilMs });
    }
    return rows;
  },
};
