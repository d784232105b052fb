/**
 * The bytes of every command, of a state, and what applying the commands computes. A changed file is a new format, not
 * an update: nodes of different versions apply the same log. LOGDRIVE_UPDATE_GOLDEN=1 writes a missing file.
 */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { decodeCommand } from '../../../../src/features/groups/machine/commands.ts';
import { Coordinator, type CoordinatorCommand, encodeCommand } from '../../../../src/features/groups/machine/index.ts';
import type { WithFloor } from '../../../../src/machines/index.ts';
import { encodeMachine, restoreMachine } from '../../../machines/support/machine-bytes.ts';
import { expectStoredState } from '../../support/golden-states.ts';

const pathOf = (version: number): string =>
  fileURLToPath(new URL(`../../../golden/machines/coordinator.v${version}.txt`, import.meta.url));

const consumer = { startedAtMs: 1_700_000_000_000, topics: [7, 2 ** 40], sessionMs: 30_000, revokeMs: 60_000 };
const save = { topicId: 7, partition: 0, next: 2 ** 50, term: 4, note: 'é', grant: 3, ifWas: undefined };

/** One of each, and of each form; the state after them is in the file too. */
const COMMANDS: readonly CoordinatorCommand[] = [
  { kind: 'join', group: 'billing', isLock: false, id: 'c1', instance: 'worker-1', ...consumer },
  { kind: 'join', group: 'billing', isLock: false, id: 'c2', instance: '', ...consumer },
  {
    kind: 'assign',
    group: 'billing',
    epoch: 2,
    rows: [
      { topicId: 7, partition: 0, consumer: 'c1' },
      { topicId: 7, partition: 1, consumer: 'c2' },
      { topicId: 2 ** 40, partition: 0, consumer: 'c1' },
    ],
  },
  { kind: 'save', group: 'billing', consumer: 'c1', rows: [save] },
  {
    kind: 'save',
    group: 'report',
    consumer: '',
    rows: [
      { ...save, grant: 0, note: '', ifWas: null },
      { ...save, grant: 0, partition: 3, ifWas: undefined },
    ],
  },
  { kind: 'save', group: 'report', consumer: '', rows: [{ ...save, grant: 0, next: 9, ifWas: 2 ** 50 }] },
  { kind: 'assign', group: 'billing', epoch: 2, rows: [{ topicId: 7, partition: 0, consumer: 'c2' }] },
  { kind: 'release', group: 'billing', consumer: 'c2', rows: [{ topicId: 7, partition: 1, grant: 3 }] },
  { kind: 'join', group: 'nightly', isLock: true, id: 'o1', instance: '', ...consumer, topics: [] },
  { kind: 'join', group: 'nightly', isLock: true, id: 'o2', instance: '', ...consumer, topics: [] },
  { kind: 'remove', group: 'nightly', consumers: ['o1', 'o3'] },
  { kind: 'delete-group', group: 'unknown' },
  { kind: 'forget-topics', topicIds: [2 ** 40] },
];

/** The commands of feature level 8. */
const OF_EXPIRY: readonly CoordinatorCommand[] = [
  { kind: 'set-expiry', group: 'billing', afterMs: 86_400_000 },
  { kind: 'set-expiry', group: 'report', afterMs: 1_000 },
  { kind: 'save', group: 'report', consumer: '', rows: [{ ...save, grant: 0, next: 10 }] },
  { kind: 'set-expiry', group: 'nightly', afterMs: 1_000 },
  { kind: 'save', group: 'preview', consumer: '', rows: [{ ...save, grant: 0 }] },
  { kind: 'set-expiry', group: 'preview', afterMs: 1_000 },
  {
    kind: 'expire',
    groups: [
      { name: 'preview', usedAtMs: 1_700_000_000_018 },
      { name: 'report', usedAtMs: 1_700_000_000_014 },
    ],
  },
];

const row = { topicId: 7, partition: 0, next: 2 ** 50 + 1, term: 4, grant: 3, from: 2 ** 50 };
const claim = { group: 'billing', consumer: 'c1', rows: [row] };
const nextClaim = { ...claim, rows: [{ ...row, from: row.next, next: row.next + 1 }] };
const OF_TRANSACTIONS: readonly CoordinatorCommand[] = [
  { kind: 'hold', slot: 1_024, serial: 2 ** 40, verdict: 'held', claim },
  { kind: 'settle', group: 'billing', slot: 1_024, serial: 2 ** 40 },
  { kind: 'hold', slot: 0, serial: 1, verdict: 'gone', claim: nextClaim },
  { kind: 'hold', slot: 2, serial: 1, verdict: 'held', claim },
  { kind: 'hold', slot: 1, serial: 1, verdict: 'held', claim: nextClaim },
];

const invoices = { name: 'invoices', topicId: 2 ** 40 };
const OF_TARGETS: readonly CoordinatorCommand[] = [
  { kind: 'add-targets', group: 'billing', added: [invoices, { name: 'mails', topicId: 0 }], forgotten: [] },
  { kind: 'add-targets', group: 'billing', added: [{ name: 'mails', topicId: 9 }], forgotten: [invoices] },
  { kind: 'add-targets', group: 'billing', added: [], forgotten: [{ name: 'mails', topicId: 0 }] },
  { kind: 'add-targets', group: 'unknown', added: [invoices], forgotten: [] },
];

const offsets = {
  group: 'billing',
  consumer: 'c1',
  generation: consumer.startedAtMs,
  rows: [{ ...row, note: 'é', isSaved: true }],
};
const outside = {
  group: 'report',
  consumer: '',
  generation: 15,
  rows: [{ ...row, grant: 0, note: 'n', isSaved: false }],
};
const OF_CLAIMS: readonly CoordinatorCommand[] = [
  { kind: 'allow-claims', group: 'billing' },
  { kind: 'allow-claims', group: 'report' },
  { kind: 'allow-claims', group: 'nightly' },
  { kind: 'hold-offsets', slot: 0, serial: 1, verdict: 'held', claim: outside },
  { kind: 'settle', group: 'report', slot: 0, serial: 1 },
  { kind: 'hold-offsets', slot: 1, serial: 1, verdict: 'held', claim: { ...offsets, generation: 1 } },
  { kind: 'hold-offsets', slot: 2, serial: 1, verdict: 'held', claim: { ...offsets, consumer: 'c3' } },
  { kind: 'hold-offsets', slot: 3, serial: 1, verdict: 'stale', claim: offsets },
  { kind: 'hold-offsets', slot: 4, serial: 1, verdict: 'held', claim: offsets },
];

const OF_ASSIGNORS: readonly CoordinatorCommand[] = [
  { kind: 'set-assignor', group: 'billing', consumer: 'c1', assignor: 'range' },
  { kind: 'set-assignor', group: 'billing', consumer: 'c2', assignor: 'range' },
  { kind: 'set-assignor', group: 'billing', consumer: 'c2', assignor: '' },
];

function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex');
}

function applied(commands: readonly Uint8Array[]): Uint8Array {
  const machine = new Coordinator();
  for (const [at, command] of commands.entries()) {
    machine.apply(command, { index: at + 1, appendTimeMs: 1_700_000_000_000 + at });
  }
  return encodeMachine(machine);
}

const OF_FLOORS: readonly WithFloor<CoordinatorCommand>[] = [
  { kind: 'join', group: 'nightly', isLock: true, id: 'o3', instance: '', ...consumer, tokenFloor: 2 ** 45 },
  { kind: 'remove', group: 'nightly', consumers: ['o2'] },
];

test.each([
  { version: 1, commands: COMMANDS },
  { version: 2, commands: [...COMMANDS, ...OF_EXPIRY] },
  { version: 3, commands: [...COMMANDS, ...OF_TRANSACTIONS] },
  { version: 4, commands: [...COMMANDS, ...OF_TARGETS] },
  { version: 5, commands: [...COMMANDS, ...OF_CLAIMS] },
  { version: 6, commands: [...COMMANDS, ...OF_ASSIGNORS] },
  { version: 7, commands: [...COMMANDS, ...OF_FLOORS] },
])('commands and states of version $version keep their meaning', ({ version, commands }) => {
  const written = commands.map(encodeCommand);
  const lines = [
    ...written.map((bytes, at) => `${commands[at]!.kind} ${hexOf(bytes)}`),
    `state ${hexOf(applied(written))}`,
  ];
  const path = pathOf(version);
  if (!existsSync(path) && process.env.LOGDRIVE_UPDATE_GOLDEN !== undefined)
    writeFileSync(path, `${lines.join('\n')}\n`);
  const golden = readFileSync(path, 'utf8').trimEnd().split('\n');
  expect(lines.slice(0, -1)).toEqual(golden.slice(0, -1));
  const stored = golden.map((line) => new Uint8Array(Buffer.from(line.split(' ')[1]!, 'hex')));
  expect(stored.slice(0, -1).map(decodeCommand)).toEqual(commands);
  expect(stored.at(-1)![0]).toBe(version);
  const copy = new Coordinator();
  const machine = new Coordinator();
  restoreMachine(machine, applied(written));
  expectStoredState(machine, stored.at(-1)!, copy);
  expect([...copy.groups()].map(({ name }) => name)).toEqual(['billing', 'report', 'nightly']);
});

test('drop-hold keeps its bytes', () => {
  const bytes = encodeCommand({ kind: 'drop-hold', group: 'g', slot: 1, serial: 2 });
  expect(Buffer.from(bytes).toString('hex')).toBe('0e000000016700000000000000010000000000000002');
});

test('drop-hold saves nothing, and the next commit of a slot ends a lost hold in the same way', () => {
  const lost = encodeCommand({ kind: 'hold', slot: 1, serial: 1, verdict: 'held', claim });
  const drop = encodeCommand({ kind: 'drop-hold', group: claim.group, slot: 1, serial: 1 });
  const next = encodeCommand({ kind: 'hold', slot: 1, serial: 2, verdict: 'held', claim: { ...claim, group: 'g' } });
  const leave = encodeCommand({ kind: 'remove', group: claim.group, consumers: ['c1', 'c2'] });
  // The group has no saved position, so only the hold keeps it.
  const held = [...COMMANDS.slice(0, 3).map(encodeCommand), lost, leave];
  expect(applied(held)).not.toEqual(applied([...held, drop]));
  expect(applied([...held, drop, next])).toEqual(applied([next]));
  expect(applied([...held, next])).toEqual(applied([next]));
});

test('delete-positions keeps its bytes, and deletes nothing beside an owned partition', () => {
  const deletion = (group: string, ...partitions: number[]) =>
    encodeCommand({
      kind: 'delete-positions',
      group,
      rows: partitions.map((partition) => ({ topicId: 7, partition })),
    });
  expect(hexOf(deletion('g', 3))).toBe('0b000000016700000001000000000000000700000003');
  const before = COMMANDS.map(encodeCommand);
  expect(applied([...before, deletion('billing', 0)])).toEqual(applied(before));
  const withoutReport = applied([...before, encodeCommand({ kind: 'delete-group', group: 'report' })]);
  expect(applied([...before, deletion('report', 0, 3, 9)])).toEqual(withoutReport);
});
