/** A handler that returns `items.map(send)` has not finished its work, although the list is no promise. */
import { isPlainObject, kindOf } from '../../protocol/index.ts';
import { isPromise } from '../records/schema.ts';

/** Promises are found inside this many levels of arrays and plain objects. A result may be large, or contain itself. */
const NESTING_MAX = 2;
/** These objects run their code only when they are iterated. */
const LAZY_KINDS: ReadonlySet<string> = new Set(['Generator', 'AsyncGenerator', 'Iterator Helper']);

/**
 * Waits for the promises in a handler's result like Promise.all(), and replaces each with its value.
 * @returns the result itself if there is nothing to wait for.
 * @throws TypeError for a generator, whose work nothing would start.
 */
export function finishedWork(result: unknown): unknown {
  if (isPromise(result)) return Promise.resolve(result).then(finishedWork);
  if (typeof result === 'object' && result !== null && LAZY_KINDS.has(kindOf(result))) {
    throw new TypeError('The handler returned a generator or an iterator, so its work was not done. Use a loop.');
  }
  return hasPromise(result, NESTING_MAX) ? resolved(result, NESTING_MAX) : result;
}

function hasPromise(value: unknown, depth: number): boolean {
  if (typeof value !== 'object' || value === null) return false;
  try {
    if (isPromise(value)) return true;
    if (depth === 0) return false;
    const parts = Array.isArray(value) ? value : isPlainObject(value) ? Object.values(value) : [];
    return parts.some((part) => hasPromise(part, depth - 1));
  } catch {
    // A getter has thrown. That must not fail finished work, and the result is later reported as omitted.
    return false;
  }
}

async function resolved(value: unknown, depth: number): Promise<unknown> {
  if (isPromise(value)) return await finishedWork(value);
  if (!hasPromise(value, depth)) return value;
  if (Array.isArray(value)) return await Promise.all(value.map((item) => resolved(item, depth - 1)));
  const fields = Object.entries(value as object).map(async ([name, field]) => [name, await resolved(field, depth - 1)]);
  return Object.fromEntries(await Promise.all(fields));
}
