/**
 * How parties share a limit. A party is charged for all of its own use, and for four fifths of the others' use.
 *
 * So nobody is refused while the total is below the limit, and a single party can use all of it. A second party can
 * then still use a fifth of the limit, a third party a fifth of that, and so on. The total stays below 1.25 times the
 * limit.
 */
import type { Metrics } from './metrics.ts';

const OTHERS_WEIGHT = 0.8;

/** The fraction of a limit that a party has used. @param total The use of all parties, including this one. */
export function usedFraction(own: number, total: number, limit: number): number {
  return (own + OTHERS_WEIGHT * (total - own)) / limit;
}

/** Reports the used fraction of the party that is closest to a limit. docs/sizing.md lists the names. */
export function reportLimit(metrics: Pick<Metrics, 'set'>, limit: string, fraction: number): void {
  metrics.set('logdrive_limit_used_ratio', fraction, { limit });
}

/** The largest of any number of values, or 0. */
export function largestOf(values: Iterable<number>): number {
  let largest = 0;
  for (const value of values) largest = Math.max(largest, value);
  return largest;
}

/** Returns undefined if no value is known. */
export function largestKnown(values: readonly (number | undefined)[]): number | undefined {
  const known = values.filter((value) => value !== undefined);
  return known.length === 0 ? undefined : largestOf(known);
}
