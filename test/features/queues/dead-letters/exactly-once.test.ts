/** Dead letters when processes end, answers are lost and records are trimmed, at each step of a batch. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { RejectedRecords } from '../../../../src/features/queues/dead-letters/rejected-records.ts';
import { ProducerTable } from '../../../../src/partition/state/producer-table.ts';
import { LogError } from '../../../../src/protocol/index.ts';
import { Prng } from '../../../raft/support/prng.ts';
import { amount, firstSeed } from '../../../support/amount.ts';
import { aboutOf, textOf } from './support/queue-cluster.ts';
import { type Fate, TwoLogs } from './support/two-logs.ts';

const FATES: readonly Fate[] = ['killed before', 'killed after', 'failed before', 'failed after', 'late', 'slow'];
const STEPS = ['begin-batch', 'append', 'delivered'] as const;
/** Random runs of `npm test`. */
const TRIED = 10;
const SEEDS = amount(TRIED, 400);
const FROM = firstSeed(1, TRIED);
/** Two of them fill a batch. */
const LARGE = 600_000;

function values(first: number, count: number, bytes = 0): Uint8Array[] {
  return Array.from({ length: count }, (_, at) => Buffer.from(String(first + at).padEnd(bytes)));
}

const numbersIn = (logs: TwoLogs): number[] => logs.letters.map((letter) => Number(textOf(letter)));

/**
 * Sends letters as releases up to 0.5.0 did, whose producer was the queue's id. @returns the function that ends this.
 */
function withUnnamedProducers(): () => void {
  const spy = vi.spyOn(RejectedRecords.prototype, 'firstEpoch').mockReturnValue(0);
  onTestFinished(() => spy.mockRestore());
  return () => spy.mockRestore();
}

describe('every rejected record is a dead letter once', () => {
  const cases = STEPS.flatMap((step) => FATES.flatMap((fate) => [1, 2].map((nth) => [step, fate, nth] as const)));
  test.each(cases)('when step "%s" is %s, in batch %i', { tags: 'slow' }, async (step, fate, nth) => {
    const logs = new TwoLogs();
    logs.reject(values(0, 6, LARGE));
    let count = 0;
    logs.fateOf = (current) => {
      if (current !== step) return 'done';
      count += 1;
      return count === nth ? fate : 'done';
    };
    await logs.run(5);
    expect(count).toBeGreaterThanOrEqual(nth);
    logs.elect();
    // What is slow may come before the new leader begins, or after it has ended.
    if (nth === 1) await logs.arriveLate();
    await logs.run();
    await logs.arriveLate();
    expect(numbersIn(logs)).toEqual([0, 1, 2, 3, 4, 5]);
    expect(logs.leader.counts).toEqual({ pending: 0, stalled: 0 });
  });

  test('in two queues that have one id, also for the batch in flight at the upgrade', async () => {
    const upgrade = withUnnamedProducers();
    const logs = new TwoLogs();
    logs.reject(values(0, 2));
    logs.fateOf = (step) => (step === 'append' ? 'killed after' : 'done');
    await logs.run(2);
    logs.fateOf = () => 'done';
    upgrade();
    logs.openTwin('audit');
    for (const [at, queue] of ['audit', 'send', 'audit'].entries()) {
      await logs.run();
      logs.reject(values(2 + at, 1), queue);
    }
    await logs.run();
    expect(numbersIn(logs)).toEqual([0, 1, 2, 3, 4]);
  });

  test('in a queue that had the id of a deleted one', async () => {
    const upgrade = withUnnamedProducers();
    const logs = new TwoLogs();
    logs.reject(values(0, 2));
    await logs.run();
    upgrade();
    logs.openTwin('audit');
    logs.apply({ kind: 'close', queue: 'send' });
    logs.reject(values(2, 1), 'audit');
    await logs.run();
    expect(numbersIn(logs)).toEqual([0, 1, 2]);
  });

  test('after losses of entries on both sides of the year 2038, each of which starts a higher epoch', async () => {
    const logs = new TwoLogs();
    logs.openTwin('audit');
    const epochs: number[] = [];
    for (const [at, seconds] of [2 ** 31 - 100, 2 ** 31 + 100].entries()) {
      await logs.time.advance(seconds * 1_000 - logs.time.nowMs);
      logs.elect();
      logs.reject(values(at, 1));
      await logs.run();
      epochs.push(...[...logs.machine.get('send')!.targets.values()].map(({ epoch }) => epoch));
    }
    expect(numbersIn(logs)).toEqual([0, 1]);
    expect(epochs[1]).toBeGreaterThan(epochs[0]!);
  });

  test.each([0, 1])('after several losses within a second, with %i batches that were not lost', async (kept) => {
    const logs = new TwoLogs();
    logs.openTwin('audit');
    for (let at = 0; at < 4; at += 1) {
      const lose = await logs.mark();
      logs.reject(values(at, 1));
      await logs.run();
      if (at >= kept) lose();
    }
    expect(numbersIn(logs)).toEqual([0, 1, 2, 3]);
  });

  test('in one epoch however often the sender is idle', async () => {
    const logs = new TwoLogs();
    for (let at = 0; at < 3; at += 1) {
      logs.reject(values(at, 1));
      await logs.run();
      logs.leader.tick();
    }
    expect(numbersIn(logs)).toEqual([0, 1, 2]);
    expect([...logs.machine.get('send')!.targets.values()]).toMatchObject([{ sequence: 3 }]);
  });

  test('after a second loss, if the request of a lost batch arrives just before the next batch', async () => {
    const logs = new TwoLogs();
    const lose = await logs.mark();
    logs.fateOf = (step) => (step === 'append' ? 'late' : 'done');
    logs.reject(values(0, 1));
    await logs.run();
    lose();
    logs.fateOf = (step) => (step === 'begin-batch' ? 'slow' : 'done');
    logs.reject(values(1, 1));
    await logs.run(1);
    await logs.arriveLate();
    expect(numbersIn(logs)).toEqual([0, 1]);
  });

  test('in random runs, with trims: what was trimmed is named', { tags: 'slow' }, async () => {
    for (let seed = FROM; seed < FROM + SEEDS; seed += 1) {
      const random = new Prng(seed);
      const logs = new TwoLogs();
      let rejected = 0;
      for (let step = 0; step < 25; step += 1) {
        logs.fateOf = () => (random.chance(0.3) ? random.pick(FATES) : 'done');
        const count = 1 + random.below(6);
        logs.reject(values(rejected, count, random.chance(0.1) ? LARGE : 0));
        rejected += count;
        if (random.chance(0.1)) logs.trim(random.below(rejected + 1));
        await logs.run(1 + random.below(4));
        if (random.chance(0.4)) logs.elect();
        if (random.chance(0.2)) await logs.arriveLate();
      }
      logs.fateOf = () => 'done';
      logs.elect();
      await logs.run();
      await logs.arriveLate();
      const found = logs.letters.map((letter) => {
        const { origin, missing } = aboutOf(letter);
        const offset = Number(String(origin).split('-')[2]);
        if (missing === undefined && Number(textOf(letter)) !== offset) throw new Error(`seed ${seed}: ${origin}`);
        return offset;
      });
      const expected = Array.from({ length: rejected }, (_, at) => at);
      if (found.sort((a, b) => a - b).join() !== expected.join()) throw new Error(`seed ${seed}: ${found.join()}`);
    }
  });
});

describe('a batch that the other topic may have forgotten', () => {
  const DAY_MS = 24 * 3_600_000;

  /** Two records arrive, and their acknowledgement is lost. */
  async function inDoubt(): Promise<TwoLogs> {
    const logs = new TwoLogs();
    logs.reject(values(0, 2));
    await logs.run();
    logs.reject(values(2, 2));
    logs.fateOf = (step) => (step === 'append' ? 'failed after' : 'done');
    await logs.run(1);
    return logs;
  }

  test('waits for an operator after six days, and is sent again on request', async () => {
    const logs = await inDoubt();
    logs.fateOf = (step) => (step === 'append' ? 'failed before' : 'done');
    await logs.time.advance(6 * DAY_MS);
    await logs.run(3);
    logs.fateOf = () => 'done';
    await logs.time.advance(60_000);
    await logs.run(3);
    expect(logs.leader.stallReason('send')).toContain(
      'The records at offsets 2 to 3 (2) may be in topic "mails.dead" or',
    );
    expect(logs.lines.some(({ level, fields }) => level === 'warn' && 'queue' in fields)).toBe(true);
    expect([numbersIn(logs), logs.leader.counts]).toEqual([[0, 1, 2, 3], { pending: 2, stalled: 1 }]);
    expect(await logs.leader.resolve('send', false)).toBe(2);
    await logs.run();
    expect([numbersIn(logs), logs.leader.counts]).toEqual([[0, 1, 2, 3, 2, 3], { pending: 0, stalled: 0 }]);
  });

  test('waits for an operator when the producer is unknown there, and can be dropped', async () => {
    const logs = await inDoubt();
    logs.producers = new ProducerTable();
    logs.fateOf = () => 'done';
    await logs.run(10);
    expect(logs.leader.stallReason('send')).toContain('it no longer knows what it received');
    expect(await logs.leader.resolve('send', true)).toBe(2);
    await logs.run(2);
    expect([numbersIn(logs), logs.leader.counts]).toEqual([[0, 1, 2, 3], { pending: 0, stalled: 0 }]);
  });

  test('is sent again if lost entries have begun a later epoch', async () => {
    const logs = await inDoubt();
    const epoch = logs.machine.get('send')!.targets.get(2)!.epoch + 5;
    const check = logs.producers.check.bind(logs.producers);
    logs.producers.check = (producer, count) =>
      producer.epoch < epoch ? { kind: 'fenced', epoch } : check(producer, count);
    logs.fateOf = () => 'done';
    logs.elect();
    await logs.run(10);
    expect([numbersIn(logs), logs.leader.counts.stalled]).toEqual([[0, 1, 2, 3, 2, 3], 0]);
  });

  test('is the only one that an operator sends again, also if a retry delivers it meanwhile', async () => {
    const logs = new TwoLogs();
    logs.reject(values(0, 1));
    logs.fateOf = (step) => (step === 'append' ? 'failed before' : 'done');
    await logs.run(1);
    logs.fateOf = () => 'done';
    logs.refusal = new LogError('FORBIDDEN');
    await logs.run(1);
    expect(logs.leader.stallReason('send')).toContain('refuses them now');
    logs.refusal = undefined;
    logs.reject(values(1, 1));
    const fates: Fate[] = ['slow', 'failed after'];
    logs.fateOf = (step) => (step === 'append' ? (fates.shift() ?? 'done') : 'done');
    await logs.run(4);
    const resolved = logs.leader.resolve('send', false);
    await logs.arriveLate();
    await logs.run();
    expect([numbersIn(logs), await resolved]).toEqual([[0, 1], 0]);
  });

  test('does not exist after a pause of days: the sender begins a new epoch', async () => {
    const logs = new TwoLogs();
    for (let at = 0; at < 3; at += 1) {
      logs.reject(values(at, 1));
      await logs.run();
      logs.producers = new ProducerTable();
      await logs.time.advance(8 * DAY_MS);
    }
    expect(numbersIn(logs)).toEqual([0, 1, 2]);
  });
});
