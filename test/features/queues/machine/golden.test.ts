/**
 * The bytes of every command, and of a state. A changed file is a new format, not an update: nodes of different
 * versions apply the same log. LOGDRIVE_UPDATE_GOLDEN=1 writes a missing file.
 */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { decodeQueueCommand } from '../../../../src/features/queues/machine/commands.ts';
import { encodeQueueCommand } from '../../../../src/features/queues/machine/index.ts';
import { Queues } from '../../../../src/features/queues/machine/queues.ts';
import type { QueueCommand, Settlement } from '../../../../src/features/queues/machine/types.ts';
import type { WithFloor } from '../../../../src/machines/index.ts';
import { encodeMachine } from '../../../machines/support/machine-bytes.ts';
import { expectStoredState } from '../../support/golden-states.ts';

const [A, B] = ['a1'.repeat(16), 'b2'.repeat(16)];
const queue = 'mails';
const batch = { queue, target: 12, epoch: 0, sequence: 0 };

function settle(settlement: Settlement, first: number, last = first): QueueCommand {
  return { kind: 'settle', queue, grant: 2, settlement, ranges: [{ first, last }] };
}

/** One of each, and of each form; the state after them is in the file too. */
const COMMANDS: readonly QueueCommand[] = [
  { kind: 'open', queue, next: 2 ** 40 },
  {
    kind: 'take',
    queue,
    worker: A,
    perKey: 0,
    ranges: [{ first: 2 ** 40, last: 2 ** 40 + 9, keyHash: 0, after: -1 }],
  },
  {
    kind: 'take',
    queue,
    worker: B,
    perKey: 3,
    ranges: [{ first: 2 ** 40 + 20, last: 2 ** 40 + 20, keyHash: 2 ** 50, after: 2 ** 40 - 1 }],
  },
  settle({ kind: 'ack' }, 2 ** 40),
  settle({ kind: 'retry', dueMs: 1_700_000_000_000 }, 2 ** 40 + 1),
  settle({ kind: 'reject', reason: 'zu spät' }, 2 ** 40 + 2, 2 ** 40 + 6),
  settle({ kind: 'return' }, 2 ** 40 + 7),
  { kind: 'skip', queue, ranges: [{ first: 2 ** 40 + 10, last: 2 ** 40 + 12 }] },
  { kind: 'begin-batch', ...batch, ranges: [{ first: 2 ** 40 + 2, last: 2 ** 40 + 3 }] },
  { kind: 'delivered', ...batch },
  { kind: 'begin-batch', ...batch, sequence: 2, ranges: [{ first: 2 ** 40 + 4, last: 2 ** 40 + 4 }] },
  { kind: 'abort', queue, target: 13, epoch: 1 },
  { kind: 'lose', queue, worker: B },
  { kind: 'open', queue: 'other', next: 0 },
  { kind: 'close', queue: 'other' },
];

/** The commands of feature level 7. */
const NEW_COMMANDS: readonly QueueCommand[] = [
  { kind: 'open', queue, next: 0 },
  { kind: 'take', queue, worker: A, perKey: 0, ranges: [{ first: 0, last: 9, keyHash: 2 ** 50, after: -1 }] },
  settle({ kind: 'postpone', dueMs: 1_700_000_000_000 }, 0),
  settle({ kind: 'fail', dueMs: 1_700_000_000_001, error: 'zu spät', worker: 'host-1' }, 1),
  settle({ kind: 'refuse', reason: 'no address', worker: 'host-1' }, 2, 4),
  settle({ kind: 'wait', dueMs: 1_700_000_000_002, error: 'waits for "approval"', worker: 'host-1' }, 5),
  { kind: 'begin-batch', ...batch, ranges: [{ first: 2, last: 4 }] },
  { kind: 'dead-lettered', ...batch, copies: [{ first: 70, last: 72 }] },
  { kind: 'skip', queue, ranges: [{ first: 10, last: 20 }] },
  {
    kind: 'adopt',
    queue,
    isLast: true,
    dead: [{ offset: 12, timeMs: 5, deliveries: 8, share: 3, copy: { group: 12, offset: 9 }, reason: 'old' }],
  },
  { kind: 'reopen', queue, to: '', ranges: [{ first: 3, last: 12 }] },
  { kind: 'take', queue, worker: B, perKey: 0, ranges: [{ first: 3, last: 3, keyHash: 0, after: -1 }] },
  { kind: 'lost', queue, worker: A, ahead: [{ first: 8, last: 9 }] },
  { kind: 'used', queue },
  { kind: 'forget', queue, group: 12, before: 72, ranges: [{ first: 2, last: 4 }] },
];

/** The commands of feature level 10. */
const WAIT_COMMANDS: readonly QueueCommand[] = [
  { kind: 'open', queue, next: 0 },
  { kind: 'take', queue, worker: A, perKey: 0, ranges: [{ first: 0, last: 3, keyHash: 0, after: -1 }] },
  settle({ kind: 'await', dueMs: 8_640_000_000_000_000, error: 'waits', worker: 'host-1', names: ['a', 'ü'] }, 0, 2),
  { kind: 'reopen', queue, to: '', ranges: [{ first: 1, last: 1 }] },
  { kind: 'open', queue: 'other', next: 0 },
];

/** The commands of feature level 11. */
const LEASE_COMMANDS: readonly QueueCommand[] = [
  { kind: 'open', queue, next: 0 },
  { kind: 'lease', queue, leaseMs: 3_600_000 },
  { kind: 'take', queue, worker: A, perKey: 0, ranges: [{ first: 0, last: 3, keyHash: 0, after: -1 }] },
  { kind: 'expire', queue, worker: A, ranges: [{ first: 1, last: 2 }] },
  { kind: 'expire', queue, worker: B, ranges: [{ first: 3, last: 3 }] },
  { kind: 'open', queue: 'other', next: 0 },
  { kind: 'barrier', queue, tails: [7, 2 ** 40], isPassed: false },
  { kind: 'barrier', queue, tails: [9, 2 ** 41], isPassed: true },
  { kind: 'open', queue: 'waiting', next: 0 },
  { kind: 'barrier', queue: 'waiting', tails: [3], isPassed: false },
  { kind: 'take', queue, worker: B, perKey: 0, ranges: [{ first: 4, last: 6, keyHash: 2 ** 50, after: -1 }] },
  { kind: 'skip', queue, ranges: [{ first: 4, last: 6 }] },
  { kind: 'listed', queue, sequence: 7, jobs: [{ offset: 4, grant: 11 }] },
  { kind: 'stopped', queue, jobs: [{ offset: 5, grant: 11 }] },
  { kind: 'letter-topic', queue, topic: 'lost' },
  { kind: 'letter-topic', queue: 'other', topic: false },
  { kind: 'defer', queue, jobs: [6, 20].map((offset) => ({ offset, dueMs: 2 ** 41, keyHash: 2 ** 50 })) },
  { kind: 'replace', queue, ranges: [{ first: 20, last: 21 }] },
  { kind: 'configure', queue, hasHistory: true, catalogIndex: 40 },
  { kind: 'drop', queue, ranges: [{ first: 30, last: 31 }] },
  {
    kind: 'settle',
    queue,
    grant: 3,
    ranges: [{ first: 0, last: 0 }],
    settlement: { kind: 'complete', jobs: [{ offset: 0, result: '"sent"', progress: '1' }] },
  },
  { kind: 'recorded', queue, before: 1 },
  {
    kind: 'import-outcomes',
    queue,
    unknownBelow: 4,
    dropped: [{ first: 5, last: 5 }],
    finished: [
      { first: 5, last: 5, outcome: 'rejected', timeMs: 9, deliveries: 2, error: 'late', result: '', progress: '' },
    ],
  },
];

/** The commands of feature level 12. */
const LEVEL_COMMANDS: readonly QueueCommand[] = [
  { kind: 'open', queue, next: 0 },
  { kind: 'configure', queue, hasHistory: false, catalogIndex: 40 },
  { kind: 'take', queue, worker: A, perKey: 0, ranges: [{ first: 0, last: 4, keyHash: 0, after: -1 }] },
  { kind: 'level', queue, level: 12 },
  { kind: 'settle', queue, grant: 3, settlement: { kind: 'postpone', dueMs: 5_000 }, ranges: [{ first: 0, last: 2 }] },
  { kind: 'reopen', queue, to: '', ranges: [{ first: 0, last: 1 }] },
  { kind: 'take', queue, worker: B, perKey: 0, ranges: [{ first: 1, last: 2, keyHash: 0, after: -1 }] },
  { kind: 'import-outcomes', queue, unknownBelow: 5, dropped: [], finished: [] },
  { kind: 'settle', queue, grant: 3, settlement: { kind: 'ack' }, ranges: [{ first: 3, last: 3 }] },
  { kind: 'skip', queue, ranges: [{ first: 4, last: 4 }] },
  { kind: 'open', queue: 'other', next: 0 },
  { kind: 'take', queue, worker: A, perKey: 0, ranges: [{ first: 5, last: 5, keyHash: 0, after: -1 }] },
  {
    kind: 'settle',
    queue,
    grant: 12,
    settlement: { kind: 'fail', dueMs: 6_000, error: '', worker: '' },
    ranges: [{ first: 5, last: 5 }],
  },
];

const CARRY_COMMANDS: readonly QueueCommand[] = [
  { kind: 'open', queue, next: 5 },
  { kind: 'defer', queue, jobs: [5, 6].map((offset) => ({ offset, dueMs: 9_000, keyHash: 0 })) },
  ...[[], [3]].map((replaces): QueueCommand => {
    const jobs = [5, 6].map((offset) => ({ offset, keyHash: 2 ** 50 + offset, appendTimeMs: 900 }));
    return { kind: 'carry', position: 7, logStart: 2, bytes: 300, replaces, jobs };
  }),
  { kind: 'uncarry', parcel: 4, before: 6 },
];

const secret = [1, 2, 3, 2 ** 32 - 1] as const;
const policy = { maxDeliveries: 3, backoffMs: [5_000, 60_000] };
const row = { offset: 0, priority: 31, policy, name: [9, 8, 7, 6], isNameKey: true, keepNameMs: 500 } as const;
const job = { ...row, dueMs: 1_700_000_000_000, keyHash: 2 ** 50, isExempt: true } as const;
const plain = { ...job, policy: undefined, name: undefined, isNameKey: false, claim: 'unique' } as const;
const claims = ['unique', 'replace', 'duplicate', 'succeed', 'release'] as const;

/** The commands that admit jobs with options. */
const ADMISSION_COMMANDS: readonly QueueCommand[] = [
  { kind: 'open', queue, next: 0 },
  { kind: 'reset-admitted', secret, before: 4, logStart: 0 },
  { kind: 'import-admitted', rows: [{ ...row, stage: 'kept', untilMs: 2_000 }], skipped: [{ first: 1, last: 2 }] },
  {
    kind: 'admit',
    secret,
    before: 9,
    namesMax: 99,
    jobs: claims.map((claim, at) => ({ ...job, claim, offset: 4 + at })),
  },
  { kind: 'admit', secret, before: 11, namesMax: 99, jobs: [{ ...job, claim: 'unique', offset: 9 }] },
  { kind: 'readmit', queueId: 1, queueName: queue, secret, before: 4, namesMax: 99, jobs: [{ ...plain, offset: 3 }] },
  { kind: 'recover', secret, namesMax: 99, jobs: [{ ...plain, offset: 10 }], disputed: [1, 2] },
  { kind: 'end-import', secret },
  { kind: 'review', offsets: [0, 3], evicted: [7] },
  { kind: 'open', queue: 'other', next: 5 },
];

/** The commands of feature level 13. */
const KEPT_NAME_COMMANDS: readonly QueueCommand[] = [
  { kind: 'open', queue, next: 0 },
  { kind: 'admit', secret, before: 0, namesMax: 0, jobs: [] },
  { kind: 'keep-names' },
  {
    kind: 'admit',
    secret,
    before: 1,
    namesMax: 99,
    jobs: [{ ...job, dueMs: 0, priority: 0, keepNameMs: 0, claim: 'unique' }],
  },
  { kind: 'take', queue, worker: A, perKey: 0, ranges: [{ first: 0, last: 0, keyHash: 0, after: -1 }] },
  { kind: 'settle', queue, grant: 5, settlement: { kind: 'reject', reason: 'no' }, ranges: [{ first: 0, last: 0 }] },
];

const MANUAL_COMMANDS: readonly QueueCommand[] = [
  { kind: 'open', queue, next: 0 },
  { kind: 'configure', queue, hasHistory: true, catalogIndex: 1 },
  { kind: 'admit', secret, before: 0, namesMax: 0, jobs: [] },
  { kind: 'admit', secret, before: 3, namesMax: 99, jobs: [{ ...job, keepNameMs: 60_000, claim: 'unique' }] },
  { kind: 'take', queue, worker: A, perKey: 0, ranges: [{ first: 0, last: 2, keyHash: 0, after: -1 }] },
  { kind: 'free-names', queue, grant: 5, ranges: [{ first: 0, last: 0 }] },
  ...[true, false].map((isCompleted, first): QueueCommand => {
    return {
      kind: 'settle',
      queue,
      grant: 5,
      settlement: { kind: 'discard', isCompleted },
      ranges: [{ first, last: first }],
    };
  }),
  { kind: 'forgive', queue, grant: 5, ranges: [{ first: 2, last: 2 }] },
];

const ENQUEUE_COMMANDS: readonly QueueCommand[] = [
  { kind: 'open', queue, next: 5 },
  { kind: 'fence-names', epoch: 2 },
  ...[7, 10].map((sequence): QueueCommand => {
    const duplicates = [
      { index: 0, isInList: false, holder: 2 ** 40 },
      { index: 2, isInList: true, holder: 1 },
    ];
    return { kind: 'filtered', list: { producer: { id: 'ab'.repeat(16), epoch: 1, sequence }, count: 3, duplicates } };
  }),
];

function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex');
}

const PACE_COMMANDS: readonly QueueCommand[] = [
  { kind: 'open', queue: 'mails', next: 0 },
  { kind: 'configure', queue: 'mails', hasHistory: true, catalogIndex: 1 },
  { kind: 'slot', queue: 'mails' },
  { kind: 'pace-keys', queue: 'mails', intervalMs: 60_000 },
  {
    kind: 'take',
    queue: 'mails',
    worker: 'a1'.repeat(16),
    perKey: 0,
    ranges: [{ first: 0, last: 2, keyHash: 7, after: -1 }],
  },
  { kind: 'settle', queue: 'mails', grant: 5, settlement: { kind: 'ack' }, ranges: [{ first: 0, last: 0 }] },
  {
    kind: 'settle',
    queue: 'mails',
    grant: 5,
    settlement: { kind: 'fail', dueMs: 9_000, error: 'down', worker: 'w' },
    ranges: [{ first: 1, last: 1 }],
  },
];

const RAISE_COMMANDS: readonly QueueCommand[] = [
  { kind: 'open', queue, next: 0 },
  { kind: 'barrier', queue, tails: [7], isPassed: true },
  ...[false, true].map((isPassed): QueueCommand => ({ kind: 'cut', queue, tails: [9, 2], isPassed })),
  { kind: 'raise', queue, tails: [9, 2] },
];

const UNLEASE_COMMANDS: readonly QueueCommand[] = [
  { kind: 'open', queue, next: 0 },
  { kind: 'take', queue, worker: A, perKey: 0, ranges: [{ first: 0, last: 2, keyHash: 7, after: -1 }] },
  settle({ kind: 'unlease', isDeferred: false }, 0),
  settle({ kind: 'unlease', isDeferred: true }, 1),
];

const FIRST_JOB = [{ first: 0, last: 0, keyHash: 0, after: -1 }];
const FLOOR_COMMANDS: readonly WithFloor<QueueCommand>[] = [
  { kind: 'open', queue, next: 0 },
  { kind: 'take', queue, worker: A, perKey: 0, ranges: FIRST_JOB, tokenFloor: 2 ** 45 },
];

const DELAY_COMMANDS: readonly QueueCommand[] = [
  { kind: 'open', queue, next: 0 },
  { kind: 'defer', queue, jobs: [0, 1].map((offset) => ({ offset, dueMs: 5_000, keyHash: 0 })) },
  { kind: 'reopen', queue, to: '', ranges: [{ first: 1, last: 1 }] },
  ...[0, 1, 2].map((offset): QueueCommand => ({ kind: 'delay', queue, offset, dueMs: 9_000 })),
];

test.each([
  ['v1', COMMANDS],
  ['v2', NEW_COMMANDS],
  ['v3', WAIT_COMMANDS],
  ['v4', LEASE_COMMANDS],
  ['v5', LEVEL_COMMANDS],
  ['v5-pace', PACE_COMMANDS],
  ['v5-raise', RAISE_COMMANDS],
  ['v5-admission', ADMISSION_COMMANDS],
  ['v5-kept-names', KEPT_NAME_COMMANDS],
  ['v5-carried', CARRY_COMMANDS],
  ['v5-enqueues', ENQUEUE_COMMANDS],
  ['v5-unlease', UNLEASE_COMMANDS],
  ['v5-manual', MANUAL_COMMANDS],
  ['v5-delay', DELAY_COMMANDS],
  ['v5-floor', FLOOR_COMMANDS],
])('commands and states of %s keep their meaning', (version, commands) => {
  const path = fileURLToPath(new URL(`../../../golden/machines/queues.${version}.txt`, import.meta.url));
  const written = commands.map(encodeQueueCommand);
  const machine = new Queues();
  for (const [at, command] of written.entries()) machine.apply(command, { index: at + 1, appendTimeMs: 1_000 + at });
  const lines = written.map((bytes, at) => `${commands[at]!.kind} ${hexOf(bytes)}`);
  lines.push(`state ${hexOf(encodeMachine(machine))}`);
  if (!existsSync(path) && process.env.LOGDRIVE_UPDATE_GOLDEN !== undefined)
    writeFileSync(path, `${lines.join('\n')}\n`);
  const golden = readFileSync(path, 'utf8').trimEnd().split('\n');
  expect(lines.slice(0, -1)).toEqual(golden.slice(0, -1));
  const stored = golden.map((line) => new Uint8Array(Buffer.from(line.split(' ')[1]!, 'hex')));
  expect(stored.slice(0, -1).map(decodeQueueCommand)).toEqual(commands);
  const copy = new Queues();
  expectStoredState(machine, stored.at(-1)!, copy);
  expect([...copy.get(queue)!.targets]).toEqual([...machine.get(queue)!.targets]);
  expect(copy.get(queue)!.open).toEqual(machine.get(queue)!.open);
  expect([...copy.get(queue)!.postponed.from()]).toEqual([...machine.get(queue)!.postponed.from()]);
  expect(copy.get(queue)!.unsent).toEqual(machine.get(queue)!.unsent);
});

test('a removed job leaves no state in a log without the commands of feature level 11', () => {
  const machine = new Queues();
  const commands = LEASE_COMMANDS.filter(({ kind }) => ['open', 'take', 'skip'].includes(kind));
  for (const [index, command] of commands.entries())
    machine.apply(encodeQueueCommand(command), { index, appendTimeMs: 0 });
  expect(machine.get(queue)!.removed.all).toEqual([]);
});
