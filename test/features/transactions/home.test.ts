/** The limits and the formats of a home, with a log in memory. */

import { expect, test, vi } from 'vitest';
import type { AppendResult } from '../../../src/broker/api.ts';
import type { Context } from '../../../src/broker/feature.ts';
import { Commits, type Positions } from '../../../src/features/transactions/commits.ts';
import { Home } from '../../../src/features/transactions/home.ts';
import { awaitsRoom, HOME_BYTES_MAX } from '../../../src/features/transactions/limits.ts';
import {
  COMMAND,
  type Command,
  type Content,
  SLOTS,
  TransactionMachine,
} from '../../../src/features/transactions/machine/index.ts';
import { Predictions } from '../../../src/features/transactions/predictions.ts';
import { Publisher } from '../../../src/features/transactions/publisher.ts';
import { awaitsTopic, targetsToStore } from '../../../src/features/transactions/targets.ts';
import { encode } from '../../../src/machines/index.ts';
import type { ParcelLog } from '../../../src/node/index.ts';
import { SimTime, simEnv } from '../../broker/support/sim-env.ts';
import { encodeMachine, restoreMachine } from '../../machines/support/machine-bytes.ts';
import { expectGolden } from './support/golden.ts';

const MIB = 1024 * 1024;
const DELETED = 4;
const HEAD = { target: 5, count: 2, bytes: 90 };
const ROW = { topicId: 1, partition: 2, next: 9, term: 3, grant: 4, from: 6 };
const CLAIM = { group: 'g', consumer: 'c', rows: [ROW] };
const COMMIT = { kind: 'commit', parts: [HEAD], claim: CLAIM } as const;
const OF_OTHER_GROUP = { ...COMMIT, claim: { ...CLAIM, group: 'other' } };
const FINISH = { kind: 'finish', slot: 0, serial: 1_000 } as const;

function led(keptBytes = 0) {
  const [time, machine] = [new SimTime(), new TransactionMachine()];
  const counts = { entries: 0, reads: 0, appends: 0 };
  const applied = (bytes: Uint8Array) => machine.apply(bytes, { index: ++counts.entries, appendTimeMs: 1_000 });
  const log = {
    propose: async (bytes: Uint8Array) => ({ kind: 'appended', result: applied(bytes) }),
    parcelAt: async () => [new Uint8Array(++counts.reads)],
    bytesFrom: () => keptBytes,
  } as unknown as ParcelLog;
  const context = {
    env: simEnv(time, 1, [], { isOver: false, skewMs: 0 }),
    host: {
      catalog: {
        hasAssigned: (target: number) => target < 1_000,
        isDeleted: (target: number) => target === DELETED,
        topicOfGroup: (id: number) => ({ id }),
        topicById: (id: number) => ({ id }),
        partitionOf: () => ({ partition: 0 }),
      },
    },
    produce: { append: () => new Promise(() => ++counts.appends) },
  } as unknown as Context;
  const home = new Home({ groupId: 9, partition: 0 }, machine, log);
  const delays = (content: Content) => awaitsRoom(home, { running: new Set() }, content);
  const apply = (command: Command) => applied(encode(COMMAND, command));
  const publisher = new Publisher(context, home, new Predictions(context));
  return { context, time, home, machine, counts, delays, apply, publisher };
}

test('a home above its byte limit begins nothing', () => {
  const { delays, apply } = led(HOME_BYTES_MAX + 1);
  apply(COMMIT);
  expect(delays(OF_OTHER_GROUP)).toBe(true);
  apply(FINISH);
  expect(delays(OF_OTHER_GROUP)).toBe(false);
});

test('a batch for a deleted target is not committed without its output', () => {
  const { context } = led();
  expect(awaitsTopic(context, COMMIT)).toBe(false);
  expect(awaitsTopic(context, { ...COMMIT, parts: [HEAD, { ...HEAD, target: DELETED }] })).toBe(true);
});

test('a leader whose catalog lacks a target asks for no verdict, because the group would not get that target', () => {
  const parts = [HEAD, { ...HEAD, target: 1_000 }];
  expect(() => targetsToStore(led().context, { ...COMMIT, parts })).toThrow('lags behind');
});

test('the retry of a batch that is still being proposed takes no slot', async () => {
  const { home, delays } = led();
  const proposed = home.propose(COMMIT);
  expect([delays(COMMIT), delays(OF_OTHER_GROUP)]).toEqual([true, false]);
  await proposed;
});

test('a snapshot is encoded in chunks', () => {
  const { machine, apply } = led();
  const parts = Array.from({ length: 100 }, (_, target) => ({ ...HEAD, target }));
  for (let n = 0; n < 100; n += 1) apply({ ...COMMIT, parts });
  expect([...machine.freeze().encode()].length).toBeGreaterThanOrEqual(10);
});

test('publishing has bounded memory, and retries take none from first attempts', async () => {
  const { time, counts, publisher } = led();
  const commit = { slot: 0, serial: 1, index: 1, parts: [], claim: CLAIM };
  const part = { ...HEAD, bytes: MIB, at: 0 };
  for (const isRetry of [true, false]) for (let n = 0; n < 50; n += 1) void publisher.publish(commit, [part], isRetry);
  await time.advance(1);
  expect(counts).toMatchObject({ appends: 2 + 8, reads: 1 });
});

test.each([false, true])('topics that hang delay no batch for another topic (retries: %s)', async (isRetry) => {
  const { time, counts, publisher } = led();
  const commit = { slot: 0, serial: 1, index: 1, parts: [], claim: CLAIM };
  const part = { ...HEAD, bytes: 4 * MIB, at: 0 };
  for (let n = 0; n < 30; n += 1) void publisher.publish(commit, [{ ...part, target: 10 + (n % 3) }], isRetry);
  await time.advance(1);
  const hanging = counts.appends;
  void publisher.publish(commit, [part], isRetry);
  await time.advance(1);
  expect([hanging, counts.appends]).toEqual([3, 4]);
});

test('a target that accepts batches again delays no commit while the rest is published', async () => {
  const { context, time, home, apply } = led();
  apply({ ...OF_OTHER_GROUP, parts: [HEAD, { ...HEAD, target: 6 }] });
  vi.spyOn(context.produce, 'append')
    .mockRejectedValueOnce(new Error('no leader'))
    .mockReturnValueOnce(new Promise(() => undefined))
    .mockResolvedValueOnce({ isDuplicate: true } as AppendResult);
  const positions: Positions = { hold: async () => ({ verdict: 'held' }), settle: async () => undefined };
  const commits = new Commits(context, positions, home, new Predictions(context));
  await time.advance(1);
  expect(awaitsRoom(home, commits, COMMIT)).toBe(true);
  await time.advance(100);
  expect([commits.running.size, awaitsRoom(home, commits, COMMIT)]).toEqual([1, false]);
});

test('without a free slot, a commit waits before its records are stored', () => {
  const { delays, apply } = led();
  for (let n = 1; n < SLOTS; n += 1) apply(COMMIT);
  expect(delays(COMMIT)).toBe(false);
  apply(COMMIT);
  expect(delays(COMMIT)).toBe(true);
});

test('drop keeps its bytes', () => {
  const bytes = encode(COMMAND, { kind: 'drop', slot: 1, serial: 2, targets: [3] });
  expect(Buffer.from(bytes).toString('hex')).toBe('0300000000000000010000000000000002000000010000000000000003');
});

/** A changed file is a new format, not an update: nodes of different versions apply the same log. */
test('commands and states keep their bytes, also on a replica that starts from a snapshot', () => {
  const commands: readonly Command[] = [
    COMMIT,
    { ...OF_OTHER_GROUP, parts: [HEAD, { ...HEAD, target: 6 }] },
    FINISH,
    { kind: 'drop', slot: 1, serial: 1_000, targets: [HEAD.target] },
  ];
  const { machine, apply } = led();
  const steps = commands.map((command, at) => {
    const replica = new TransactionMachine();
    restoreMachine(replica, encodeMachine(machine));
    const bytes = encode(COMMAND, command);
    expect(replica.apply(bytes, { index: at + 1, appendTimeMs: 1_000 })).toEqual(apply(command));
    expect([encodeMachine(replica), replica.keepIndex]).toEqual([encodeMachine(machine), machine.keepIndex]);
    return { kind: command.kind, command: bytes, state: encodeMachine(machine) };
  });
  expectGolden(1, steps);
});
