/**
 * Finds out which promises are alternatives in one Promise.any() or Promise.race(). A handler that returns normally
 * after such a race looks the same from outside as one that has swallowed the rejection of a Promise.all(). The
 * difference is in the calls of then(): a race passes one resolve function to all its promises, Promise.all() a
 * different one to each.
 */

/**
 * Adds to `races` the resolve function of each race that the promise, or one derived from it by then(), takes part in.
 */
export function watchRaces<T>(promise: Promise<T>, races: Set<unknown>): Promise<T> {
  const then = (onValue?: (value: T) => unknown, onError?: (error: unknown) => unknown): Promise<unknown> => {
    if (isBuiltIn(onValue)) races.add(onValue);
    return watchRaces(Promise.prototype.then.call(promise, onValue, onError), races);
  };
  // An own `then` property would turn off the fast paths of V8 for all promises of the process.
  return Object.setPrototypeOf(promise, Object.assign(Object.create(Promise.prototype), { then }));
}

/**
 * Resolve functions are anonymous and native. A callback that the application passes to several promises is no race.
 */
function isBuiltIn(callback: unknown): boolean {
  return typeof callback === 'function' && callback.name === '' && /\{\s*\[native code\]\s*\}$/.test(String(callback));
}
