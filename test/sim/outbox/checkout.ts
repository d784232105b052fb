/**
 * An application with an outbox. It commits, rolls back, stalls or gives up in the middle, and tries a transaction
 * again with the same `ref`, also while another process does, and with the same or other records. Its checks throw and
 * hang until the faults end. Its calls of transaction() follow the manual: they fail after a check's rollback.
 */
import type { Outbox, Prepared } from '../../../src/client/outbox/outbox.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import { CHECK_MS_MAX, type LogError, type Verdict } from '../../../src/protocol/index.ts';
import { failure, isRefusal, orUndefined, type SimClient } from '../clients/client-world.ts';
import type { TargetRecord, Targets } from '../delayed/targets.ts';
import { fromRange } from '../workloads/ranges.ts';
import type { Attempt, OutboxOracle } from './outbox-oracle.ts';

export const OUTBOX = 'checkout';
const CHECK_AFTER_MS = 400;
/** The number of latest refs from which one is tried again. */
const RETRIED_REFS = 6;

export class Checkout {
  readonly #it: SimClient;
  readonly #oracle: OutboxOracle;
  readonly #targets: Targets;
  /** The refs of all processes. */
  readonly #refs: string[];
  #outbox: Outbox;
  readonly #prepared: (readonly [Attempt, Prepared])[] = [];
  #made = 0;

  constructor(it: SimClient, oracle: OutboxOracle, targets: Targets, refs: string[]) {
    this.#it = it;
    this.#oracle = oracle;
    this.#targets = targets;
    this.#refs = refs;
    this.#outbox = this.#open();
  }

  #open(): Outbox {
    const { random, sdk } = this.#it;
    const checkAfterMs = random.chance(0.4) ? CHECK_AFTER_MS : fromRange(random, 1, CHECK_MS_MAX);
    return sdk.outbox(OUTBOX, { check: (ref) => this.#check(ref), checkStoresRollback: true, checkAfterMs });
  }

  async run(): Promise<void> {
    const it = this.#it;
    const { world, random } = it;
    while (!world.isOver) {
      it.countOperation();
      if (random.chance(0.03)) this.#outbox = this.#open();
      await (random.chance(0.25) ? this.#transactInOneCall() : this.#transact());
      if (this.#prepared.length > 0 && random.chance(0.25)) await this.#decideAgain(...random.pick(this.#prepared));
      await it.sleep(random.below(200));
    }
  }

  #newRecords(name: string): readonly TargetRecord[] {
    const { random } = this.#it;
    const targets = this.#targets;
    return Array.from({ length: 1 + random.below(4) }, (_, at) => ({
      topic: targets.pickTopic(random),
      key: random.chance(0.85) ? targets.pickKey(random) : undefined,
      value: targets.padded(`${name}/${at}`, random),
    }));
  }

  async #transactInOneCall(): Promise<void> {
    const it = this.#it;
    const { random } = it;
    const name = `${it.name}.${this.#made++}`;
    const attempt = this.#oracle.begin(name, name, this.#newRecords(name));
    const { transaction } = attempt;
    const databaseError = new Error('the transaction has failed');
    const work = async (): Promise<void> => {
      this.#oracle.prepared(attempt);
      await it.sleep(random.below(random.chance(0.2) ? 2 * CHECK_AFTER_MS : 20));
      if (transaction.answers.has('rollback') || random.chance(0.1)) throw databaseError;
      transaction.isStored = true;
      // The response to COMMIT is lost.
      if (random.chance(0.2)) throw databaseError;
      attempt.sent.add('commit');
    };
    try {
      const { delivery } = await this.#outbox.transaction(attempt.records, work, { ref: name });
      this.#oracle.committed(attempt, delivery);
    } catch (error) {
      if (error !== databaseError && isRefusal(error) && attempt.outcome === 'unknown') attempt.outcome = 'refused';
    }
  }

  async #transact(): Promise<void> {
    const it = this.#it;
    const { random } = it;
    const name = `${it.name}.${this.#made++}`;
    const isRetry = this.#refs.length > 0 && random.chance(0.3);
    const ref = isRetry ? random.pick(this.#refs.slice(-RETRIED_REFS)) : `order-${this.#refs.length}`;
    if (!isRetry) this.#refs.push(ref);
    const records = (isRetry && random.chance(0.7) && this.#oracle.recordsOf(ref)) || this.#newRecords(name);
    const attempt = this.#oracle.begin(ref, name, records);
    let prepared: Prepared;
    try {
      prepared = await this.#outbox.prepare(records, { ref });
    } catch (error) {
      if (isRefusal(error)) attempt.outcome = 'refused';
      return;
    }
    this.#oracle.prepared(attempt);
    await it.sleep(random.below(random.chance(0.1) ? 2 * CHECK_AFTER_MS : 20));
    const verdict = random.chance(0.8) ? 'commit' : 'rollback';
    if (verdict === 'commit') attempt.transaction.isStored = true;
    // The process gives up here, as if it had died, and leaves the verdict to a check.
    if (random.chance(0.2)) return;
    await this.#decide(attempt, prepared, verdict);
    this.#prepared.push([attempt, prepared]);
    if (verdict === 'rollback' || random.chance(0.7)) return;
    const { topic, key } = records[0]!;
    await orUndefined(it.sdk.topic(topic, utf8).append({ key, value: `${name}/after` }));
  }

  /** Repeats the verdict, or contradicts one that is confirmed. */
  #decideAgain(attempt: Attempt, prepared: Prepared): Promise<void> {
    const verdicts: Verdict[] = attempt.verdict === undefined ? [...attempt.sent] : ['commit', 'rollback'];
    return this.#decide(attempt, prepared, this.#it.random.pick(verdicts));
  }

  async #decide(attempt: Attempt, prepared: Prepared, verdict: Verdict): Promise<void> {
    attempt.sent.add(verdict);
    try {
      const result = await prepared[verdict]();
      this.#oracle.decided(attempt, verdict);
      if (verdict === 'commit') this.#oracle.committed(attempt, String(result));
      this.#it.count(verdict === 'commit' ? `commit ${result}` : 'rollback');
    } catch (error) {
      failure(error);
      const { code } = error as LogError;
      if (code === 'DECIDED' && verdict === 'commit') this.#oracle.commitRefused(attempt);
      if (code === 'DECIDED' && verdict === 'rollback') this.#oracle.decided(attempt, 'commit');
      if (code === 'NOT_FOUND') this.#oracle.notFound(attempt);
    }
    if (verdict === 'commit') this.#oracle.mayBePreparedAgain(attempt);
  }

  async #check(ref: string): Promise<Verdict> {
    const it = this.#it;
    const { world, random } = it;
    if (!world.isHealed && random.chance(0.15)) throw new Error('the database is down');
    const verdict = this.#oracle.answer(ref);
    if (random.chance(0.1)) await it.waitFor(() => world.isHealed, Number.POSITIVE_INFINITY);
    it.count('outbox check');
    return verdict;
  }
}
