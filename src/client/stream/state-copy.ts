/**
 * Copies the state of a fold, so that a step or a command may change it in place.
 *
 * Invariant: the copy shares no object with the original, except those that were passed to `onKept`. Unlike
 * structuredClone(), it never turns an instance of a class into a plain object.
 */
import { isPlainObject, kindOf } from '../../protocol/index.ts';

/** @param onKept Called for each object that cannot be copied, because it may have private fields or closures. */
export function copyOfState<S>(state: S, onKept?: (kept: object) => void): S {
  if (typeof state !== 'object' || state === null) return state;
  const copies = new Map<object, object>();
  const copyOf = (value: unknown): unknown => {
    if (typeof value !== 'object' || value === null) return value;
    const copy = copies.get(value) ?? shellOf(value);
    if (copy === undefined) onKept?.(value);
    else copies.set(value, copy);
    return copy ?? value;
  };
  const result = copyOf(state) as S;
  // The loop also visits the entries that it adds, so a deep state needs no deep stack.
  for (const [original, copy] of copies) {
    if (copy instanceof Map) {
      for (const [key, value] of original as Map<unknown, unknown>) copy.set(copyOf(key), copyOf(value));
    } else if (copy instanceof Set) {
      for (const value of original as Set<unknown>) copy.add(copyOf(value));
    } else if (!(copy instanceof Uint8Array)) {
      const fields = copy as Record<PropertyKey, unknown>;
      for (const key of Reflect.ownKeys(fields)) fields[key] = copyOf(fields[key]);
    }
  }
  return result;
}

/** Returns an empty Map or Set, a shallow copy of other data, or undefined for an object that is not just data. */
function shellOf(value: object): object | undefined {
  const prototype = Object.getPrototypeOf(value) as object | null;
  if (isPlainObject(value)) return hasCode(value) ? undefined : Object.setPrototypeOf({ ...value }, prototype);
  if (value instanceof Uint8Array) return Uint8Array.prototype.slice.call(value);
  // The names match for a built-in class of any realm, but not for its subclasses.
  const kind = kindOf(value);
  if (kind !== prototype?.constructor?.name) return undefined;
  if (kind === 'Array') return Object.assign(new Array((value as unknown[]).length), value);
  if (kind === 'Map') return new Map();
  if (kind === 'Set') return new Set();
  return kind === 'Date' ? new Date(value as Date) : undefined;
}

function hasCode(object: object): boolean {
  // Object.getOwnPropertyDescriptors() would take longer than the rest of the copy.
  return Object.getOwnPropertyNames(object).some((name) => {
    const field = Object.getOwnPropertyDescriptor(object, name)!;
    return !('value' in field) || typeof field.value === 'function';
  });
}
