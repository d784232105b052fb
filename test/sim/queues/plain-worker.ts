/**
 * A worker as programs write it for the HTTP API: it has a fixed name, numbers no requests, and does not report the
 * jobs that it forgets. The first delivery of some jobs crashes it, and it restarts at once under the same name.
 */
import { offsetsOf } from '../../../src/features/queues/machine/offset-set.ts';
import type { TakeResult } from '../../../src/features/queues/queues.ts';
import type { JobRange, TakeBody } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import type { LeaseOracle } from './lease-oracle.ts';
import { none } from './settling.ts';

const WORKER = 'ab'.repeat(16);
const JOBS_MAX = 2;
const POISON_EVERY = 3;
const REQUEST_MS = 500;
/** The share of a lease that the worker relies on. */
const SAFE_SHARE = 0.9;

export class PlainWorker {
  readonly #it: SimClient;
  readonly #oracle: Pick<LeaseOracle, 'started'>;
  readonly #where: Pick<TakeBody, 'topic' | 'partition' | 'queue'>;
  #running: JobRange[] = [];
  #finished: JobRange[] = [];
  /** When its lease ends, by the scheduler's time. */
  #untilMs = 0;

  constructor(it: SimClient, oracle: Pick<LeaseOracle, 'started'>, topic: string, queue: string) {
    this.#it = it;
    this.#oracle = oracle;
    this.#where = { topic: { name: topic }, partition: 0, queue };
  }

  async run(signal: AbortSignal): Promise<void> {
    const it = this.#it;
    while (!signal.aborted) {
      await it.sleep(it.random.below(300));
      if (it.random.chance(0.5)) this.#finished.push(...this.#running.splice(0, 1));
      const sentMs = this.#nowMs;
      const response = await this.#take();
      if (this.#nowMs >= this.#untilMs) this.#running = [];
      if (response !== undefined) this.#receive(response, sentMs);
    }
  }

  get #nowMs(): number {
    return this.#it.process.scheduler.nowMs;
  }

  #receive({ taken, notHeld, holdMs }: TakeResult, sentMs: number): void {
    this.#finished = [];
    this.#untilMs = sentMs + SAFE_SHARE * holdMs;
    this.#running = this.#running.filter(({ first }) => !offsetsOf(notHeld).includes(first));
    for (const { grant, deliveries, ...range } of taken) {
      for (const offset of offsetsOf([range])) {
        const job = { first: offset, last: offset, grant };
        const isRunning = (): boolean => this.#running.includes(job) && this.#nowMs < this.#untilMs;
        this.#oracle.started({ worker: 'a plain worker', partition: 0, offset, grant, isReported: false, isRunning });
        this.#running.push(job);
        if (deliveries > 1 || offset % POISON_EVERY !== 0) continue;
        this.#it.count('worker restarted under its name');
        this.#running = [];
        return;
      }
    }
  }

  /** Calls any node, as its HTTP server would. Resolves with undefined if the call fails or times out. */
  #take(): Promise<TakeResult | undefined> {
    const { world, random, process } = this.#it;
    const { broker, process: node } = random.pick([...world.cluster.nodes.values()]);
    const request = {
      ...this.#where,
      worker: WORKER,
      held: [...this.#running],
      settle: this.#finished.map((job) => ({ ...job, how: 'ack' as const })),
      recordsMax: Math.max(0, JOBS_MAX - this.#running.length),
      bytesMax: 1_000_000,
      waitMs: random.pick([0, REQUEST_MS / 2]),
      isLeaving: false,
    };
    return new Promise((resolve, reject) => {
      const respond = (response?: TakeResult): void => void process.in(0, 'client', () => resolve(response));
      process.in(REQUEST_MS, 'timer', () => resolve(undefined));
      node?.in(0, 'client', () => void broker?.api.take(request).catch(none).then(respond, reject));
    });
  }
}
