/** Opens the objects of the real BullMQ for one scenario, and closes them afterward. */
import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { eventually } from '../../../support/eventually.ts';
import type { Closable, Emitter, Library, Processor, Queue, Worker } from './bullmq-types.ts';
import { crashWorker } from './crash.ts';
import type { Redis } from './redis.ts';
import { HOUR_MS } from './scenario.ts';

export class BullmqSide implements AsyncDisposable {
  readonly library: Library = createRequire(import.meta.url)(process.env.BULLMQ_PACKAGE!);
  readonly connection: Redis['connection'];
  readonly #prefix = randomUUID();
  readonly #open: Closable[] = [];

  constructor({ connection }: Redis) {
    this.connection = connection;
  }

  /** Closes the object at the end of the scenario. */
  own<T extends Closable>(opened: T): T {
    this.#open.push(opened);
    return opened;
  }

  queue(options: object = {}, name = 'jobs'): Queue {
    return this.own(new this.library.Queue(`${this.#prefix}-${name}`, { connection: this.connection, ...options }));
  }

  /** The worker's locks outlast the test. */
  work(queue: Queue, processor: Processor | string, options: object = {}): Worker {
    const all = { connection: this.connection, lockDuration: HOUR_MS, stalledInterval: 100, ...options };
    return this.own(new this.library.Worker(queue.name, processor, all));
  }

  /** Follows the queue's events from the first one, on a connection of its own. */
  async events(queue: Queue): Promise<Emitter> {
    const events = new this.library.QueueEvents(queue.name, { connection: this.connection, lastEventId: '0' });
    await this.own(events).waitUntilReady();
    return events;
  }

  /** Waits until the queue has this many jobs in the state. */
  async reach(queue: Queue, state: string, count: number): Promise<void> {
    await eventually(async () => (await queue.getJobCounts())[state] === count, { what: `${count} ${state} jobs` });
  }

  crash(queue: Queue): Promise<void> {
    return crashWorker('bullmq', JSON.stringify(this.connection), queue.name);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const opened of this.#open.reverse()) await opened.close();
  }
}
