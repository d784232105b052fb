/** The positions that transactions hold in the coordinator. */
import { expect, test } from 'vitest';
import {
  Coordinator,
  type CoordinatorCommand,
  encodeCommand,
  rowOf,
} from '../../../src/features/groups/machine/index.ts';
import type { Claim } from '../../../src/machines/index.ts';
import { encodeMachine, restoreMachine } from '../../machines/support/machine-bytes.ts';
import { Led, TOPIC } from './support/led.ts';

const ROW = { topicId: TOPIC, partition: 0, next: 5, term: 0, note: '', grant: 0, from: 0 };
const CLAIM: Claim = { group: 'g', consumer: 'a', rows: [ROW] };
/** Commands have the field `slot`, and requests have `lane`. */
const ID = { group: 'g', slot: 3, lane: 3, serial: 10 };
const hold = (led: Led, more = {}) => led.wait(led.ask({ kind: 'hold', targets: [], ...ID, claim: CLAIM, ...more }));
const settle = (led: Led, more = {}) => led.wait(led.ask({ kind: 'settle', ...ID, ...more }));
const positionIn = (machine: Coordinator) => rowOf(machine.group('g')!, ROW)?.position?.next;

/** Joins the consumer `a`. @returns its claim. */
async function claimIn(led: Led): Promise<Claim> {
  return { ...CLAIM, rows: [{ ...ROW, grant: (await led.joined('a')).rows[0]!.grant }] };
}

test('nothing else changes a held position or its group, also after a snapshot', async () => {
  const led = new Led({ partitions: 1 });
  const claim = await claimIn(led);
  await hold(led, { claim });
  const machine = new Coordinator();
  restoreMachine(machine, encodeMachine(led.machine));
  const apply = (command: CoordinatorCommand) =>
    machine.apply(encodeCommand(command), { index: 9, appendTimeMs: 9 }).kind;
  const group = 'g';
  expect(apply({ kind: 'hold', ...ID, slot: 4, verdict: 'held', claim })).toBe('held');
  apply({ kind: 'remove', group, consumers: ['a'] });
  expect(apply({ kind: 'save', group, consumer: '', rows: [{ ...ROW, ifWas: undefined }] })).toBe('held');
  expect(apply({ kind: 'delete-positions', group, rows: [ROW] })).toBe('held');
  expect(apply({ kind: 'delete-group', group })).toBe('held');
  const owner = { id: 'o', instance: '', startedAtMs: 0, topics: [], sessionMs: 1, revokeMs: 1 };
  expect(apply({ kind: 'join', group, isLock: true, ...owner })).toBe('wrong-kind');
  apply({ kind: 'set-expiry', group, afterMs: 1 });
  apply({ kind: 'expire', groups: [{ name: group, usedAtMs: 9 }] });
  apply({ kind: 'settle', ...ID, serial: 9 });
  expect(positionIn(machine)).toBeUndefined();
  apply({ kind: 'settle', ...ID });
  expect(positionIn(machine)).toBe(5);
});

test('the owner cannot save a held position, and its successor waits for it', async () => {
  const led = new Led({ partitions: 1 });
  const row = { ...ROW, grant: (await led.joined('a')).rows[0]!.grant, ifWas: undefined };
  await hold(led, { claim: { ...CLAIM, rows: [row] } });
  expect(await led.wait(led.ask({ kind: 'list-holds' }))).toEqual([{ group: 'g', lane: 3, serial: 10 }]);
  await expect(led.wait(led.ask({ kind: 'save', group: 'g', consumer: 'a', rows: [row] }))).rejects.toMatchObject({
    code: 'NOT_YET',
  });
  await led.wait(led.ask({ kind: 'remove', group: 'g', consumer: 'a' }));
  const { seen, ...waiting } = await led.joined('b');
  expect(waiting).toMatchObject({ rows: [], awaited: [{ partition: 0 }] });
  const poll = led.sync('b', { seen, waitMs: 3_000 });
  await settle(led);
  expect((await led.wait(poll, 50)).rows).toMatchObject([{ position: { next: 5 } }]);
});

test('the owner can save the start of its held batch, but cannot rewind', async () => {
  const led = new Led({ partitions: 1 });
  const row = { ...ROW, from: 2, grant: (await led.joined('a')).rows[0]!.grant };
  await hold(led, { claim: { ...CLAIM, rows: [row] } });
  const save = (next: number, ifWas?: number) =>
    led.wait(led.ask({ kind: 'save', group: 'g', consumer: 'a', rows: [{ ...row, next, ifWas }] }));
  await save(2);
  await expect(save(3)).rejects.toMatchObject({ code: 'NOT_YET' });
  await expect(save(1, 2)).rejects.toMatchObject({ code: 'NOT_YET' });
  expect(positionIn(led.machine)).toBe(2);
  await settle(led);
  expect(positionIn(led.machine)).toBe(5);
});

test('a repeated or delayed request holds nothing', async () => {
  const led = new Led({ partitions: 1 });
  const claim = await claimIn(led);
  await hold(led, { claim });
  await settle(led);
  expect(await hold(led, { claim })).toMatchObject({ verdict: 'held' });
  expect(await hold(led, { claim, serial: 9 })).toMatchObject({ isSuperseded: true });
  expect(led.machine.holds.of('g')).toEqual([]);
});

test.each([0, 2_000])('deleting an input %i ms after its hold was proposed leaves no position', async (afterMs) => {
  const led = new Led({ partitions: 1 });
  const claim = await claimIn(led);
  led.commitMs = 1_000;
  const held = led.ask({ kind: 'hold', targets: [], ...ID, claim });
  await led.time.advance(afterMs);
  led.topics.delete(TOPIC);
  await led.time.advance(3_000);
  expect(await held).toMatchObject({ verdict: 'held' });
  await settle(led);
  await led.wait(led.ask({ kind: 'remove', group: 'g', consumer: 'a' }));
  expect(led.machine.group('g')).toBeUndefined();
});

test('deleting an input that only a hold names leaves no position', async () => {
  const led = new Led({ partitions: 1 });
  expect(await hold(led, { claim: await claimIn(led) })).toMatchObject({ verdict: 'held' });
  await led.wait(led.ask({ kind: 'remove', group: 'g', consumer: 'a' }));
  led.topics.delete(TOPIC);
  await led.time.advance(3_000);
  await settle(led);
  expect(led.machine.group('g')).toBeUndefined();
});
