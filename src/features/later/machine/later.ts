/**
 * The state machine of one partition of `.later`: the progress of the delivery to each target. The delayed records
 * themselves are in the log, so the state has one row per target and none per record.
 */
import { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';
import { type AppliedAt, type FrozenState, type StateMachine, UnsupportedEntry } from '../../../machines/index.ts';
import { DUE, decodeLaterCommand, IN_FLIGHT_BATCH } from './commands.ts';
import type { DeliveryState, Due, LaterCommand, LaterOutcome, Watermark } from './types.ts';

const VERSION = 1;
export const BUCKET_MS = 60_000;
const INITIAL: DeliveryState = { epoch: 0, sequence: 0, sinceMs: 0, watermarks: [] };

/** A time bucket holds the batches that are due in one minute, and is numbered in minutes since the epoch. */
export function bucketAt(dueMs: number): number {
  return Math.floor(dueMs / BUCKET_MS);
}

/** Whether the batch at this position was delivered in order, or dropped. */
export function isDelivered({ watermarks }: Pick<DeliveryState, 'watermarks'>, due: Due): boolean {
  return watermarks.some(({ before, last }) => due.id < before && !isAfter(due, last));
}

export function isAfter(a: Due, b: Due): boolean {
  return a.dueMs > b.dueMs || (a.dueMs === b.dueMs && a.id > b.id);
}

export class LaterMachine implements StateMachine {
  /** The delivery states, by the Raft group of the target. Rows are replaced, never mutated. */
  #states = new Map<number, DeliveryState>();
  #firstBucket = 0;
  #rewinds = 0;

  /** How often the clock went back. */
  get rewinds(): number {
    return this.#rewinds;
  }

  /** The first bucket that may hold records, or 0 if nothing was ever accepted. */
  get firstBucket(): number {
    return this.#firstBucket;
  }

  stateOf(target: number): DeliveryState {
    return this.#states.get(target) ?? INITIAL;
  }

  /** Whether anything was ever sent to the target. */
  has(target: number): boolean {
    return this.#states.has(target);
  }

  get targets(): Iterable<number> {
    return this.#states.keys();
  }

  /** The latest due time that was delivered or is in flight since the clock last went back. */
  get latestMs(): number {
    let latest = 0;
    for (const { watermarks, inFlight } of this.#states.values()) {
      for (const { before, last } of inFlight === undefined ? watermarks : [...watermarks, inFlight]) {
        if (before === Number.POSITIVE_INFINITY) latest = Math.max(latest, last.dueMs);
      }
    }
    return latest;
  }

  apply(command: unknown, { appendTimeMs }: AppliedAt): LaterOutcome {
    return this.#perform(decodeLaterCommand(command as Uint8Array), appendTimeMs);
  }

  #perform(command: LaterCommand, nowMs: number): LaterOutcome {
    if (command.kind === 'advance') {
      this.#advance(command.bucket);
      return true;
    }
    if (command.kind === 'rewind') {
      this.#rewind(command.before, command.bucket);
      return true;
    }
    const { target } = command;
    const state = this.stateOf(target);
    if ('rewinds' in command && (command.rewinds !== this.#rewinds || state.inFlight !== undefined)) return false;
    switch (command.kind) {
      case 'begin-batch': {
        const { epoch, sequence, offsets, records, last } = command;
        const isNext = epoch > state.epoch ? sequence === 0 : epoch === state.epoch && sequence === state.sequence;
        if (!isNext) return false;
        this.#states.set(target, {
          ...state,
          epoch,
          sequence,
          sinceMs: nowMs,
          inFlight: { offsets, records, last, before: Number.POSITIVE_INFINITY },
        });
        return true;
      }
      case 'delivered': {
        const { inFlight, epoch, sequence } = state;
        // The command is a repeat, or comes from an earlier leader.
        if (inFlight === undefined || epoch !== command.epoch || sequence !== command.sequence) return false;
        const next = { epoch, sequence: sequence + inFlight.records, sinceMs: nowMs };
        this.#states.set(target, { ...next, watermarks: withWatermark(state.watermarks, inFlight) });
        return true;
      }
      case 'abort': {
        const { epoch } = command;
        const sequence = epoch > state.epoch ? 0 : state.sequence;
        this.#states.set(target, {
          epoch: Math.max(epoch, state.epoch),
          sequence,
          sinceMs: nowMs,
          watermarks: state.watermarks,
        });
        return true;
      }
      case 'drop': {
        const { dueMs, id } = command;
        this.#states.set(target, {
          ...state,
          watermarks: withWatermark(state.watermarks, { before: Number.POSITIVE_INFINITY, last: { dueMs, id } }),
        });
        return true;
      }
      case 'forget':
        this.#states.delete(target);
        return true;
      default:
        return command satisfies never;
    }
  }

  #advance(bucket: number): void {
    this.#firstBucket = Math.max(this.#firstBucket, bucket);
    // A watermark from before a rewind covers nothing once its buckets are empty.
    for (const [target, state] of this.#states) {
      const watermarks = state.watermarks.filter(
        ({ before, last }) => before === Number.POSITIVE_INFINITY || bucketAt(last.dueMs) >= bucket,
      );
      if (watermarks.length < state.watermarks.length) this.#states.set(target, { ...state, watermarks });
    }
  }

  #rewind(before: number, bucket: number): void {
    this.#rewinds += 1;
    this.#firstBucket = this.#firstBucket === 0 ? bucket : Math.min(this.#firstBucket, bucket);
    const bounded = <T extends Watermark>(one: T): T => ({ ...one, before: Math.min(one.before, before) });
    for (const [target, state] of this.#states) {
      this.#states.set(target, {
        ...state,
        inFlight: state.inFlight && bounded(state.inFlight),
        watermarks: state.watermarks.map(bounded),
      });
    }
  }

  freeze(): FrozenState {
    const [states, numbers] = [new Map(this.#states), [this.#firstBucket, this.#rewinds]];
    return { encode: () => encodeState(states, numbers) };
  }

  *decode(bytes: Uint8Array): Chunked<() => void> {
    const states = new Map<number, DeliveryState>();
    const reader = new ByteReader(bytes);
    let [firstBucket, rewinds] = [0, 0];
    if (bytes.length > 0) {
      const version = reader.u8();
      if (version !== VERSION) throw new UnsupportedEntry(`a state of delayed records of version ${version}`);
      [firstBucket, rewinds] = [reader.varint(), reader.varint()];
    }
    while (!reader.isAtEnd) {
      const [target, epoch, sequence, sinceMs] = [reader.varint(), reader.varint(), reader.varint(), reader.varint()];
      const inFlight = reader.u8() === 1 ? { ...IN_FLIGHT_BATCH.read(reader), before: readBound(reader) } : undefined;
      const watermarks: Watermark[] = [];
      for (let left = reader.varint(); left > 0; left -= 1) {
        watermarks.push({ before: readBound(reader), last: DUE.read(reader) });
      }
      states.set(target, { epoch, sequence, sinceMs, inFlight, watermarks });
      yield;
    }
    return () => {
      this.#states = states;
      this.#firstBucket = firstBucket;
      this.#rewinds = rewinds;
    };
  }
}

/** Adds a watermark, and removes those that it covers. */
function withWatermark(watermarks: readonly Watermark[], { before, last }: Watermark): readonly Watermark[] {
  return [...watermarks.filter((one) => one.before > before || isAfter(one.last, last)), { before, last }];
}

function* encodeState(states: ReadonlyMap<number, DeliveryState>, numbers: readonly number[]): Chunked<Uint8Array> {
  // The state before the first command.
  if (states.size === 0 && numbers.every((number) => number === 0)) return new Uint8Array(0);
  const writer = new ByteWriter();
  writer.u8(VERSION);
  for (const number of numbers) writer.varint(number);
  for (const [target, { epoch, sequence, sinceMs, inFlight, watermarks }] of [...states].sort(([a], [b]) => a - b)) {
    for (const number of [target, epoch, sequence, sinceMs]) writer.varint(number);
    writer.u8(inFlight === undefined ? 0 : 1);
    if (inFlight !== undefined) {
      IN_FLIGHT_BATCH.write(writer, inFlight);
      writeBound(writer, inFlight);
    }
    writer.varint(watermarks.length);
    for (const one of watermarks) {
      writeBound(writer, one);
      DUE.write(writer, one.last);
    }
    yield;
  }
  return writer.finish();
}

function writeBound(writer: ByteWriter, { before }: Pick<Watermark, 'before'>): void {
  writer.varint(before === Number.POSITIVE_INFINITY ? 0 : before + 1);
}

function readBound(reader: ByteReader): number {
  const bound = reader.varint();
  return bound === 0 ? Number.POSITIVE_INFINITY : bound - 1;
}
