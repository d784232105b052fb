/** The golden files of the home. Each line has the kind of a command, its bytes, and the snapshot after it. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { expect } from 'vitest';
import { TransactionMachine } from '../../../../src/features/transactions/machine/index.ts';
import { restoreMachine } from '../../../machines/support/machine-bytes.ts';
import { expectStoredState } from '../../support/golden-states.ts';

export interface GoldenStep {
  readonly kind: string;
  readonly command: Uint8Array;
  readonly state: Uint8Array;
}

export function expectGolden(version: number, steps: readonly GoldenStep[]): void {
  const hexOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
  const path = new URL(`../../../golden/machines/transactions.v${version}.txt`, import.meta.url);
  if (process.env.LOGDRIVE_UPDATE_GOLDEN === '1' && !existsSync(path))
    writeFileSync(
      path,
      steps.map(({ kind, command, state }) => `${kind} ${hexOf(command)} ${hexOf(state)}\n`).join(''),
    );
  const lines = readFileSync(path, 'utf8').split('\n').slice(0, -1);
  const stored = lines.map((line) => line.split(' '));
  expect(steps.map(({ kind, command }) => [kind, hexOf(command)])).toEqual(stored.map((line) => line.slice(0, 2)));
  for (const [at, { state }] of steps.entries()) {
    const machine = new TransactionMachine();
    restoreMachine(machine, state);
    expectStoredState(machine, new Uint8Array(Buffer.from(stored[at]![2]!, 'hex')), new TransactionMachine());
  }
}
