/** A worker of a queue, as applications write it: a handler, or a loop that settles the jobs itself. */
import type { Job } from '../../../src/client/queue/job.ts';
import { Reject } from '../../../src/client/queue/job.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import { LogError } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { SESSION_MS, type Work } from '../groups/members.ts';
import type { QueueOracle, WorkerView } from './queue-oracle.ts';

export interface QueueWorkerParts {
  readonly it: SimClient;
  readonly oracle: QueueOracle;
  readonly topic: string;
  readonly queue: string;
}

const WORK_MS = 5;
/** Some jobs take longer than their worker may be silent. */
const LONG_WORK_MS = 2 * SESSION_MS;
const FATES = [...Array<'ack'>(12).fill('ack'), 'retry', 'retry', 'reject', 'return', 'postpone'] as const;

export class QueueWorker implements Work {
  readonly #parts: QueueWorkerParts;
  readonly #stopping = new AbortController();
  readonly #view: WorkerView;

  constructor(parts: QueueWorkerParts) {
    this.#parts = parts;
    const { process, name } = parts.it;
    this.#view = { name, isStopped: () => process.isOver || process.isPaused };
  }

  async run(): Promise<void> {
    const { it, topic, queue: name } = this.#parts;
    const { random, sdk } = it;
    const queue = sdk.topic(topic, utf8).queue(name);
    const { signal } = this.#stopping;
    const inHand = random.pick([1, 3, 20]);
    try {
      if (random.chance(0.6)) {
        const timeoutMs = random.pick([WORK_MS, 60_000]);
        const options = { concurrency: inHand, timeoutMs, signal, ...(inHand === 3 && { waitForHandler: false }) };
        await queue.work((job) => this.#handle(job), options).closed;
        return;
      }
      const settling = new Set<Promise<void>>();
      for await (const job of queue.jobs({ inHand, signal })) {
        const settled = this.#work(job).then(() => this.#settle(job));
        settling.add(settled);
        void settled.finally(() => settling.delete(settled));
        if (random.chance(0.5)) await settled;
      }
      await Promise.all(settling);
    } catch (error) {
      ignore(error);
    }
  }

  drain(): void {
    this.#stopping.abort();
  }

  /** Mostly the library settles the job. */
  async #handle(job: Job<string, string>): Promise<void> {
    const { oracle, it } = this.#parts;
    await this.#work(job);
    if (it.random.chance(0.1)) return this.#settle(job);
    oracle.ended(job);
    const fate = it.random.pick(FATES);
    if (fate === 'reject') throw new Reject('cannot be handled');
    if (fate === 'retry') throw new Error('not now');
  }

  async #work(job: Job<string, string>): Promise<void> {
    const { it, oracle } = this.#parts;
    this.#check(() => oracle.began(this.#view, job));
    await it.sleep(it.random.below(it.random.chance(0.03) ? LONG_WORK_MS : 2 * WORK_MS));
  }

  async #settle(job: Job<string, string>): Promise<void> {
    const { it, oracle } = this.#parts;
    const how = it.random.pick(FATES);
    oracle.ended(job);
    try {
      if (how === 'ack') await job.ack();
      else if (how === 'reject') await job.reject('cannot be handled');
      else if (how === 'return') await job.handBack();
      else if (how === 'postpone') await job.postpone({ afterMs: it.random.below(300) });
      else await job.retry(it.random.chance(0.5) ? { afterMs: it.random.below(300) } : {});
      this.#check(() => oracle.settled(how, job));
    } catch (error) {
      ignore(error);
    }
  }

  /** A broken rule ends the run; an error in a handler would only have the job tried again. */
  #check(rule: () => void): void {
    try {
      rule();
    } catch (error) {
      this.#parts.it.process.in(0, 'client', () => {
        throw error;
      });
    }
  }
}

/** No node answered in time, or another worker has the job. @throws any other error. */
function ignore(error: unknown): void {
  if (!LogError.is(error) || (!error.retriable && error.code !== 'NOT_HELD')) throw error;
}
