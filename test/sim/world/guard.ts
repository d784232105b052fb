/**
 * While a run lasts, everything throws through which real time, randomness or the real event loop could reach the code
 * under test. A run is synchronous, so every caller belongs to it.
 */
import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';

export class Nondeterminism extends Error {
  override readonly name = 'Nondeterminism';
}

/** Objects and their forbidden members. */
function forbidden(): readonly (readonly [object, readonly string[]])[] {
  return [
    [globalThis, ['setTimeout', 'setInterval', 'setImmediate', 'fetch']],
    [process, ['nextTick', 'hrtime']],
    [Date, ['now']],
    [performance, ['now']],
    [Math, ['random']],
    [AbortSignal, ['timeout']],
    [crypto, ['randomBytes', 'randomUUID', 'randomInt', 'randomFill', 'scrypt', 'pbkdf2', 'hkdf']],
    [Object.getPrototypeOf(globalThis.crypto), ['randomUUID', 'getRandomValues']],
    [Object.getPrototypeOf(globalThis.crypto.subtle), ['digest', 'sign', 'verify', 'encrypt', 'decrypt']],
  ];
}

/** Runs `work` while all of the above throws. */
export function guarded<T>(work: () => T): T {
  const restores: (() => void)[] = [];
  try {
    for (const [owner, names] of forbidden()) {
      for (const name of names) restores.push(forbid(owner, name));
    }
    syncBuiltinESMExports();
    return work();
  } finally {
    for (const restore of restores) restore();
    syncBuiltinESMExports();
  }
}

function forbid(owner: object, name: string): () => void {
  const own = Object.getOwnPropertyDescriptor(owner, name);
  const trap = (): never => {
    throw new Nondeterminism(`${name} was called in a simulation: use the interfaces of src/base/env.ts`);
  };
  Object.defineProperty(owner, name, { value: trap, configurable: true, writable: true });
  return () => {
    if (own === undefined) delete (owner as Record<string, unknown>)[name];
    else Object.defineProperty(owner, name, own);
  };
}
