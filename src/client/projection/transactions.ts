/**
 * Runs the transactions of a projection. Their work is written once, as a generator: it pauses only for a promise, so
 * on a synchronous database no other code runs between BEGIN and COMMIT.
 */
import type { Timers } from '../../base/env.ts';
import { withDeadline } from '../../base/waits.ts';
import { LogError } from '../../protocol/index.ts';
import { isPromise } from '../records/schema.ts';
import type { ProjectionDatabase, TransactionLimit } from './databases.ts';

export type Work<R> = Generator<Promise<unknown>, R>;

/** Takes the place of `await` in a transaction's work. */
export function* awaited<V>(value: V | Promise<V>): Work<V> {
  return isPromise(value) ? yield value : value;
}

function advance<R>(work: Work<R>, step = work.next()): R | Promise<R> {
  if (step.done) return step.value;
  return Promise.resolve(step.value).then(
    (value) => advance(work, work.next(value)),
    (error: unknown) => advance(work, work.throw(error)),
  );
}

export class Transactions<T> {
  readonly #database: ProjectionDatabase<T>;
  readonly #timers: Timers;
  readonly timeoutMs: number;

  constructor(database: ProjectionDatabase<T>, timers: Timers, timeoutMs: number) {
    this.#database = database;
    this.#timers = timers;
    this.timeoutMs = timeoutMs;
  }

  /** A transaction has a time limit, because a database whose host hangs may never answer. @throws LogError TIMEOUT */
  run<R>(work: (transaction: T) => Work<R>, limit: Partial<Omit<TransactionLimit, 'signal'>> = {}): Promise<R> {
    const { timeoutMs = this.timeoutMs, isReadOnly = false } = limit;
    const late = new AbortController();
    const begin = (transaction: T): Promise<R> => advance(work(transaction)) as Promise<R>;
    const ended = this.#database.transaction(
      this.#database.isSynchronous === true ? begin : async (transaction) => await begin(transaction),
      { timeoutMs, isReadOnly, signal: late.signal },
    );
    return withDeadline(this.#timers, timeoutMs, ended, () => {
      const remedy = 'If the database works and holds no lock against it, raise timeoutMs.';
      late.abort(new LogError('TIMEOUT', `A transaction of the projection took over ${timeoutMs} ms. ${remedy}`));
      return late.signal.reason;
    });
  }

  query(transaction: T, sql: string): Work<readonly object[]> {
    return awaited(this.#database.query(transaction, sql));
  }

  restoreSettings(transaction: T): Work<unknown> {
    return awaited(this.#database.restoreSettings?.(transaction));
  }
}
