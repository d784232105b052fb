/**
 * Creates the objects of records without object literals, so that V8 always allocates them in the young generation.
 *
 * If a hundred objects from one literal survive one collection, V8 may allocate all later ones in the old generation
 * (pretenuring). The records of one batch are alive together, so a collection during an early batch causes that. Each
 * dead record then keeps its key and value alive until the next full collection, and the process reads a third slower
 * until it ends. V8 keeps no such statistics for constructors, and a library cannot set the flag that a node uses.
 */

/**
 * Returns a constructor whose objects are indistinguishable from those of a literal: their prototype is that of Object.
 * @param assign A function expression that sets the fields of `this`.
 */
export function plainConstructor<T, A extends unknown[]>(
  assign: (this: T, ...fields: A) => void,
): new (
  ...fields: A
) => T {
  assign.prototype = Object.prototype;
  return assign as never;
}

/** The type of `this` in such a function. */
export type Assignable<T> = { -readonly [Name in keyof T]: T[Name] };
