/**
 * Checks P23: the records of a transaction are all appended, each once, or none, as the first verdict says. Of the
 * attempts with one `ref`, one is appended. When commit() resolves, the records are in their topics or its result says
 * why not. Only a retry with the same records counts as a repeat, and no check keeps commit() from appending.
 */
import type { Verdict } from '../../../src/protocol/index.ts';
import type { Arrivals } from '../delayed/arrivals.ts';
import { shortValue, type TargetRecord, type Targets } from '../delayed/targets.ts';
import type { Anomalies } from '../workloads/anomalies.ts';
import { HOUR_MS } from '../workloads/skip-time.ts';
import type { Scheduler } from '../world/scheduler.ts';

/** The cluster remembers verdicts and refs for a day. This leaves room for clocks that are off. */
const REMEMBERED_MS = 21 * HOUR_MS;

/** One transaction of the application's database. */
export interface Transaction {
  readonly ref: string;
  readonly attempts: Attempt[];
  /** The database has it. */
  isStored: boolean;
  /** What checks and operators have answered. */
  readonly answers: Set<Verdict>;
}

/** One call of prepare() or transaction(). Retries with the same records share one list. */
export interface Attempt {
  readonly name: string;
  readonly transaction: Transaction;
  readonly records: readonly TargetRecord[];
  readonly mayBeDropped: (record: TargetRecord) => boolean;
  outcome: 'unknown' | 'refused' | 'prepared';
  /** The verdicts that its own process has sent. */
  readonly sent: Set<Verdict>;
  /** The verdict that the cluster has confirmed. */
  verdict?: Verdict;
  /** commit() has reported that another attempt was appended. */
  isRepeat?: boolean;
  /** It was prepared while the cluster had to remember the ref. */
  isInTime?: boolean;
}

export class OutboxOracle {
  readonly #arrivals: Arrivals;
  readonly #targets: Targets;
  readonly #anomalies: Anomalies;
  readonly #scheduler: Scheduler;
  readonly #transactions = new Map<string, Transaction>();

  constructor(arrivals: Arrivals, targets: Targets, anomalies: Anomalies, scheduler: Scheduler) {
    this.#arrivals = arrivals;
    this.#targets = targets;
    this.#anomalies = anomalies;
    this.#scheduler = scheduler;
  }

  begin(ref: string, name: string, records: readonly TargetRecord[]): Attempt {
    const transaction = this.#transactions.get(ref) ?? { ref, attempts: [], isStored: false, answers: new Set() };
    this.#transactions.set(ref, transaction);
    const first = transaction.attempts.find((attempt) => attempt.records === records);
    if (first !== undefined)
      for (const { value } of records) this.#arrivals.allowRepeat(value, () => !this.#isWithinADay);
    const mayBeDropped = first?.mayBeDropped ?? this.#targets.watch();
    const attempt: Attempt = {
      name,
      transaction,
      records,
      mayBeDropped,
      outcome: 'unknown',
      sent: new Set(),
    };
    transaction.attempts.push(attempt);
    return attempt;
  }

  prepared(attempt: Attempt): void {
    attempt.outcome = 'prepared';
    attempt.isInTime = this.#isWithinADay;
  }

  /** The records of the latest attempt with this ref that was not refused. */
  recordsOf(ref: string): readonly TargetRecord[] | undefined {
    return this.#transactions.get(ref)?.attempts.findLast(({ outcome }) => outcome !== 'refused')?.records;
  }

  /** commit() has failed with DECIDED. */
  commitRefused(attempt: Attempt): void {
    if (!attempt.sent.has('rollback'))
      this.#anomalies.add(
        'lost-transaction',
        `commit() of ${attempt.name} was refused, although it was not rolled back`,
      );
    this.decided(attempt, 'rollback');
  }

  /** Looks the transaction up in the database, for a check or an operator. */
  answer(ref: string): Verdict {
    const transaction = this.#transactions.get(ref)!;
    const verdict = transaction.isStored ? 'commit' : 'rollback';
    transaction.answers.add(verdict);
    return verdict;
  }

  /** The cluster has confirmed this verdict, by accepting it or by refusing the other one. */
  decided(attempt: Attempt, verdict: Verdict): void {
    if ((attempt.verdict ?? verdict) !== verdict)
      this.#anomalies.add('two-verdicts', `${attempt.name} had the verdict ${attempt.verdict}, and now has ${verdict}`);
    attempt.verdict ??= verdict;
  }

  /** A call that prepares the records again after a check's rollback has ended. */
  mayBePreparedAgain(attempt: Attempt): void {
    if (attempt.transaction.answers.has('rollback') && !this.#isWithinADay) attempt.isInTime = false;
  }

  /** The cluster does not know the attempt. */
  notFound({ name }: Attempt): void {
    if (this.#isWithinADay) this.#anomalies.add('forgotten-verdict', `${name} is unknown within a day`);
  }

  /** commit() has resolved with this result. */
  committed(attempt: Attempt, result: string): void {
    const { name, transaction, records, mayBeDropped } = attempt;
    const add = (kind: string, text: string): void =>
      this.#anomalies.add(kind, `commit() of ${name} resolved with ${result}, but ${text}`);
    if (result === 'repeated') {
      attempt.isRepeat = true;
      if (transaction.attempts.length === 1) add('false-result', 'its ref was used once');
    } else if (result === 'dropped') {
      if (!records.some(mayBeDropped)) add('false-result', 'its topics and streams take records');
    } else if (result !== 'pending') {
      const [late] = this.#missingOf(attempt);
      if (late !== undefined) add('overtaken-commit', `${shortValue(late.value)} is not in ${late.topic} yet`);
    }
  }

  /** Describes what must still arrive once every attempt has a verdict. */
  missing(): readonly (readonly [kind: string, text: string])[] {
    const missing: [string, string][] = [];
    for (const transaction of this.#transactions.values()) {
      const { ref, attempts } = transaction;
      const begun = attempts.filter((attempt) => this.#hasArrived(attempt));
      for (const attempt of begun) {
        for (const { value, topic } of this.#missingOf(attempt))
          missing.push([
            'partial-transaction',
            `${shortValue(value)} never arrived in ${topic}, unlike others of ${ref}`,
          ]);
      }
      for (const attempt of attempts.filter(isCommitted)) {
        if (!begun.includes(attempt) && this.#missingOf(attempt).length > 0)
          missing.push(['lost-transaction', `${attempt.name} of ${ref} is committed, but its records never arrived`]);
      }
    }
    return missing;
  }

  checkAtEnd(): void {
    for (const [kind, text] of this.missing()) this.#anomalies.add(kind, text);
    for (const { ref, attempts } of this.#transactions.values()) {
      const arrived = attempts.filter((attempt) => this.#hasArrived(attempt));
      const sharing = ({ records }: Attempt): Attempt[] => arrived.filter((other) => other.records === records);
      const distinct = arrived.filter((attempt) => sharing(attempt)[0] === attempt);
      for (const { name } of distinct.filter((attempt) => !sharing(attempt).some(mayArrive)))
        this.#anomalies.add('uncommitted-records', `${name} arrived, although it was not to be appended`);
      const names = distinct.filter((attempt) => sharing(attempt).every(isBoundByRef)).map(({ name }) => name);
      if (names.length > 1) this.#anomalies.add('repeated-ref', `${ref} arrived as ${names.join(' and ')}`);
    }
  }

  /**
   * Counted from the start of the run, because a node follows skipped time only when it hears of it from the others.
   */
  get #isWithinADay(): boolean {
    return this.#scheduler.skippedMs < REMEMBERED_MS;
  }

  #hasArrived({ records }: Attempt): boolean {
    return records.some(({ value }) => this.#arrivals.of(value) !== undefined);
  }

  #missingOf({ records, mayBeDropped }: Attempt): readonly TargetRecord[] {
    return records.filter((record) => this.#arrivals.of(record.value) === undefined && !mayBeDropped(record));
  }
}

function mayArrive({ outcome, verdict, isRepeat, sent, transaction }: Attempt): boolean {
  if (outcome === 'refused' || verdict === 'rollback' || isRepeat === true) return false;
  return sent.has('commit') || transaction.answers.has('commit');
}

/** Whether the attempt was prepared, also by a late commit(), only while the cluster had to remember its ref. */
function isBoundByRef({ outcome, isInTime }: Attempt): boolean {
  return outcome === 'refused' || isInTime === true;
}

/** Whether the attempt has the verdict commit, or cannot get another one. */
function isCommitted({ outcome, verdict, sent, transaction }: Attempt): boolean {
  if (verdict === 'commit') return true;
  return (
    outcome === 'prepared' && transaction.isStored && !sent.has('rollback') && !transaction.answers.has('rollback')
  );
}
