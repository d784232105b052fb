/**
 * Records for later: what was sent from one partition of `.later`. The records themselves wait in its log, and the
 * state has a row for each target, none for a record. src/features/later says why each record arrives once.
 */
import { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Pieces } from '../../../base/pieces.ts';
import { type AppliedAt, type FrozenState, type StateMachine, UnsupportedEntry } from '../../../machines/index.ts';
import { decodeLaterCommand, readDue, readLot, writeDue, writeLot } from './commands.ts';
import type { Due, LaterCommand, LaterOutcome, Sent, Way } from './types.ts';

const VERSION = 1;
export const MINUTE_MS = 60_000;
const NEW: Way = { epoch: 0, sequence: 0, sinceMs: 0, sent: [] };

export function minuteOf(dueMs: number): number {
  return Math.floor(dueMs / MINUTE_MS);
}

/** Whether records at this place were sent, or dropped. */
export function isSent({ sent }: Pick<Way, 'sent'>, due: Due): boolean {
  return sent.some(({ before, last }) => due.id < before && !isAfter(due, last));
}

export function isAfter(a: Due, b: Due): boolean {
  return a.dueMs > b.dueMs || (a.dueMs === b.dueMs && a.id > b.id);
}

export class Later implements StateMachine {
  /** By the Raft group of the target. Rows are replaced, never changed. */
  #ways = new Map<number, Way>();
  #firstMinute = 0;
  #rewinds = 0;

  /** How often the clock went back. */
  get rewinds(): number {
    return this.#rewinds;
  }

  /** Nothing is left in the minutes before it. 0: nothing was ever accepted. */
  get firstMinute(): number {
    return this.#firstMinute;
  }

  way(target: number): Way {
    return this.#ways.get(target) ?? NEW;
  }

  /** Whether anything was ever sent there, or is under way. */
  has(target: number): boolean {
    return this.#ways.has(target);
  }

  get targets(): Iterable<number> {
    return this.#ways.keys();
  }

  /** The latest due time of what was sent, or is under way, since the clock last went back. */
  get latestMs(): number {
    let latest = 0;
    for (const { sent, lot } of this.#ways.values()) {
      for (const { before, last } of lot === undefined ? sent : [...sent, lot]) {
        if (before === Number.POSITIVE_INFINITY) latest = Math.max(latest, last.dueMs);
      }
    }
    return latest;
  }

  apply(command: unknown, { appendTimeMs }: AppliedAt): LaterOutcome {
    return this.#perform(decodeLaterCommand(command as Uint8Array), appendTimeMs);
  }

  #perform(command: LaterCommand, nowMs: number): LaterOutcome {
    if (command.kind === 'pass') {
      this.#pass(command.minute);
      return true;
    }
    if (command.kind === 'rewind') {
      this.#rewind(command.before, command.minute);
      return true;
    }
    const { target } = command;
    const way = this.way(target);
    if ('rewinds' in command && (command.rewinds !== this.#rewinds || way.lot !== undefined)) return false;
    switch (command.kind) {
      case 'lot': {
        const { epoch, sequence, places, records, last } = command;
        const isNext = epoch > way.epoch ? sequence === 0 : epoch === way.epoch && sequence === way.sequence;
        if (!isNext) return false;
        this.#ways.set(target, {
          ...way,
          epoch,
          sequence,
          sinceMs: nowMs,
          lot: { places, records, last, before: Number.POSITIVE_INFINITY },
        });
        return true;
      }
      case 'relayed': {
        const { lot, epoch, sequence } = way;
        // Again, or late.
        if (lot === undefined || epoch !== command.epoch || sequence !== command.sequence) return false;
        const next = { epoch, sequence: sequence + lot.records, sinceMs: nowMs };
        this.#ways.set(target, { ...next, sent: joined(way.sent, lot) });
        return true;
      }
      case 'recall': {
        const { epoch } = command;
        const sequence = epoch > way.epoch ? 0 : way.sequence;
        this.#ways.set(target, { epoch: Math.max(epoch, way.epoch), sequence, sinceMs: nowMs, sent: way.sent });
        return true;
      }
      case 'drop': {
        const { dueMs, id } = command;
        this.#ways.set(target, {
          ...way,
          sent: joined(way.sent, { before: Number.POSITIVE_INFINITY, last: { dueMs, id } }),
        });
        return true;
      }
      case 'forget':
        this.#ways.delete(target);
        return true;
      default:
        return command satisfies never;
    }
  }

  #pass(minute: number): void {
    this.#firstMinute = Math.max(this.#firstMinute, minute);
    // What was sent before the clock went back can no longer be mistaken for something that waits.
    for (const [target, way] of this.#ways) {
      const sent = way.sent.filter(
        ({ before, last }) => before === Number.POSITIVE_INFINITY || minuteOf(last.dueMs) >= minute,
      );
      if (sent.length < way.sent.length) this.#ways.set(target, { ...way, sent });
    }
  }

  #rewind(before: number, minute: number): void {
    this.#rewinds += 1;
    this.#firstMinute = this.#firstMinute === 0 ? minute : Math.min(this.#firstMinute, minute);
    const bounded = <T extends Sent>(one: T): T => ({ ...one, before: Math.min(one.before, before) });
    for (const [target, way] of this.#ways) {
      this.#ways.set(target, { ...way, lot: way.lot && bounded(way.lot), sent: way.sent.map(bounded) });
    }
  }

  freeze(): FrozenState {
    const [ways, numbers] = [new Map(this.#ways), [this.#firstMinute, this.#rewinds]];
    return { encode: () => encodeState(ways, numbers) };
  }

  *decode(bytes: Uint8Array): Pieces<() => void> {
    const ways = new Map<number, Way>();
    const reader = new ByteReader(bytes);
    let [firstMinute, rewinds] = [0, 0];
    if (bytes.length > 0) {
      const version = reader.u8();
      if (version !== VERSION) throw new UnsupportedEntry(`a state of records for later of version ${version}`);
      [firstMinute, rewinds] = [reader.varint(), reader.varint()];
    }
    while (!reader.isAtEnd) {
      const [target, epoch, sequence, sinceMs] = [reader.varint(), reader.varint(), reader.varint(), reader.varint()];
      const lot = reader.u8() === 1 ? { ...readLot(reader), before: readBound(reader) } : undefined;
      const sent: Sent[] = [];
      for (let left = reader.varint(); left > 0; left -= 1) {
        sent.push({ before: readBound(reader), last: readDue(reader) });
      }
      ways.set(target, { epoch, sequence, sinceMs, lot, sent });
      yield;
    }
    return () => {
      this.#ways = ways;
      this.#firstMinute = firstMinute;
      this.#rewinds = rewinds;
    };
  }
}

/** Without those that say nothing more. */
function joined(sent: readonly Sent[], { before, last }: Sent): readonly Sent[] {
  return [...sent.filter((one) => one.before > before || isAfter(one.last, last)), { before, last }];
}

function* encodeState(ways: ReadonlyMap<number, Way>, numbers: readonly number[]): Pieces<Uint8Array> {
  // The state before the first command.
  if (ways.size === 0 && numbers.every((number) => number === 0)) return new Uint8Array(0);
  const writer = new ByteWriter();
  writer.u8(VERSION);
  for (const number of numbers) writer.varint(number);
  for (const [target, { epoch, sequence, sinceMs, lot, sent }] of [...ways].sort(([a], [b]) => a - b)) {
    for (const number of [target, epoch, sequence, sinceMs]) writer.varint(number);
    writer.u8(lot === undefined ? 0 : 1);
    if (lot !== undefined) {
      writeLot(writer, lot);
      writeBound(writer, lot);
    }
    writer.varint(sent.length);
    for (const one of sent) {
      writeBound(writer, one);
      writeDue(writer, one.last);
    }
    yield;
  }
  return writer.finish();
}

function writeBound(writer: ByteWriter, { before }: Pick<Sent, 'before'>): void {
  writer.varint(before === Number.POSITIVE_INFINITY ? 0 : before + 1);
}

function readBound(reader: ByteReader): number {
  const bound = reader.varint();
  return bound === 0 ? Number.POSITIVE_INFINITY : bound - 1;
}
