/**
 * Gives the verdict on prepared records. Invariant: commit() fails with DECIDED only after a rollback() of the same
 * object. The caller of commit() knows that its database has committed, whereas an operator can be wrong.
 *
 * A transaction takes three steps: prepare the records, commit in the database, and send the verdict. After a crash
 *
 *   - before the records are prepared, the database transaction has not begun;
 *   - before the verdict is durable, the records stay prepared, and a check asks the database;
 *   - later, the cluster appends the records.
 *
 * So only a rollback before the database commits can lose records. The 'rollback' of a check therefore counts only if
 * the check stores it in the database, which prevents that commit (docs/outbox.md). After any other rollback, a process
 * that is still alive prepares the records again as a new attempt, which is open until it has a verdict of its own. All
 * attempts have one ref, so the cluster appends at most one of them. Their ids are consecutive, so repeated calls find
 * the same attempts.
 */
import { assert, type Delivery, LogError } from '../../protocol/index.ts';

/** The requests about one attempt. Each can be repeated, and fails with DECIDED if it contradicts a verdict. */
export interface AttemptRequests {
  prepare(id: string): Promise<unknown>;
  commit(id: string): Promise<Delivery>;
  rollback(id: string): Promise<void>;
}

export class PreparedAttempts {
  readonly #firstId: string;
  readonly #requests: AttemptRequests;
  /** The number of the latest attempt that the cluster is known to have. */
  #latest = 0;
  /** The number of the latest attempt whose commit was refused. */
  #refused = -1;
  #isRolledBack = false;

  /** @param firstId The attempt that is already prepared. */
  constructor(firstId: string, requests: AttemptRequests) {
    this.#firstId = firstId;
    this.#requests = requests;
  }

  /** Whether commit() has found the records rolled back, and is not known to have prepared them again. */
  get isDiscarded(): boolean {
    return this.#refused === this.#latest;
  }

  async commit(): Promise<Delivery> {
    for (;;) {
      const attempt = this.#latest;
      try {
        return await this.#requests.commit(this.#idOf(attempt));
      } catch (error) {
        if (!isDecided(error) || this.#isRolledBack) throw error;
      }
      this.#refused = Math.max(this.#refused, attempt);
      assert(this.#refused <= this.#latest, 'only a prepared attempt is refused');
      // An earlier call may have prepared the next attempt, and that attempt may already have a verdict.
      await this.#requests.prepare(this.#idOf(attempt + 1)).catch(unlessDecided);
      this.#latest = Math.max(this.#latest, attempt + 1);
    }
  }

  rollback(): Promise<void> {
    this.#isRolledBack = true;
    return this.#requests.rollback(this.#idOf(this.#latest));
  }

  #idOf(attempt: number): string {
    return attempt === 0 ? this.#firstId : `${this.#firstId}-${attempt}`;
  }
}

function unlessDecided(error: unknown): void {
  if (!isDecided(error)) throw error;
}

function isDecided(error: unknown): boolean {
  return LogError.is(error) && error.code === 'DECIDED';
}
