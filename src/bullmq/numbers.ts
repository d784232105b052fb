/** Numbers as applications pass them. Redis converts text itself, and JSON would store `Infinity` as null. */
import { LogError } from '../client/index.ts';
import { DAY_MS } from './timing.ts';

/** The longest time that a node accepts for a delay or a name. */
export const DURATION_MS_MAX: number = 3_650 * DAY_MS;

/** @returns undefined unless the value is a number, or the text of one. */
export function numberOf(given: unknown): number | undefined {
  const number = typeof given === 'string' && given.trim() !== '' ? Number(given) : given;
  return typeof number === 'number' && !Number.isNaN(number) ? withoutInfinity(number) : undefined;
}

/** Whole milliseconds, from 0 to ten years. @throws LogError INVALID */
export function durationOf(what: string, given: unknown): number {
  const ms = numberOf(given ?? 0);
  if (ms === undefined) throw new LogError('INVALID', `${what} is a number of milliseconds, not "${given}".`);
  return Math.max(0, Math.min(Math.ceil(ms), DURATION_MS_MAX));
}

/** Copies options, and replaces `Infinity` at any depth. */
export function withoutInfinity<T>(value: T): T {
  if (value === Number.POSITIVE_INFINITY) return Number.MAX_SAFE_INTEGER as T;
  if (typeof value !== 'object' || value?.constructor !== Object) return value;
  const result = { ...value };
  for (const name in result) result[name] = withoutInfinity(result[name]);
  return result;
}
