/**
 * A queue has a worker with short breaks, while an operator sets, changes and removes its `expiresAfterMs`. The queue
 * may be deleted only after it had no worker for that long, and must be deleted when its worker is gone permanently.
 *
 * A job that the worker gets proves a use of the queue between the append and the delivery.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import { Violation } from '../invariants/view.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { none, settle, untilOver } from './settling.ts';

const TOPIC = 'replies';
const QUEUE = 'session';
const SHIFTS_MIN = 5;
const PERIODS_MS = [1_200, 1_500];
/** Leaders record a use only ten times per period, and that entry takes time to commit. */
const IDLE_MS_MIN = 0.7 * Math.min(...PERIODS_MS);

export const QUEUE_EXPIRY: Workload = {
  name: 'queue-expiry',
  chance: 0.04,
  // Leaders measure the time between two uses.
  excludes: ['clock-drift'],
  create: (context) => ({ run: (it) => new ExpiringQueue(it, context).run() }),
};

class ExpiringQueue {
  readonly #it: SimClient;
  readonly #context: WorkloadContext;
  /** The queue was created or in use at this time of the scheduler, or later. */
  #usedMs = 0;
  /** The longest time for which the queue may have had no worker. */
  #idleMs = 0;

  constructor(it: SimClient, context: WorkloadContext) {
    this.#it = it;
    this.#context = context;
  }

  async run(): Promise<void> {
    const it = this.#it;
    const { random, sdk, world } = it;
    await retry(it, [], () => sdk.admin.ensureTopic({ name: TOPIC }));
    this.#usedMs = this.#nowMs;
    const spec = { topic: TOPIC, name: QUEUE, holdMs: SESSION_MS, deadLetters: false } as const;
    const period = random.chance(0.7) && { expiresAfterMs: random.pick(PERIODS_MS) };
    await retry(it, [], () => sdk.admin.ensureQueue({ ...spec, ...period }));
    for (let shifts = 0; (shifts < SHIFTS_MIN || !world.isHealed) && this.#exists(); shifts += 1) {
      await Promise.all([this.#work(random.pick([300, 1_500, 1_500])), random.chance(0.15) && this.#changePeriod()]);
      if (random.chance(0.9)) await this.#changePeriod();
      await it.sleep(random.below(400));
    }
    await untilOver(it);
    await settle(it, async () => {
      // After a jump of its clock, a node deletes nothing by the new time for an hour.
      const { skippedMs, hasClockJumped } = it.process.scheduler;
      if (!this.#exists() || skippedMs > 0 || hasClockJumped) return undefined;
      await sdk.admin.setQueue(TOPIC, QUEUE, { expiresAfterMs: PERIODS_MS[0]! }).catch(none);
      await it.sleep(2 * PERIODS_MS[0]!);
      return 'a queue without workers has not expired';
    });
    if (!this.#exists()) it.count('queue expired');
  }

  get #nowMs(): number {
    return Math.floor(this.#it.process.scheduler.nowMs);
  }

  #settings(): { readonly expiresAfterMs?: number | undefined } | undefined {
    const { catalog } = this.#context.view();
    return catalog.topic(TOPIC)?.queues?.find(({ name }) => name === QUEUE);
  }

  /** @throws Violation if the queue was deleted too early. */
  #exists(): boolean {
    if (this.#settings() !== undefined) return true;
    this.#used(this.#usedMs);
    if (this.#idleMs >= IDLE_MS_MIN || this.#it.process.scheduler.skippedMs > 0) return false;
    throw new Violation(`a queue has expired, and was without a worker for at most ${this.#idleMs} ms`);
  }

  #used(sinceMs: number): void {
    this.#idleMs = Math.max(this.#idleMs, this.#nowMs - this.#usedMs);
    this.#usedMs = Math.max(this.#usedMs, sinceMs);
  }

  async #changePeriod(): Promise<void> {
    const { random, sdk } = this.#it;
    const isRemoved = this.#settings()?.expiresAfterMs !== undefined && random.chance(0.8);
    await sdk.admin.setQueue(TOPIC, QUEUE, { expiresAfterMs: isRemoved ? null : random.pick(PERIODS_MS) }).catch(none);
  }

  async #work(forMs: number): Promise<void> {
    const it = this.#it;
    const topic = it.sdk.topic(TOPIC, utf8);
    const worker = topic.queue(QUEUE).work(({ value }) => this.#used(Number(value)));
    for (const endMs = this.#nowMs + forMs; this.#nowMs < endMs && this.#exists(); await it.sleep(100)) {
      await topic.append({ value: String(this.#nowMs) }).catch(none);
    }
    await worker.drain().catch(none);
  }
}
