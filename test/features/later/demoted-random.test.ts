// @module-tag slow
/** Days of delayed records, outboxes and demotions under random faults. No simulator seed runs for that long. */
import { expect, test } from 'vitest';
import type { Accepted } from '../../../src/features/later/leader.ts';
import { BUCKET_MS, bucketAt } from '../../../src/features/later/machine/index.ts';
import { crc32c } from '../../../src/partition/index.ts';
import { encodeRecordBatch, LogError, type Verdict } from '../../../src/protocol/index.ts';
import { Prng } from '../../raft/support/prng.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { type Fate, LaterLogs } from './support/later-logs.ts';

interface Sent {
  readonly value: string;
  readonly target: number;
  /** Whether the record must arrive, may arrive, or must not arrive. */
  outcome: 'must' | 'may' | 'never';
}

interface Delayed extends Sent {
  accepted?: Accepted | undefined;
}

interface Transaction extends Sent {
  isPrepared: boolean;
  verdict?: Verdict;
}

const HOUR_MS = 60 * BUCKET_MS;
const DELAY_MS_MAX = 60 * HOUR_MS;
const ROUNDS = 80;
const SEEDS = 2;
const FAULTS: readonly Fate[] = ['killed before', 'killed after', 'failed before', 'failed after', 'late'];

function ignoreLogError(error: unknown): void {
  if (!LogError.is(error)) throw error;
}

class Scenario {
  readonly logs = new LaterLogs();
  readonly delayed: Delayed[] = [];
  readonly transactions: Transaction[] = [];
  /** Two partitions of topic `a`, and one of topic `b`. */
  readonly targets = [...this.logs.grow(2), 2];
  /** Whether the clock goes back, after which a new record can be due before one that was delivered. */
  readonly hasJumps: boolean;
  readonly #random: Prng;
  /** Due times are rounded to one of these, so that records of different ages and targets share buckets. */
  readonly #grainsMs: readonly number[];
  #epoch = 0;

  constructor(seed: number) {
    this.#random = new Prng(seed);
    this.hasJumps = seed % 8 === 7;
    this.#grainsMs = seed % 3 === 0 ? [1, 6 * HOUR_MS] : [12 * HOUR_MS];
  }

  async runWithFaults(): Promise<void> {
    const { logs } = this;
    const random = this.#random;
    const faultRate = random.pick([0, 0.004, 0.02]);
    logs.fateOf = (step) => {
      // These calls race with the leader's own writes, such as those of a relocation.
      if (random.chance(0.15)) logs.time.add(random.below(3), undefined, () => this.withdraw());
      if (random.chance(0.01)) logs.time.add(random.below(3), undefined, () => this.#toggleDemotion());
      // A trim stops at a time, so it separates only records between which time has passed.
      if (random.chance(0.03)) logs.life.skewMs += random.pick([BUCKET_MS, HOUR_MS, 8 * HOUR_MS]);
      if (!random.chance(step === 'append' ? 4 * faultRate : faultRate)) return 'done';
      const fate = random.pick(FAULTS);
      // Only a leader that is deposed does not learn the outcome of a write to its own log.
      if (step !== 'append' || !fate.startsWith('failed')) logs.time.add(0, undefined, () => logs.elect());
      return fate;
    };
    for (let round = 0; round < ROUNDS; round += 1) {
      logs.readMs = random.pick([1, 1, 30]);
      for (let left = random.below(round === 0 ? 60 : 8); left > 0; left -= 1) this.#accept();
      if (random.chance(0.1)) this.#prepare();
      if (random.chance(0.1)) this.#decide(random.pick(this.transactions));
      if (random.chance(0.2)) this.withdraw();
      if (random.chance(0.08)) this.#toggleDemotion();
      if (random.chance(0.003)) this.#apply({ kind: 'delete-topic', name: 'b' });
      if (random.chance(faultRate)) logs.time.add(random.below(1_500), undefined, () => logs.elect());
      if (this.hasJumps && random.chance(0.05)) logs.life.skewMs -= random.pick([3_000, 10 * BUCKET_MS, 3 * HOUR_MS]);
      logs.targets.get(random.pick(this.targets))!.isFull = random.chance(0.1);
      await logs.time.advance(random.below(50));
      await this.pass(random.pick([0, BUCKET_MS, BUCKET_MS, 10 * BUCKET_MS, 10 * BUCKET_MS, HOUR_MS, 8 * HOUR_MS]));
      if (random.chance(0.1)) await logs.arriveLate();
    }
    logs.fateOf = () => 'done';
    logs.readMs = 1;
    for (const target of logs.targets.values()) target.isFull = false;
    await this.pass(BUCKET_MS);
  }

  /** Lets time pass while the leader is paused, which is cheap, and then lets it work. */
  async pass(durationMs: number): Promise<void> {
    const { logs } = this;
    logs.life.heldUntilMs = logs.time.nowMs + durationMs;
    await logs.time.advance(durationMs);
    logs.outbox.tick();
    await logs.time.advance(1_500);
  }

  /** Lets time pass in steps of 12 hours, each with the minutes of a trim. */
  async passDays(days: number): Promise<void> {
    for (let step = 0; step < 2 * days; step += 1) {
      for (const stepMs of [12 * HOUR_MS, HOUR_MS, 10 * BUCKET_MS, BUCKET_MS, BUCKET_MS]) await this.pass(stepMs);
    }
  }

  setDemoted(name: string, isDemoted: boolean): void {
    this.#epoch += 1;
    const command = { kind: 'set-demotion', topicId: this.logs.catalog.topic(name)?.id ?? 0, epoch: this.#epoch };
    this.#apply({ ...command, ...(isDemoted && { demotion: { reason: 'switch', clusterId: 'us' } }) });
  }

  /** Repeats the verdicts, and gives one to each transaction that is still open. */
  decideAll(): void {
    for (const transaction of this.transactions) this.#decide(transaction);
  }

  #apply(command: object): void {
    this.logs.catalog.apply(command, { index: 100, appendTimeMs: 1 });
  }

  #toggleDemotion(): void {
    const name = this.#random.pick(['a', 'a', 'b']);
    this.setDemoted(name, this.logs.catalog.topic(name)?.demotion === undefined);
  }

  #accept(): void {
    const random = this.#random;
    const sent: Delayed = { value: `d${this.delayed.length}`, target: random.pick(this.targets), outcome: 'may' };
    this.delayed.push(sent);
    const wantedMs = random.below(random.pick([10 * HOUR_MS, DELAY_MS_MAX, DELAY_MS_MAX]));
    const delayMs = wantedMs - ((this.logs.nowMs + wantedMs) % random.pick(this.#grainsMs)) + random.below(3);
    void this.logs.accept(sent.target, sent.value, Math.abs(delayMs)).then((accepted) => {
      if (accepted !== undefined) Object.assign(sent, { accepted, outcome: 'must' });
    });
  }

  /** Cancels or discards a record. */
  withdraw(): void {
    const { leader, targets } = this.logs;
    const isWaiting = ({ outcome, target, value }: Sent): boolean =>
      outcome === 'must' && !targets.get(target)!.arrived.some((one) => one.value === value);
    const sent: Delayed | undefined = this.#random.pick(this.delayed.filter(isWaiting));
    if (sent?.accepted === undefined) return;
    const { id, dueMs } = sent.accepted;
    sent.outcome = 'may';
    const discard = async (): Promise<boolean> => {
      let isFound = false;
      await leader.discard(sent.target, [bucketAt(dueMs)], (entry) => {
        isFound ||= entry.id === id;
        return entry.id === id;
      });
      return isFound;
    };
    const isDemoted = this.logs.catalog.topicOfGroup(sent.target)?.demotion !== undefined;
    const call = isDemoted && this.#random.chance(0.5) ? discard() : leader.cancel(sent.target, id, bucketAt(dueMs));
    call.then((isWithdrawn) => {
      sent.outcome = isWithdrawn ? 'never' : 'must';
    }, ignoreLogError);
  }

  #prepare(): void {
    const [value, target] = [`t${this.transactions.length}`, this.#random.pick(this.targets)];
    const transaction: Transaction = { value, target, outcome: 'never', isPrepared: false };
    this.transactions.push(transaction);
    const batch = encodeRecordBatch([{ value: Buffer.from(value) }], { nowMs: 1, crc32c });
    const row = { outbox: 'shop', id: value, ref: value, records: 1, checkAfterMs: 1_000 };
    this.logs.outbox.prepare(row, [{ target, batch }]).then(() => {
      transaction.isPrepared = true;
    }, ignoreLogError);
  }

  #decide(transaction: Transaction | undefined): void {
    if (transaction === undefined) return;
    transaction.verdict ??= transaction.isPrepared && this.#random.chance(0.7) ? 'commit' : 'rollback';
    if (transaction.verdict === 'commit') transaction.outcome = 'must';
    this.logs.outbox.decide({ outbox: 'shop', id: transaction.value }, transaction.verdict).catch(ignoreLogError);
  }
}

const seeds = Array.from({ length: amount(SEEDS, 5) }, (_, at) => firstSeed(1, SEEDS) + at);

test.each(seeds)('records outlast the trims of demoted targets, and arrive once with seed %i', async (seed) => {
  const scenario = new Scenario(seed);
  const { logs, delayed, transactions } = scenario;
  await logs.time.advance(100);
  await scenario.runWithFaults();

  scenario.setDemoted('a', true);
  await scenario.passDays(1);
  for (let left = 5; left > 0; left -= 1) scenario.withdraw();
  await scenario.passDays(2);
  expect(logs.earliest).toBeGreaterThan(Math.max(...delayed.map(({ accepted }) => accepted?.id ?? 0)));

  if (seed % 2 === 0) logs.elect();
  for (const name of ['a', 'b']) scenario.setDemoted(name, false);
  scenario.decideAll();
  await logs.time.advance(15_000);
  await logs.arriveLate();
  for (const target of scenario.targets) {
    const arrived = logs.valuesOf(target);
    const sent = [...delayed, ...transactions].filter((one) => one.target === target);
    const allowed = sent.filter(({ outcome }) => outcome !== 'never').map(({ value }) => value);
    expect(arrived, 'duplicates').toEqual([...new Set(arrived)]);
    expect(
      arrived.filter((value) => !allowed.includes(value)),
      'withdrawn records',
    ).toEqual([]);
    const missing = sent.filter(({ outcome, value }) => outcome === 'must' && !arrived.includes(value));
    if (!logs.catalog.isDeleted(target)) expect(missing, 'lost records').toEqual([]);
    const positions = arrived.flatMap((value) => delayed.find((one) => one.value === value)?.accepted ?? []);
    if (!scenario.hasJumps) expect(positions).toEqual(positions.toSorted((a, b) => a.dueMs - b.dueMs || a.id - b.id));
  }
  await scenario.passDays(2);
  expect(logs.storedBytes).toBe(0);
  expect(logs.lines.filter(({ level }) => level === 'error')).toEqual([]);
});
