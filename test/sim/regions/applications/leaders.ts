/** Processes take turns at a lock. Its fencing token must rise with each owner, also across moves (P18). */
import type { SimClient } from '../../clients/client-world.ts';
import { none } from '../../queues/settling.ts';
import type { TopicRules } from '../lineage.ts';
import { type Application, type ApplicationContext, repeat } from './application.ts';

const LOCK = 'leader';
const SESSION_MS = 2_000;

export class Leaders implements Application {
  readonly topics: readonly TopicRules[] = [];
  readonly #context: ApplicationContext;
  /** The highest token that any region has granted. */
  #highest = 0;
  #moves = 0;

  constructor(context: ApplicationContext) {
    this.#context = context;
  }

  async setUp(): Promise<void> {}

  isReady(): boolean {
    return this.#highest > 0;
  }

  async work(it: SimClient): Promise<void> {
    const moves = this.#moves;
    await repeat(it, 300, () => this.#lead(it, moves).catch(none));
  }

  moved(): void {
    this.#moves += 1;
  }

  async check(it: SimClient): Promise<void> {
    await this.#lead(it, this.#moves);
  }

  /** @param moves The number of moves before this process started. One that has stayed behind gets lower tokens. */
  async #lead({ sdk }: SimClient, moves: number): Promise<void> {
    const { world } = this.#context;
    const before = this.#highest;
    const lock = await sdk.lock(LOCK, { sessionMs: SESSION_MS });
    if (moves === this.#moves && lock.token <= before)
      world.anomalies.add('lower-token', `the lock has the token ${lock.token} after ${before}`);
    this.#highest = Math.max(this.#highest, lock.token);
    world.count('lock acquired');
    await lock.release();
  }
}
