/**
 * Wakes the jobs of a queue that wait for an answer, on the leader of their partition. A job is woken only after the
 * leader has seen an answer to a name that the job waits for, so nothing else makes its handler run.
 *
 * No answer is missed. The leader checks after a wait is committed, and the node that stores an answer makes it check
 * after that is committed: whichever comes second sees the other. That node announces the answer first, so if it fails,
 * the leader checks by itself, at growing intervals. A new leader has missed the announcements. It sweeps over all
 * waiting jobs when it takes over, again when the answers that were in flight have arrived, and then once per hour.
 */
import type { Env } from '../../../../base/env.ts';
import { REQUEST_MS } from '../../../../broker/leaders/leader-requests.ts';
import { LogError } from '../../../../protocol/index.ts';
import { awaitedNames } from '../../jobs/intents.ts';
import type { Queue } from '../../machine/index.ts';

export interface AnswerWatcherParts {
  readonly env: Pick<Env, 'clock' | 'logger'>;
  queue(): Queue | undefined;
  /** A linearizable read of the answer's stream. */
  hasAnswer(offset: number, name: string): Promise<boolean>;
  /** Ends the job's delay. The command is proposed synchronously. */
  wake(offset: number): Promise<void>;
}

/** The answers to one job that were announced, but not reported as stored. */
interface Expected {
  count: number;
  readonly sinceMs: number;
  /** How long after `sinceMs` the next check is due. */
  checkAfterMs: number;
}

const SWEEP_MS = 3_600_000;
/** How long an answer is in flight: the announcement and the append each have the time limit of a request. */
const IN_FLIGHT_MS: number = 2 * REQUEST_MS;
const FIRST_CHECK_MS = 1_000;
/** Limit for the jobs that are checked at the same time, and for the retries and the sweep's jobs per tick. */
const CHECKS_MAX = 50;

export class AnswerWatcher {
  readonly #parts: AnswerWatcherParts;
  /** Offsets to check as soon as possible. */
  readonly #due = new Set<number>();
  /** Offsets to check again, the oldest failure first. */
  readonly #failed = new Set<number>();
  /** Offsets that the current sweep has yet to check. */
  #sweep: number[] = [];
  #sweepAtMs = Number.NEGATIVE_INFINITY;
  #sweepPauseMs = IN_FLIGHT_MS;
  readonly #expected = new Map<number, Expected>();
  #checks = 0;
  /**
   * Answers that woke a job since the sweep began. A worker may not find what the leader found, for example in a
   * stream without a value: such a job must not run in a loop.
   */
  readonly #used = new Set<string>();
  #isEnded = false;

  constructor(parts: AnswerWatcherParts) {
    this.#parts = parts;
  }

  /** Reports that a job has begun to wait. Its answer may have arrived since the worker checked. */
  began(offset: number): void {
    this.#due.add(offset);
    this.#checkDue();
  }

  /** Reports that a node is about to store an answer. */
  expect(offset: number): void {
    const count = (this.#expected.get(offset)?.count ?? 0) + 1;
    this.#expected.set(offset, { count, sinceMs: this.#parts.env.clock.monotonicMs(), checkAfterMs: FIRST_CHECK_MS });
  }

  /** Reports that a job has received an answer. @returns whether the job was waiting for a stored answer and woke. */
  async answered(offset: number): Promise<boolean> {
    const isWoken = await this.#check(offset, new Set());
    const expected = this.#expected.get(offset);
    if (expected !== undefined) expected.count -= 1;
    if (expected?.count === 0) this.#expected.delete(offset);
    return isWoken;
  }

  tick(): void {
    const nowMs = this.#parts.env.clock.monotonicMs();
    if (this.#sweep.length === 0 && nowMs >= this.#sweepAtMs) {
      this.#sweep = [...(this.#parts.queue()?.waits.offsets() ?? [])];
      this.#sweepAtMs = nowMs + this.#sweepPauseMs;
      this.#sweepPauseMs = SWEEP_MS;
      this.#used.clear();
    }
    for (const [offset, expected] of this.#expected) {
      if (nowMs - expected.sinceMs < expected.checkAfterMs) continue;
      if (this.awaitedBy(offset).length > 0) this.#due.add(offset);
      if (expected.checkAfterMs >= IN_FLIGHT_MS) this.#expected.delete(offset);
      expected.checkAfterMs *= 2;
    }
    // Retries and the sweep each get a share, so that a steps partition without a leader does not stop the sweep.
    if (this.#due.size < CHECKS_MAX) {
      for (const offset of this.#failed) {
        if (this.#due.size === CHECKS_MAX) break;
        this.#failed.delete(offset);
        this.#due.add(offset);
      }
      for (const offset of this.#sweep.splice(-CHECKS_MAX)) this.#due.add(offset);
    }
    this.#checkDue();
  }

  end(): void {
    this.#isEnded = true;
  }

  #checkDue(): void {
    for (const offset of this.#due) {
      if (this.#isEnded || this.#checks === CHECKS_MAX) return;
      this.#due.delete(offset);
      void this.#checkInBackground(offset);
    }
  }

  async #checkInBackground(offset: number): Promise<void> {
    this.#checks += 1;
    try {
      await this.#check(offset, this.#used);
    } catch (error) {
      if (!LogError.is(error)) throw error;
      // After a lasting error, such as a deleted steps topic, the next sweep is soon enough.
      if (error.retriable || error.outcome === 'unknown') this.#failed.add(offset);
      this.#parts.env.logger.debug({ err: error, offset }, 'the answers of a waiting job could not be read');
    } finally {
      this.#checks -= 1;
    }
    this.#checkDue();
  }

  async #check(offset: number, used: Set<string>): Promise<boolean> {
    for (const name of this.awaitedBy(offset)) {
      const answer = `${offset}/${name}`;
      if (used.has(answer) || !(await this.#parts.hasAnswer(offset, name))) continue;
      // The job may have run meanwhile, and be postponed for another reason.
      if (!this.awaitedBy(offset).includes(name)) return false;
      await this.#parts.wake(offset);
      used.add(answer);
      return true;
    }
    return false;
  }

  /** The names that a job waits for. */
  awaitedBy(offset: number): readonly string[] {
    const queue = this.#parts.queue();
    if (queue?.postponed.has(offset) !== true) return [];
    return awaitedNames(queue, offset);
  }
}
