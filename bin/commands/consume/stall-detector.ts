/**
 * Reports why `consume` receives no records. A subscription retries silently and without limit, which suits an
 * application but not a command in a script. So after one second without records, the state of the topic is requested
 * over a separate connection, and a problem is printed once.
 *
 * With --exit-at-tail all expected records exist already, so receiving none for the request timeout is a failure.
 *
 * Time is counted in ticks, so that time during which this process was suspended does not count.
 */
import { LogError } from '../../../src/client/index.ts';

export interface Problem {
  readonly message: string;
  readonly details?: LogError['details'];
}

export interface StallDetectorEnv {
  /** Requests the state of the topic. @returns undefined if there is no problem. */
  findProblem(): Promise<Problem | undefined>;
  log(line: string): void;
  every(periodMs: number, fn: () => void): { cancel(): void };
}

export interface StallDetectorOptions {
  /** Time without records after which onFailure is called; undefined: never. */
  readonly limitMs: number | undefined;
  readonly onFailure: (error: LogError) => void;
}

export const TICK_MS = 1_000;
/** Ticks until the next request if there is no problem: most likely, nothing is appended to the topic. */
export const IDLE_TICKS = 30;

export class StallDetector {
  readonly #env: StallDetectorEnv;
  readonly #onFailure: (error: LogError) => void;
  readonly #limitTicks: number;
  readonly #timer: { cancel(): void };
  /** Ticks since the last record; undefined while records are being written. */
  #idleTicks: number | undefined = 0;
  /** Value of #idleTicks at which the next request is sent. */
  #requestAt = 1;
  #isRequesting = false;
  /** The problem that was printed last, if it still exists. */
  #problem: Problem | undefined;

  constructor(env: StallDetectorEnv, { limitMs = Number.POSITIVE_INFINITY, onFailure }: StallDetectorOptions) {
    this.#env = env;
    this.#onFailure = onFailure;
    this.#limitTicks = Math.ceil(limitMs / TICK_MS);
    this.#timer = env.every(TICK_MS, () => this.#onTick());
  }

  /** The command is waiting for the next record. */
  onWaiting(): void {
    this.#idleTicks = 0;
    this.#requestAt = 1;
  }

  /** Records were received and are being written. */
  onRecords(): void {
    this.#idleTicks = undefined;
    this.#clearProblem();
  }

  stop(): void {
    this.#timer.cancel();
  }

  #onTick(): void {
    if (this.#idleTicks === undefined) return;
    // The first tick may come immediately after the wait began, so it does not count.
    const ticks = this.#idleTicks++;
    // The result of the request may be the reason for the failure.
    if (this.#isRequesting) return;
    if (ticks >= this.#limitTicks) {
      this.stop();
      const why = this.#problem?.message ?? 'The node responds, but sends no records.';
      const what = `The topic has more records, but none arrived for ${ticks} s. ${why}`;
      const archive = this.#problem?.details?.archive;
      this.#onFailure(
        new LogError('CONNECTION', what, { outcome: 'none', details: archive === undefined ? {} : { archive } }),
      );
    } else if (ticks >= this.#requestAt) void this.#request();
  }

  async #request(): Promise<void> {
    this.#isRequesting = true;
    const problem = await this.#env.findProblem();
    this.#isRequesting = false;
    // Records arrived in the meantime.
    if (this.#idleTicks === undefined) return;
    if (problem === undefined) {
      if (this.#limitTicks === Number.POSITIVE_INFINITY) this.#requestAt = this.#idleTicks + IDLE_TICKS;
      this.#clearProblem();
    } else if (problem.message !== this.#problem?.message) {
      this.#problem = problem;
      this.#env.log(`logdrive: receiving no records, retrying. ${problem.message}`);
    }
  }

  #clearProblem(): void {
    if (this.#problem !== undefined) this.#env.log('logdrive: the topic is available again.');
    this.#problem = undefined;
  }
}
