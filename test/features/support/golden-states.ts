/** Compares a state machine with the snapshot in a golden file, which may have an earlier version. */
import { expect } from 'vitest';
import type { StateMachine } from '../../../src/machines/machine.ts';
import { encodeMachine, restoreMachine } from '../../machines/support/machine-bytes.ts';

/**
 * Expects that the snapshot means the state of `machine`. A snapshot of the version that is written must have its
 * bytes.
 * @param copy An empty machine, which gets the stored state.
 */
export function expectStoredState(machine: StateMachine, stored: Uint8Array, copy: StateMachine): void {
  const written = encodeMachine(machine);
  restoreMachine(copy, stored);
  expect(encodeMachine(copy)).toEqual(written);
  if (stored[0] === written[0]) expect([...written]).toEqual([...stored]);
}
