/** An operator's decision applies only to the records that it was made about. */
import { expect, test } from 'vitest';
import { LogError } from '../../../src/protocol/index.ts';
import { type Fate, LaterLogs } from './support/later-logs.ts';

test.each([true, false])('a doubt ends with the delivery of its batch (drop: %s)', async (isDropped) => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  const target = logs.targets.get(1)!;
  let fates: Fate[] = ['failed before'];
  logs.fateOf = (step) => (step === 'append' ? (fates.shift() ?? 'done') : 'done');
  target.refusalOf = () => new LogError('FORBIDDEN');
  void logs.accept(1, 'first', 10);
  await logs.time.advance(3_000);
  void logs.accept(1, 'second', 10);
  await logs.time.advance(100);
  expect(logs.leader.stallReason(1)).toContain('refuses them now');

  target.refusalOf = undefined;
  fates = ['done', ...Array<Fate>(20).fill(isDropped ? 'failed before' : 'failed after')];
  await logs.time.advance(5_000);
  const [records] = await Promise.all([logs.leader.resolve([1], isDropped), logs.time.advance(100)]);
  fates = [];
  await logs.time.advance(12_000);
  expect([logs.valuesOf(1), records]).toEqual([['first', 'second'], 0]);
});

test('records can be dropped if their target refuses even the probe', async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  logs.hasCopies = true;
  void logs.accept(1, 'refused', 10);
  await logs.time.advance(3_000);
  const [records] = await Promise.all([logs.leader.resolve([1], true), logs.time.advance(100)]);
  logs.hasCopies = false;
  void logs.accept(1, 'next', 10);
  await logs.time.advance(12_000);
  expect([logs.valuesOf(1), records]).toEqual([['next'], 1]);
});
