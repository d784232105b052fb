/** Start positions of reads, as applications pass them, and their checks. */

import { momentOf } from '../../base/times.ts';
import { LogError, shown, type StartAt as WireStartAt } from '../../protocol/index.ts';

/** Where reading starts. */
export type StartAt =
  | 'earliest'
  /** The tail when the subscription starts: only later records. */
  | 'latest'
  | { readonly offset: number }
  /** The first record appended at or after this time. */
  | { readonly timestamp: number | Date }
  /** This many records before the tail, or 'earliest' if there are fewer. */
  | { readonly last: number };

/** The `cursor` of a subscription or a read: a position that names its log. Save it as it is. */
export type Cursor = string & {};

/** A subscription's `position`, or a copy of it as entries or as an object, possibly parsed from JSON. */
export type SavedPosition =
  | ReadonlyMap<number, number>
  | Readonly<Record<string, number>>
  | readonly (readonly [partition: number, offset: number])[];

/** Next offsets by partition; undefined if `from` is a start position for all partitions. @throws LogError INVALID */
export function savedPosition(from: StartAt | SavedPosition): ReadonlyMap<number, number> | undefined {
  if (typeof from !== 'object' || from === null) return undefined;
  const isList = Symbol.iterator in from;
  const names = isList ? [] : Object.keys(from);
  if (!isList && names.some((name) => !/^\d+$/.test(name))) return undefined;
  const entries = isList ? [...(from as Iterable<readonly [number, number]>)] : Object.entries(from);
  return new Map(
    entries.map((entry) => {
      const [partition, offset] = Array.isArray(entry) ? entry : [];
      return [
        checkedCount(isList ? partition : Number(partition), 'A partition of a saved position'),
        checkedCount(offset, `The saved position in partition ${partition}`),
      ];
    }),
  );
}

/** @throws LogError INVALID for anything else than the five kinds. */
export function wireStartAt(start: StartAt): WireStartAt {
  if (start === 'earliest' || start === 'latest') return { kind: start };
  if (typeof start === 'object' && start !== null && Object.keys(start).length === 1) {
    if ('offset' in start) return { kind: 'offset', offset: checkedCount(start.offset, 'An offset') };
    if ('last' in start) return { kind: 'last', count: checkedCount(start.last, 'The number of last records') };
    if ('timestamp' in start) {
      return { kind: 'timestamp', timestampMs: checkedCount(momentOf(start.timestamp), 'A timestamp') };
    }
  }
  throw new LogError('INVALID', "A start is 'earliest', 'latest', { offset }, { timestamp } or { last }.");
}

/** `last` counts from the tail at which reading ends: the tail of the node may have moved since. */
export function startBefore(
  { earliest, tail }: { readonly earliest: number; readonly tail: number },
  start: WireStartAt,
): WireStartAt {
  if (start.kind !== 'last') return start;
  const offset = tail - start.count;
  return offset > earliest ? { kind: 'offset', offset } : { kind: 'earliest' };
}

/** @throws LogError INVALID for anything but an integer from 0 to 2^53 - 1. */
export function checkedCount(value: unknown, what: string): number {
  if (Number.isSafeInteger(value) && (value as number) >= 0) return value as number;
  throw new LogError('INVALID', `${what} is an integer from 0 to 2^53 - 1, not ${shown(value)}.`);
}
