/**
 * Long work in pieces: a generator that yields where it may be left and gone on with later. Who runs it decides whether
 * others get a turn in between; what it makes is the same either way. Pieces are bounded by counts, never by a clock,
 * so that every replica and every replay of a simulation stops at the same places.
 */
import type { Timers } from './env.ts';

/** Items that are sorted at once. */
const RUN = 5_000;
/** Items that are merged in one piece. */
const MERGED = 50_000;

type Compare<T> = (a: T, b: T) => number;

export type Pieces<T> = Generator<undefined, T, undefined>;

/** All pieces one after the other, with a turn for everybody else between two of them. Work of one piece takes none. */
export async function overTurns<T>(work: Pieces<T>, timers: Pick<Timers, 'soon'>): Promise<T> {
  for (;;) {
    const piece = work.next();
    if (piece.done === true) return piece.value;
    await new Promise<void>((resolve) => timers.soon(resolve));
  }
}

/** @returns a function that resolves in a later turn, for one caller after the other: their work is no long turn. */
export function oneATurn(timers: Pick<Timers, 'soon'>): () => Promise<void> {
  let last = Promise.resolve();
  return () => {
    last = last.then(() => new Promise((resolve) => timers.soon(resolve)));
    return last;
  };
}

/** Sorts a million items. Equal ones keep their order. */
export function* sortedInPieces<T>(items: readonly T[], compare: Compare<T>): Pieces<T[]> {
  let runs: T[][] = [];
  for (let at = 0; at < items.length; at += RUN) {
    if (at > 0) yield;
    runs.push(items.slice(at, at + RUN).sort(compare));
  }
  while (runs.length > 1) {
    const merged: T[][] = [];
    for (let at = 0; at < runs.length; at += 2) merged.push(yield* mergedRuns(runs[at]!, runs[at + 1] ?? [], compare));
    runs = merged;
  }
  return runs[0] ?? [];
}

function* mergedRuns<T>(first: readonly T[], second: readonly T[], compare: Compare<T>): Pieces<T[]> {
  // Most lists are in order already.
  if (second.length === 0 || compare(first.at(-1)!, second[0]!) <= 0) {
    yield;
    return first.concat(second);
  }
  const merged: T[] = [];
  let [a, b] = [0, 0];
  while (a < first.length || b < second.length) {
    const isFirst = b === second.length || (a < first.length && compare(first[a]!, second[b]!) <= 0);
    merged.push(isFirst ? first[a++]! : second[b++]!);
    if (merged.length % MERGED === 0) yield;
  }
  return merged;
}
