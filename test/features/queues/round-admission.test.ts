import { expect, test, vi } from 'vitest';
import { RoundAdmission } from '../../../src/features/queues/leader/options/round-admission.ts';
import type { AdmittedJob } from '../../../src/features/queues/machine/index.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { batchOf } from '../../partition/support/entries.ts';

function setUp() {
  const commands: { before: number; apply(): void; refuse(): void }[] = [];
  const scanner = { below: 0 };
  let jobs: AdmittedJob[] = [];
  const rounds = new RoundAdmission({
    logger: { debug: vi.fn() } as never,
    below: () => scanner.below,
    jobsOf: () => jobs,
    admit: (_, before) =>
      new Promise((resolve, reject) => {
        const apply = () => resolve(void Object.assign(scanner, { below: before }));
        commands.push({ before, apply, refuse: () => reject(new LogError('OVERLOADED')) });
      }),
  });
  /** A round that has appended one record. */
  const round = (first: number, { hasOptions = true, arrived = 1 } = {}) => {
    jobs = hasOptions ? [{ offset: first } as AdmittedJob] : [];
    rounds.join({ first, tail: first + 1, bytes: 0, batches: Array.from({ length: arrived }, () => batchOf(['a'])) });
  };
  return { rounds, round, commands, scanner, proposed: () => commands.map(({ before }) => before) };
}

test('rounds are admitted without waiting for each other, and plain ones need a command only in between', async () => {
  const { rounds, round, commands, proposed } = setUp();
  round(0);
  round(1, { hasOptions: false });
  round(2);
  for (const { apply } of commands) apply();
  await rounds.pending;
  round(3, { hasOptions: false });
  expect(proposed()).toEqual([1, 2, 3]);
});

test('after a refused command, no round is admitted until the scanner has read its records', async () => {
  const { rounds, round, commands, scanner, proposed } = setUp();
  round(0);
  commands[0]!.refuse();
  await rounds.pending;
  round(1);
  scanner.below = 2;
  round(2);
  expect(proposed()).toEqual([1, 3]);
});

test('a round with a repeated or refused batch is left to the scanner, and so are those behind it', () => {
  const { round, proposed } = setUp();
  round(0, { arrived: 2 });
  round(1);
  expect(proposed()).toEqual([]);
});
