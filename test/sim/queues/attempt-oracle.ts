/** Checks the stored attempts of jobs against the failures that their handlers have thrown. */
import type { FailedAttempt } from '../../../src/protocol/index.ts';

interface Failure {
  readonly offset: number;
  readonly delivery: number;
  /** The failure must be stored: it was acknowledged after the faults had ended, or it was read before. */
  isDue: boolean;
}

export class AttemptOracle {
  readonly #fail: (problem: string) => void;
  /** The failures by their messages, which are unique. */
  readonly #failures = new Map<string, Failure>();

  constructor(fail: (problem: string) => void) {
    this.#fail = fail;
  }

  /** @returns the message of the error. */
  failed(offset: number, delivery: number): string {
    const message = `failure ${this.#failures.size}`;
    this.#failures.set(message, { offset, delivery, isDue: false });
    return message;
  }

  mustBeStored(message: string): void {
    this.#failures.get(message)!.isDue = true;
  }

  /** Checks that each attempt is a real failure of this job, and is listed once. */
  read(offset: number, attempts: readonly FailedAttempt[]): void {
    const seen = new Set<string>();
    for (const { delivery, error } of attempts.filter(({ error }) => error.name !== 'LeaseExpired')) {
      const failure = this.#failures.get(error.message);
      const what = `job ${offset} has the attempt "${error.message}" of delivery ${delivery}`;
      if (failure?.offset !== offset || failure.delivery !== delivery) this.#fail(`${what}, which it never made`);
      else failure.isDue = true;
      if (seen.has(error.message)) this.#fail(`${what} twice`);
      seen.add(error.message);
    }
  }

  /** Names a failure of the job that must be stored, but is not among these attempts. */
  missing(offset: number, attempts: readonly FailedAttempt[]): string | undefined {
    const stored = new Set(attempts.map(({ error }) => error.message));
    for (const [message, failure] of this.#failures) {
      const isLost = failure.offset === offset && failure.isDue && !stored.has(message);
      if (isLost) return `job ${offset} lacks the attempt "${message}"`;
    }
    return undefined;
  }
}
