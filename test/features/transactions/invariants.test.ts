/** Each assertion of transactions fails on a broken state, and no sequence of commands reaches such a state. */
import * as fc from 'fast-check';
import { describe, expect, test, vi } from 'vitest';
import type { Context } from '../../../src/broker/feature.ts';
import { Holds } from '../../../src/features/groups/machine/holds.ts';
import { Coordinator, type CoordinatorCommand, type Hold } from '../../../src/features/groups/machine/index.ts';
import { Allowance } from '../../../src/features/transactions/allowance.ts';
import { commitBatch } from '../../../src/features/transactions/commit-batch.ts';
import { Commits } from '../../../src/features/transactions/commits.ts';
import { Home } from '../../../src/features/transactions/home.ts';
import {
  COMMAND,
  type NativeCommit,
  SLOTS,
  TransactionMachine,
} from '../../../src/features/transactions/machine/index.ts';
import { assertSlotChange } from '../../../src/features/transactions/machine/invariants.ts';
import { encodeState } from '../../../src/features/transactions/machine/state.ts';
import { Predictions } from '../../../src/features/transactions/predictions.ts';
import { type Claim, encode, NO_CLAIM } from '../../../src/machines/index.ts';
import type { ParcelLog } from '../../../src/node/index.ts';
import { type ProducerRow, ProducerRows } from '../../../src/partition/state/producer-rows.ts';
import { slotProducer } from '../../../src/partition/state/slot-producers.ts';
import { FEATURE_LEVEL } from '../../../src/protocol/index.ts';
import { SimTime, simEnv } from '../../broker/support/sim-env.ts';
import { encodeMachine, restoreMachine } from '../../machines/support/machine-bytes.ts';
import { atOnce } from '../../partition/support/state-bytes.ts';
import { join, Log, lock, remove, save, TOPIC } from '../groups/machine/support/log.ts';

const ROW = { topicId: TOPIC, partition: 0, next: 9, term: 1, grant: 2, from: 6 };
const CLAIM: Claim = { group: 'g', consumer: 'a', rows: [ROW] };
const PART = { target: 5, count: 1, bytes: 90, at: 0 };
const COMMIT: NativeCommit = { slot: 0, serial: 7, index: 1, parts: [PART], claim: CLAIM };
const HOLD: Hold = { slot: 0, serial: 7, verdict: 'held', claim: CLAIM };
const ENDED: Hold = { ...HOLD, claim: NO_CLAIM };

const broken = (invariant: string) => `${invariant} is broken`;

describe('a home', () => {
  test.each([
    ['slotWithinHome', { slot: SLOTS }, undefined, 0],
    ['slotRunsOneCommit', { serial: 8 }, COMMIT, 7],
    ['serialGrowsWithEachCommit', {}, undefined, 7],
    ['contentNeverChanges', { index: 2 }, COMMIT, 7],
    ['contentNeverChanges', { claim: NO_CLAIM }, COMMIT, 7],
    ['contentNeverChanges', { parts: [{ ...PART, at: 1 }] }, COMMIT, 7],
  ])('asserts %s for %j', (invariant, change, running, lastSerial) => {
    const commit = { ...COMMIT, ...change };
    expect(() => assertSlotChange({ commit, running, lastSerial })).toThrow(broken(invariant));
  });

  test('checks the commits of a snapshot', () => {
    const bytes = atOnce(encodeState({ serials: [6], commits: [COMMIT], producers: [] }));
    expect(() => restoreMachine(new TransactionMachine(), bytes)).toThrow(broken('serialGrowsWithEachCommit'));
  });

  test('checks a commit that a command changes', () => {
    const machine = new TransactionMachine();
    machine.commits.set(0, COMMIT);
    const drop = encode(COMMAND, { kind: 'drop', slot: 0, serial: 7, targets: [] });
    expect(() => machine.apply(drop, { index: 2, appendTimeMs: 1 })).toThrow(broken('serialGrowsWithEachCommit'));
  });

  test('does not finish a commit with a failing step', async () => {
    const env = simEnv(new SimTime(), 1, [], { isOver: false, skewMs: 0 });
    const context = { env, host: { catalog: { level: FEATURE_LEVEL } } } as Context;
    const home = new Home({ groupId: 9, partition: 0 }, new TransactionMachine(), {} as ParcelLog);
    const settle = async () => [...commits.running][0]!.failures.set(PART.target, new Error('no leader'));
    const commits: Commits = new Commits(
      context,
      { hold: async () => ({ verdict: 'held' }), settle },
      home,
      new Predictions(context),
    );
    await expect(commits.complete({ ...COMMIT, parts: [] })).rejects.toThrow('all its steps have succeeded');
  });

  test('does not let a batch wait for a turn that never comes', async () => {
    await expect(new Allowance(1, 0).spend(2, async () => undefined)).rejects.toThrow('has running work');
  });

  test('gets no commit with two parts for one target', async () => {
    const topic = { id: 1, name: 't', settings: {}, partitions: [{ partition: 0, groupId: 5 }] };
    const context = {
      env: simEnv(new SimTime(), 1, [], { isOver: false, skewMs: 0 }),
      options: { batchBytesMax: 1_000 },
      host: { catalog: { level: FEATURE_LEVEL } },
      shedding: { expect: vi.fn() },
      // Both names lead to the same topic.
      routes: { topic: () => topic, partition: () => ({ topic }) },
    } as unknown as Context;
    const records = ['t', 'alias'].map((name) => ({ topic: name, value: 'v' }));
    const fields = { group: 'g', consumer: 'a', topic: 't', partition: 0, grant: 1, from: 0, next: 1, records };
    const permissions = { expectAppender: vi.fn(), allowed: (_: string, batch: Uint8Array) => batch, charge: vi.fn() };
    const homes = { ensure: vi.fn().mockResolvedValue(topic), ask: vi.fn() };
    await expect(commitBatch(context, homes, fields, new Uint8Array(0), permissions)).rejects.toThrow('has one part');
  });
});

describe('a coordinator', () => {
  /** Consumer `a` of group `g` owns partition 0, and has saved position 4. */
  function owned(): Log {
    const log = new Log();
    log.apply(join('a'));
    log.assign('a');
    log.apply(save('a', { grant: ROW.grant, next: 4 }));
    return log;
  }

  test.each<[string, Hold, Hold]>([
    ['refusalHoldsNothing', ENDED, { ...HOLD, serial: 8, verdict: 'gone' }],
    ['serialNeverFalls', ENDED, { ...ENDED, serial: 6 }],
    ['verdictStands', ENDED, { ...ENDED, verdict: 'moved' }],
    ['endedHoldStaysEnded', ENDED, HOLD],
    ['holdEndsBeforeSlotIsReused', HOLD, { ...HOLD, serial: 8 }],
    ['positionHasOneHold', HOLD, { ...HOLD, slot: 1 }],
  ])('asserts %s', (invariant, before, hold) => {
    const holds = new Holds();
    holds.set(before);
    expect(() => holds.set(hold)).toThrow(broken(invariant));
  });

  test('asserts heldPositionNeverFalls', () => {
    const log = owned();
    log.machine.holds.set(HOLD);
    vi.spyOn(log.machine.holds, 'forgetTopics').mockReturnValue();
    expect(() => log.apply({ kind: 'forget-topics', topicIds: [TOPIC] })).toThrow(broken('heldPositionNeverFalls'));
  });

  test('asserts heldPositionStaysBeforeBatch', () => {
    const { machine } = owned();
    machine.holds.set({ ...HOLD, claim: { ...CLAIM, rows: [{ ...ROW, from: 3 }] } });
    const bytes = encodeMachine(machine);
    expect(() => restoreMachine(new Coordinator(), bytes)).toThrow(broken('heldPositionStaysBeforeBatch'));
  });

  test.each(['unknown', 'l'])('asserts groupOutlastsItsHold for the group %s', (group) => {
    const log = new Log();
    log.apply(lock('o'));
    log.machine.holds.set({ ...HOLD, claim: { ...CLAIM, group } });
    expect(() => log.apply({ kind: 'settle', group, slot: 0, serial: 7 })).toThrow(broken('groupOutlastsItsHold'));
  });

  test('keeps its invariants whatever commands are lost, repeated or reordered', async () => {
    const small = fc.nat(2);
    const step = fc.record({ kind: fc.nat(13), slot: small, serial: fc.nat(6), partition: fc.nat(1), offset: small });
    let holdsSeen = 0;
    const run = (steps: (typeof step extends fc.Arbitrary<infer Step> ? Step : never)[]): void => {
      const log = owned();
      for (const { kind, slot, serial, partition, offset } of steps) {
        const group = log.machine.group('g');
        const { grant = 0, owner = 'a' } = (group && log.row(partition)) ?? {};
        const key = { topicId: TOPIC, partition };
        const row = { ...key, grant, term: 1, from: 3 + offset, next: 4 + offset };
        const claim = { group: 'g', consumer: owner, rows: [row] };
        const id = { group: 'g', slot, serial };
        const consumer = slot === 0 ? 'b' : 'a';
        const assigned = group?.consumers.has(consumer) ? [{ ...key, consumer }] : [];
        const commands: readonly CoordinatorCommand[] = [
          { kind: 'hold', ...id, verdict: 'held', claim },
          { kind: 'hold', ...id, verdict: 'held', claim: { ...claim, rows: [row, { ...row, from: 6 }] } },
          { kind: 'hold', ...id, verdict: offset === 0 ? 'gone' : 'held', claim: { ...claim, rows: [] } },
          { kind: 'settle', ...id },
          { kind: 'drop-hold', ...id },
          save(owner, { partition, grant, next: 3 + serial }),
          save(owner, { partition, grant, next: serial, ifWas: 4 }),
          save('', { partition, next: serial }),
          join(consumer, { isLock: offset === 0 }),
          remove([consumer]),
          { kind: 'assign', group: 'g', epoch: group?.epoch ?? 0, rows: assigned },
          { kind: 'delete-positions', group: 'g', rows: [key] },
          { kind: 'delete-group', group: 'g' },
          { kind: 'forget-topics', topicIds: [TOPIC] },
        ];
        log.apply(commands[kind]!);
        restoreMachine(log.machine, encodeMachine(log.machine));
        holdsSeen += log.machine.holds.topicIds().length;
      }
    };
    await fc.assert(fc.property(fc.array(step, { minLength: 20, maxLength: 40 }), run), { numRuns: 200 });
    expect(holdsSeen).toBeGreaterThan(0);
  });
});

describe('a target', () => {
  test.each([
    [0, 1],
    [7, 4_096],
  ])('gets no batch under an id that it would let expire: home %i, slot %i', (home, slot) => {
    expect(() => slotProducer(home, slot, 1)).toThrow('targets recognize the producer of a slot');
  });

  test('does not remove the latest producer of a slot', () => {
    const rows = new ProducerRows();
    const row = { id: 'aa'.repeat(16), batches: [] };
    rows.put(row as unknown as ProducerRow);
    row.id = slotProducer(7, 1, 1).id;
    expect(() => rows.removeOldest()).toThrow('is never removed');
  });
});
