/** BullMQ's calls as data, and the forms in which applications pass their values. */
import { inspect } from 'node:util';

/**
 * `queue` and `job` call a method. A job is `#NAME` if its id is automatic, and otherwise its id. `take` calls
 * getNextJob() of the worker with those options.
 */
export type Call =
  | readonly [on: 'queue', method: string, ...args: unknown[]]
  | readonly [on: 'job', method: string, job: string, ...args: unknown[]]
  | readonly [on: 'worker', method: 'take', options: object];

/** Each copy of `value` in which one number or boolean is text, null or Infinity, or one option's text is not text. */
export function variantsOf<T>(value: T, isOption = false): T[] {
  if (typeof value === 'number' || typeof value === 'boolean') return [String(value), null, Infinity] as T[];
  if (typeof value === 'string') return (isOption ? [7, null, Infinity] : []) as T[];
  if (Array.isArray(value)) return value.flatMap((item, at) => variantsOf(item).map((one) => value.with(at, one) as T));
  return Object.entries(value ?? {}).flatMap(([key, item]) => {
    // The comparison identifies a job by its name.
    if (key === 'data' || (key === 'name' && 'data' in (value as object))) return [];
    const others = [...variantsOf(item, true), ...(typeof item === 'object' ? [null] : [])];
    return others.map((one) => ({ ...value, [key]: one }));
  });
}

export function show([on, method, ...args]: Call): string {
  const shown = args.map((arg) => inspect(arg, { depth: null, breakLength: Infinity, compact: true }));
  return `${on}.${method}(${shown.join(', ')})`;
}
