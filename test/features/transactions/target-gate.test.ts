/** The steps of the argument in target-gate.ts, on a leader whose catalog and log lag as the test decides. */
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeEach, expect, test } from 'vitest';
import type { Context } from '../../../src/broker/feature.ts';
import { nodePlatform } from '../../../src/client/index.ts';
import { Home } from '../../../src/features/transactions/home.ts';
import { TransactionLeader } from '../../../src/features/transactions/leader.ts';
import { TransactionMachine } from '../../../src/features/transactions/machine/index.ts';
import { Predictions } from '../../../src/features/transactions/predictions.ts';
import { TargetGate } from '../../../src/features/transactions/target-gate.ts';
import { Catalog, type CatalogCommand, NO_CLAIM } from '../../../src/machines/index.ts';
import type { ParcelLog } from '../../../src/node/index.ts';

const topicId = 2;
const PART = { target: 1, count: 1, bytes: 1 };
const COMMIT = { kind: 'commit', parts: [PART], claim: NO_CLAIM } as const;
const FLAG = { kind: 'flag-target', topicId } as const;
const DRAIN = { kind: 'drain-target', topicId } as const;
const STREAMS = { kind: 'begin-streams', name: 'out' } as const;

let catalog: Catalog;
let index: number;
/** The committed changes that this node gets only by catching up. */
let missed: CatalogCommand[];
let isLeading: boolean;
let context: Context;
let home: Home;
let gate: TargetGate;

function apply(command: CatalogCommand): string {
  index += 1;
  return catalog.apply(command, { index, appendTimeMs: 1 });
}

beforeEach(() => {
  [catalog, index, missed, isLeading] = [new Catalog(), 0, [], true];
  apply({ kind: 'birth', clusterId: 'c', nodes: [{ id: 'n1', diskUuid: 'd' }] });
  apply({ kind: 'create-topic', name: 'out', partitions: 1, replicas: 1, retention: {} });
  const machine = new TransactionMachine();
  const log = {
    isLeading: async () => isLeading,
    propose: async (bytes: Uint8Array) => {
      await sleep(100);
      return { kind: 'appended', result: machine.apply(bytes, { index: 1, appendTimeMs: 1 }) };
    },
  };
  context = {
    env: nodePlatform,
    host: { catalog },
    levels: { catchUpWithCatalog: async () => missed.splice(0).map(apply) },
    topics: { change: (command: CatalogCommand) => sleep(100, apply(command)) },
  } as unknown as Context;
  home = new Home({ groupId: 9, partition: 0 }, machine, log as unknown as ParcelLog);
  gate = new TargetGate(context, home);
});

test('the flag and streams refuse each other, and a drain that a use has interrupted clears nothing', () => {
  for (const command of [FLAG, DRAIN, FLAG, DRAIN]) apply(command);
  const clear = (drainIndex: number): CatalogCommand => ({ kind: 'clear-target', topicId, drainIndex });
  expect([clear(4), STREAMS, clear(6), STREAMS, FLAG].map(apply)).toEqual([
    'changed',
    'busy',
    'done',
    'done',
    'invalid',
  ]);
});

test('a new leader does not trust a flag that was cleared before its term', async () => {
  apply(FLAG);
  missed = [DRAIN, { kind: 'clear-target', topicId, drainIndex: 4 }, STREAMS];
  await expect(gate.pass(COMMIT, () => home.propose(COMMIT))).rejects.toThrow('has streams');
});

test('a drain learns of its change, and waits for a commit that is still being proposed', async () => {
  missed = [FLAG];
  void home.propose(COMMIT);
  expect([await gate.drain(topicId, 'demotion'), missed]).toEqual([false, []]);
});

test('a deposed leader confirms no drain', async () => {
  isLeading = false;
  await expect(gate.drain(topicId, 'demotion')).rejects.toMatchObject({ code: 'NOT_LEADER' });
});

test('a commit waits for a target that was demoted after its sender had checked it', async () => {
  apply(FLAG);
  const demotion = { reason: 'switch', clusterId: 'other' } as const;
  missed = [{ kind: 'set-demotion', topicId, epoch: 1, demotion }];
  const positions = { hold: async () => ({ verdict: 'gone' as const }), settle: async () => undefined };
  const leader = new TransactionLeader(context, positions, home, new Predictions(context));
  expect(await leader.answer(COMMIT, [])).toEqual({});
  expect(home.machine.commits.size).toBe(0);
});
