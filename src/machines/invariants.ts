/**
 * Assertions of state machines. They run in production, and a broken one stops every replica at the same entry. An
 * invariant must therefore hold after any sequence of commands, and cost no more than the change that it checks.
 */
import assert from 'node:assert';

/** Returns undefined when the invariant holds, else the values that break it. */
export type Invariant<Change> = (change: Change) => string | undefined;

/** @throws AssertionError for the first broken invariant. */
export function assertEach<Change>(subject: string, invariants: readonly Invariant<Change>[], change: Change): void {
  for (const invariant of invariants) {
    const breach = invariant(change);
    if (breach !== undefined) assert.fail(`${subject}: ${invariant.name} is broken: ${breach}`);
  }
}
