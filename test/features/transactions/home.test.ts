/** The limits and the formats of a home, with a log in memory. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { expect, test, vi } from 'vitest';
import type { AppendResult } from '../../../src/broker/api.ts';
import type { Context } from '../../../src/broker/feature.ts';
import { Commits, type Positions } from '../../../src/features/transactions/commits.ts';
import { Home } from '../../../src/features/transactions/home.ts';
import { HOME_BYTES_MAX, Limits, SESSIONS_MAX } from '../../../src/features/transactions/limits.ts';
import { COMMAND, type Command, LANES, TransactionMachine } from '../../../src/features/transactions/machine/index.ts';
import { Predictions } from '../../../src/features/transactions/predictions.ts';
import { Publisher } from '../../../src/features/transactions/publisher.ts';
import { encode, NO_CLAIM } from '../../../src/machines/index.ts';
import type { ParcelLog } from '../../../src/node/index.ts';
import { SimTime, simEnv } from '../../broker/support/sim-env.ts';
import { encodeMachine, restoreMachine } from '../../machines/support/machine-bytes.ts';

const MIB = 1024 * 1024;
const DELETED = 4;
const WRITER = { id: 'a', producerId: 7, epoch: 0 };
const HEAD = { target: 5, count: 2, bytes: 90, sequence: 0 };
const ROW = { topicId: 1, partition: 2, next: 9, term: 3, note: 'é', grant: 4, from: 6 };
const CLAIM = { group: 'g', consumer: '', member: 'm', generation: 8, rows: [ROW] };
const OPEN = { kind: 'open', ...WRITER } as const;
const STAGE = { kind: 'stage', ...WRITER, ...HEAD, mayBegin: false } as const;
const END = { kind: 'end', ...WRITER, isCommit: true, opened: 2 } as const;
const WHOLE = { kind: 'whole', parts: [HEAD], claim: { ...CLAIM, consumer: 'c', member: '' } } as const;
const init = (id: string): Command => ({ kind: 'init', id, producerId: 0, epoch: 0, timeoutMs: 60_000, freshId: 7 });

function led() {
  const [time, machine] = [new SimTime(), new TransactionMachine()];
  const counts = { entries: 0, reads: 0, appends: 0 };
  const applied = (bytes: Uint8Array) => machine.apply(bytes, { index: ++counts.entries, appendTimeMs: 1_000 });
  const log = {
    propose: async (bytes: Uint8Array) => ({ kind: 'appended', result: applied(bytes) }),
    parcelAt: async () => [new Uint8Array(++counts.reads)],
    bytesFrom: () => HOME_BYTES_MAX + 1,
  } as unknown as ParcelLog;
  const context = {
    env: simEnv(time, 1, [], { isOver: false, skewMs: 0 }),
    removalClock: { isExpired: () => false },
    host: {
      catalog: {
        isDeleted: (target: number) => target === DELETED,
        topicOfGroup: (id: number) => ({ id }),
        partitionOf: () => ({ partition: 0 }),
      },
    },
    produce: { append: () => new Promise(() => ++counts.appends) },
  } as unknown as Context;
  const home = new Home({ groupId: 9, partition: 0 }, machine, log, new Predictions(context));
  const limits = new Limits(context, home, { running: new Set() } as Commits);
  const apply = (command: Command) => applied(encode(COMMAND, command));
  return { context, time, home, machine, counts, limits, apply, publisher: new Publisher(context, home) };
}

test('a home above its byte limit begins nothing, and lets open transactions end', () => {
  const { limits, apply } = led();
  for (const command of [init('a'), OPEN, STAGE, init('b')]) apply(command);
  const refusals = (...commands: Command[]) => commands.map((command) => limits.refusalOf(command));
  expect(refusals(WHOLE, { ...OPEN, id: 'b' })).toEqual(['busy', 'busy']);
  expect(refusals(OPEN, STAGE, END)).toEqual([undefined, undefined, undefined]);
  apply({ ...END, isCommit: false });
  expect(refusals(WHOLE)).toEqual([undefined]);
});

test('a batch for a deleted target is not committed without its output', () => {
  expect(led().limits.refusalOf({ ...WHOLE, parts: [HEAD, { ...HEAD, target: DELETED }] })).toBe('busy');
});

test('the retry of a batch that is still being proposed takes no lane', async () => {
  const { home, limits } = led();
  const proposed = home.propose(WHOLE);
  const ofOtherGroup = { ...WHOLE, claim: { ...WHOLE.claim, group: 'other' } };
  expect([limits.delays(WHOLE), limits.delays(ofOtherGroup)]).toEqual([true, false]);
  await proposed;
});

test('the positions of a transaction are limited together', () => {
  const { limits, apply } = led();
  const claim = (partition: number): Command => ({
    kind: 'claim',
    opened: 2,
    ...WRITER,
    claim: {
      ...CLAIM,
      rows: Array.from({ length: 150 }, (_, topicId) => ({ ...ROW, topicId, partition, note: 'n'.repeat(4_000) })),
    },
  });
  for (const command of [init('a'), OPEN, claim(0)]) apply(command);
  expect([limits.refusalOf(END), limits.refusalOf(claim(1))]).toEqual([undefined, 'too-large']);
  apply(claim(1));
  expect(limits.refusalOf(END)).toBe('too-large');
});

test('at the limit of ids, the oldest idle one is forgotten, and a snapshot is encoded in chunks', async () => {
  const { time, machine, limits, apply } = led();
  for (const command of [init('a'), OPEN]) apply(command);
  for (let n = 0; n < SESSIONS_MAX; n += 1) apply(init(`${n}`));
  expect(limits.refusalOf(init('new'))).toBeUndefined();
  limits.tick();
  await time.advance(1);
  expect(['a', '0', '1'].map((id) => machine.sessions.has(id))).toEqual([true, false, true]);
  expect([...machine.freeze().encode()].length).toBeGreaterThanOrEqual(100);
});

test('publishing has bounded memory, and retries take none from first attempts', async () => {
  const { time, counts, publisher } = led();
  const commit = { lane: 0, serial: 1, id: '', parts: [], claim: NO_CLAIM };
  const part = { ...HEAD, bytes: MIB, index: 1, at: 0, before: 0 };
  for (const isRetry of [true, false]) for (let n = 0; n < 50; n += 1) void publisher.publish(commit, [part], isRetry);
  await time.advance(1);
  expect(counts).toMatchObject({ appends: 2 + 8, reads: 1 });
});

test.each([false, true])('topics that hang delay no batch for another topic (retries: %s)', async (isRetry) => {
  const { time, counts, publisher } = led();
  const commit = { lane: 0, serial: 1, id: '', parts: [], claim: NO_CLAIM };
  const part = { ...HEAD, bytes: 4 * MIB, index: 1, at: 0, before: 0 };
  for (let n = 0; n < 30; n += 1) void publisher.publish(commit, [{ ...part, target: 10 + (n % 3) }], isRetry);
  await time.advance(1);
  const hanging = counts.appends;
  void publisher.publish(commit, [part], isRetry);
  await time.advance(1);
  expect([hanging, counts.appends]).toEqual([3, 4]);
});

test('a target that accepts batches again delays no commit while the rest is published', async () => {
  const { context, time, home, apply } = led();
  const stages = [0, 2].map((sequence) => ({ ...STAGE, bytes: MIB, sequence }));
  for (const command of [init('a'), OPEN, ...stages, END]) apply(command);
  vi.spyOn(context.produce, 'append')
    .mockRejectedValueOnce(new Error('no leader'))
    .mockResolvedValueOnce({ isDuplicate: true } as AppendResult);
  const commits = new Commits(context, {} as Positions, home);
  const limits = new Limits(context, home, commits);
  await time.advance(1);
  expect(limits.delays(WHOLE)).toBe(true);
  await time.advance(100);
  expect([commits.running.size, limits.delays(WHOLE)]).toEqual([1, false]);
});

test('without a free lane, a commit waits before its records are stored', () => {
  const { limits, apply } = led();
  for (let n = 1; n < LANES; n += 1) apply(WHOLE);
  expect(limits.delays(WHOLE)).toBe(false);
  apply(WHOLE);
  expect(limits.delays(WHOLE)).toBe(true);
});

test('drop keeps its bytes', () => {
  const bytes = encode(COMMAND, { kind: 'drop', lane: 1, serial: 2, targets: [3] });
  expect(Buffer.from(bytes).toString('hex')).toBe('0900000000000000010000000000000002000000010000000000000003');
});

/** A changed file is a new format, not an update: nodes of different versions apply the same log. */
test('commands and states keep their bytes, also on a replica that starts from a snapshot', () => {
  const commands: readonly Command[] = [
    init('a'),
    OPEN,
    STAGE,
    { kind: 'claim', ...WRITER, claim: CLAIM, opened: 2 },
    END,
    WHOLE,
    { kind: 'finish', lane: 0, serial: 1_000, verdict: 'held' },
    { kind: 'expire', id: 'a', opened: 2, wasOpen: false },
    { kind: 'drop', lane: 1, serial: 1_000, targets: [HEAD.target] },
  ];
  const { machine, apply } = led();
  const lines = commands.map((command, at) => {
    const replica = new TransactionMachine();
    restoreMachine(replica, encodeMachine(machine));
    const bytes = encode(COMMAND, command);
    expect(replica.apply(bytes, { index: at + 1, appendTimeMs: 1_000 })).toEqual(apply(command));
    expect([encodeMachine(replica), replica.keepIndex]).toEqual([encodeMachine(machine), machine.keepIndex]);
    return `${command.kind} ${[bytes, encodeMachine(machine)].map((each) => Buffer.from(each).toString('hex')).join(' ')}\n`;
  });
  const path = new URL('../../golden/machines/transactions.v1.txt', import.meta.url);
  if (process.env.LOGDRIVE_UPDATE_GOLDEN === '1' && !existsSync(path)) writeFileSync(path, lines.join(''));
  expect(lines.join('')).toBe(readFileSync(path, 'utf8'));
});
