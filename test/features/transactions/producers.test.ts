/** The formats, epochs and limits of Kafka's producers in a home, with a log in memory. */
// @module-tag slow

import { expect, test } from 'vitest';
import type { RemovalClock } from '../../../src/broker/nodes/removal-clock.ts';
import { Home } from '../../../src/features/transactions/home.ts';
import { awaitsRoom, HOME_BYTES_MAX } from '../../../src/features/transactions/limits.ts';
import {
  COMMAND,
  type Command,
  successorOf,
  TransactionMachine,
} from '../../../src/features/transactions/machine/index.ts';
import { assertProducerChange } from '../../../src/features/transactions/machine/invariants.ts';
import { forgettable, MEMORY_BYTES_MAX, refusalByLimits } from '../../../src/features/transactions/producer-limits.ts';
import { encode, NO_CLAIM } from '../../../src/machines/index.ts';
import type { ParcelLog } from '../../../src/node/index.ts';
import { encodeMachine, restoreMachine } from '../../machines/support/machine-bytes.ts';
import { expectGolden } from './support/golden.ts';

const WRITER = { id: 'shop', producerId: 7, epoch: 0 };
const INIT = { kind: 'init', ...WRITER, producerId: 0, timeoutMs: 60_000, freshId: 7 } as const;
const OPEN = { kind: 'open', ...WRITER } as const;
const STAGE = { kind: 'stage', ...WRITER, target: 5, count: 2, bytes: 90, sequence: 0 } as const;
const ROW = { topicId: 1, partition: 2, next: 9, term: 0, grant: 0, from: 0, note: 'é', isSaved: false };
const CLAIM = { kind: 'claim', ...WRITER, claim: { group: 'g', consumer: 'm', generation: 3, rows: [ROW] } } as const;
const COMMIT = { kind: 'end', ...WRITER, isCommit: true, opened: 0 } as const;
const CONCLUDE = { kind: 'conclude', slot: 0, serial: 1_000, verdict: 'held' } as const;
const NEVER = { isExpired: () => false } as unknown as RemovalClock;

function led(keptBytes = 0) {
  const machine = new TransactionMachine();
  let index = 0;
  const apply = (command: Command) => machine.apply(encode(COMMAND, command), { index: ++index, appendTimeMs: 1_000 });
  const home = new Home({ groupId: 9, partition: 0 }, machine, { bytesFrom: () => keptBytes } as unknown as ParcelLog);
  return { machine, home, apply };
}

const OF_VERSION_2: readonly Command[] = [
  ...[INIT, OPEN, STAGE, { ...STAGE, sequence: 2 }, { ...STAGE, target: 6 }, CLAIM, COMMIT],
  { kind: 'commit', parts: [STAGE], claim: { ...NO_CLAIM, group: 'native' } },
  { kind: 'drop', slot: 0, serial: 1_000, targets: [6] },
  CONCLUDE,
  { kind: 'finish', slot: 1, serial: 1_000 },
  { ...INIT, ...WRITER },
  COMMIT,
  { ...STAGE, epoch: 2 },
  { kind: 'expire', id: 'shop', opened: 14 },
  { kind: 'forget', id: 'shop', opened: 14 },
];
const OF_VERSION_3: readonly Command[] = [
  { ...INIT, kind: 'init-as', user: '0123456789abcdef' },
  STAGE,
  { kind: 'undo', ...WRITER, opened: 2 },
  { kind: 'add', ...WRITER, heard: 3, targets: [5, 0] },
  { ...STAGE, sequence: 2 },
  CLAIM,
  { ...COMMIT, opened: 4 },
  CONCLUDE,
  { kind: 'add', ...WRITER, heard: 4, targets: [6] },
  { kind: 'add', ...WRITER, heard: 0, targets: [5] },
  { kind: 'undo', ...WRITER, opened: 9 },
  { kind: 'forget', id: 'shop', opened: 11 },
];

/** A changed file is a new format, not an update: nodes of different versions apply the same log. */
test.each([
  [2, OF_VERSION_2],
  [3, OF_VERSION_3],
])('the commands and states of version %i keep their meaning, also after a snapshot', (version, commands) => {
  const { machine, apply } = led();
  const factsOf = (of: TransactionMachine) => [encodeMachine(of), of.keepIndex, of.producers.memoryBytes];
  const steps = commands.map((command, at) => {
    const replica = new TransactionMachine();
    restoreMachine(replica, encodeMachine(machine));
    const bytes = encode(COMMAND, command);
    expect(replica.apply(bytes, { index: at + 1, appendTimeMs: 1_000 })).toEqual(apply(command));
    expect(factsOf(replica)).toEqual(factsOf(machine));
    return { kind: command.kind, command: bytes, state: encodeMachine(machine) };
  });
  expect(machine.producers.memoryBytes).toBe(0);
  expectGolden(version, steps);
});

test('a snapshot has the producers of its moment, and the parcels of an open transaction stay', () => {
  const { machine, apply } = led();
  for (const command of [INIT, STAGE]) apply(command);
  const [frozen, bytes] = [machine.freeze(), encodeMachine(machine)];
  apply({ ...STAGE, sequence: 2 });
  expect(encodeMachine({ freeze: () => frozen } as TransactionMachine)).toEqual(bytes);
  expect(encodeMachine(machine)).not.toEqual(bytes);
  expect(machine.keepIndex).toBe(2);
  apply({ ...COMMIT, isCommit: false });
  expect(machine.keepIndex).toBeUndefined();
});

test('after the last epoch, a producer continues under a derived id', () => {
  const { apply } = led();
  let writer = { ...WRITER, ...apply(INIT) };
  while (writer.epoch < 32_766) writer = { ...writer, ...apply(INIT) };
  expect(apply({ ...COMMIT, ...writer, isCommit: false })).toEqual({});
  expect(successorOf(writer)).toEqual({ producerId: 8, epoch: 0 });
  expect(apply({ ...STAGE, ...successorOf(writer) }).part).toMatchObject({ sequence: 0 });
  expect(apply({ ...STAGE, ...writer })).toEqual({ refusal: 'unknown' });
});

test('a request without a producer id gets no kept verdict', () => {
  const { apply } = led();
  apply(INIT);
  expect(apply({ ...COMMIT, producerId: 0 })).toEqual({ refusal: 'unknown' });
});

test('an epoch with too many floors opens no further transaction, and still repeats its commit', () => {
  const { apply } = led();
  const rows = Array.from({ length: 50_001 }, (_, partition) => ({ ...ROW, partition }));
  for (const command of [INIT, { ...CLAIM, claim: { ...CLAIM.claim, rows } }, COMMIT, CONCLUDE]) apply(command);
  expect([apply(OPEN), apply(COMMIT)]).toEqual([{ refusal: 'refused' }, {}]);
});

test('a home above its byte limit lets no request open a transaction, and lets an open one commit', () => {
  const { home, machine, apply } = led(HOME_BYTES_MAX + 1);
  for (const command of [INIT, { ...INIT, id: 'other' }, STAGE]) apply(command);
  const refusalsOf = (id: string) => [OPEN, STAGE, CLAIM].map((request) => refusalByLimits(home, { ...request, id }));
  expect([refusalsOf('other'), refusalsOf('shop')]).toEqual([Array(3).fill('busy'), Array(3).fill(undefined)]);
  expect(awaitsRoom(home, { running: new Set() }, machine.producers.all.get('shop')!)).toBe(false);
});

test.each([
  [{ ...STAGE, bytes: 2 ** 30 + 1 }, STAGE],
  [{ ...CLAIM, claim: { ...CLAIM.claim, rows: [{ ...ROW, note: 'x'.repeat(2 ** 20) }] } }, COMMIT],
  [CLAIM, { ...CLAIM, claim: { ...CLAIM.claim, rows: [{ ...ROW, note: 'x'.repeat(2 ** 20 - 100) }] } }],
  [INIT, { ...CLAIM, claim: { ...CLAIM.claim, rows: [{ ...ROW, note: 'x'.repeat(2 ** 20) }] } }],
])('the size of a transaction is limited (%#)', (first, second) => {
  const { home, apply } = led();
  for (const command of [INIT, first]) apply(command);
  expect(refusalByLimits(home, second)).toBe('too-large');
});

test('a crowded home forgets the ids that were idle longest, and never an open transaction', () => {
  const { home, machine, apply } = led();
  const large = (at: number): string => `${at}`.padEnd(1024 * 1024);
  for (const command of [INIT, STAGE]) apply(command);
  expect([forgettable(home, NEVER), forgettable(home, { isExpired: () => true } as never)]).toEqual([[], []]);
  for (let at = 0; at < 65; at += 1) apply({ ...INIT, id: large(at) });
  expect([{ ...INIT, id: 'new' }, INIT, STAGE].map((request) => refusalByLimits(home, request))).toEqual([
    'busy',
    undefined,
    'too-large',
  ]);
  for (const command of forgettable(home, NEVER)) apply(command);
  expect([...machine.producers.all.keys()].slice(0, 2).map((id) => id.trim())).toEqual(['shop', '34']);
  expect(machine.producers.memoryBytes).toBeLessThanOrEqual(MEMORY_BYTES_MAX);
  expect(forgettable(home, { isExpired: () => true } as never)).toHaveLength(31);
});

test('a crowded home forgets the oldest ids of the user who has the most', () => {
  const { home, machine, apply } = led();
  const initAs = (user: string, at: number) =>
    apply({ ...INIT, kind: 'init-as', id: `${user}${at}`.padEnd(2 ** 20), user });
  for (const [user, count] of Object.entries({ a: 3, b: 20, c: 16 }))
    for (let at = 0; at < count; at += 1) initAs(user, at);
  const due = forgettable(home, NEVER);
  expect(due.map((command) => 'id' in command && command.id.trim()).join(' ')).toBe('b0 b1 b2 b3 b4 c0 b5 c1');
  for (const command of due) apply(command);
  expect(machine.producers.memoryBytes).toBeLessThanOrEqual(MEMORY_BYTES_MAX);
});

test('a claim without rows refuses another consumer with an abortable error', () => {
  const { apply } = led();
  for (const command of [INIT, { ...CLAIM, claim: { ...CLAIM.claim, rows: [] } }]) apply(command);
  expect(apply({ ...CLAIM, claim: { ...CLAIM.claim, consumer: 'other' } })).toEqual({ refusal: 'refused' });
});

test('large open transactions make a home forget no other id', () => {
  const { home, machine, apply } = led();
  const claim = { ...CLAIM.claim, rows: [{ ...ROW, note: 'x'.repeat(1_000_000) }] };
  for (let at = 0; at < 40; at += 1) for (const each of [INIT, { ...CLAIM, claim }]) apply({ ...each, id: `${at}` });
  apply(INIT);
  expect(machine.producers.memoryBytes).toBeGreaterThan(MEMORY_BYTES_MAX);
  expect(forgettable(home, NEVER)).toEqual([]);
});

test('a late timeout, or a late decision to forget an id, spares a later transaction', () => {
  const { machine, apply } = led();
  for (const command of [INIT, STAGE]) apply(command);
  for (const kind of ['expire', 'forget'] as const) apply({ kind, id: 'shop', opened: 1 });
  apply({ kind: 'forget', id: 'shop', opened: 2 });
  expect(machine.producers.all.get('shop')).toMatchObject({ phase: 'open' });
});

test.each([
  ['epochNeverFalls', { epoch: 1 }, {}],
  ['onlyCommitsPrecedeInAnEpoch', { phase: 'aborted', opened: 1 }, {}],
  ['onlyCommitsPrecedeInAnEpoch', { opened: 1 }, {}],
  ['onlyOpenTransactionsHaveContent', {}, { phase: 'aborted' }],
  ['keptEpochChecksAdditions', {}, { phase: 'undone', parts: [] as never[] }],
] as const)('asserts %s', (invariant, before, after) => {
  const { machine, apply } = led();
  for (const command of [INIT, STAGE]) apply(command);
  const open = machine.producers.all.get('shop')!;
  const change = { before: { ...open, ...before }, after: { ...open, ...after } };
  expect(() => assertProducerChange(change)).toThrow(`${invariant} is broken`);
});
