/** Formats rates for people. */

const UNITS = [
  ['second', 1],
  ['minute', 60],
  ['hour', 3_600],
  ['day', 86_400],
] as const;

/** A rate in the shortest unit that makes it a whole number, or else at least 1. */
export function readableRate(perSecond: number): { readonly count: number; readonly unit: (typeof UNITS)[number][0] } {
  if (Number.isInteger(perSecond)) return { count: perSecond, unit: 'second' };
  const rates = UNITS.map(([unit, seconds]) => ({ count: Number((perSecond * seconds).toPrecision(9)), unit }));
  return rates.find(({ count }) => Number.isInteger(count)) ?? rates.find(({ count }) => count >= 1) ?? rates.at(-1)!;
}
