/** Remembers the locks that each login has asked for, to tell an owner's release from the breaking of a lock. */
import type { FieldsOf } from '../../protocol/index.ts';
import type { Permissions } from './permissions.ts';

/** Owners whose session expires never release their lock. Above this number, a login's oldest entry is forgotten. */
const LOCKS_MAX = 16_384;

type Claim = FieldsOf<'releaseLock'>;

export class OwnLocks {
  readonly #claims = new WeakMap<Permissions, Set<string>>();

  add(caller: Permissions, claim: Claim): void {
    const claims = this.#claims.get(caller) ?? new Set();
    this.#claims.set(caller, claims.add(keyOf(claim)));
    if (claims.size > LOCKS_MAX) claims.delete(claims.values().next().value!);
  }

  /** @returns whether the caller had asked for this lock as this owner. */
  remove(caller: Permissions, claim: Claim): boolean {
    return this.#claims.get(caller)?.delete(keyOf(claim)) ?? false;
  }
}

function keyOf({ lock, owner }: Claim): string {
  return JSON.stringify([lock, owner]);
}
