/**
 * Long work in chunks: a generator that yields wherever it may be suspended. The caller decides whether to yield to the
 * event loop there; the result is the same either way. Chunks are bounded by counts, never by a clock, so that every
 * replica and every replay of a simulation is suspended at the same points.
 */
import type { Timers } from './env.ts';
import { endOfTick } from './waits.ts';

/** The number of items that are sorted in one chunk. */
const RUN = 5_000;
/** The number of items that are merged in one chunk. */
const MERGED = 50_000;

type Compare<T> = (a: T, b: T) => number;

export type Chunked<T> = Generator<undefined, T, undefined>;

/** Runs all chunks, and yields to the event loop between two of them. */
export async function runInChunks<T>(work: Chunked<T>, timers: Pick<Timers, 'soon'>): Promise<T> {
  for (;;) {
    const chunk = work.next();
    if (chunk.done === true) return chunk.value;
    await endOfTick(timers);
  }
}

/** Returns a function that resumes one caller per event-loop tick, so that their work never adds up to a long tick. */
export function onePerTick(timers: Pick<Timers, 'soon'>): () => Promise<void> {
  let last = Promise.resolve();
  return () => {
    last = last.then(() => endOfTick(timers));
    return last;
  };
}

/** Sorts a long list in chunks. The sort is stable. */
export function* sortedInChunks<T>(items: readonly T[], compare: Compare<T>): Chunked<T[]> {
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

function* mergedRuns<T>(first: readonly T[], second: readonly T[], compare: Compare<T>): Chunked<T[]> {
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
