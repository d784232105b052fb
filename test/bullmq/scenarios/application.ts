/** The objects of one BullMQ queue on either back end. A scenario asserts only what holds after any stall. */
import {
  type BackendFactory,
  type ConnectionOptions,
  type Job,
  type Processor,
  Queue,
  QueueEvents,
  Worker,
  type WorkerOptions,
} from 'bullmq';
import { expect } from 'vitest';
import { eventually } from '../../support/eventually.ts';

export type Scenarios = Readonly<Record<string, (app: Application) => Promise<void>>>;

export const HOUR_MS = 3_600_000;
/** A lock that outlasts every test. */
export const LOCK_MS: number = HOUR_MS / 2;
export const TOKEN = 'token';

export class Application {
  readonly queue: Queue;
  /** The emitted errors. A test that expects some removes them. */
  readonly errors: Error[] = [];
  readonly #factory: () => never;
  readonly #options: { readonly connection: ConnectionOptions };
  readonly #opened: { close(force: boolean): Promise<void> }[] = [];

  /** @param factory Is called for each object, so that they share no more than separate processes do. */
  constructor(name: string, factory: () => BackendFactory, connection: ConnectionOptions = {}) {
    this.#factory = factory as () => never;
    this.#options = { connection };
    this.queue = this.#track<Queue>(new Queue(name, this.#options, this.#factory()));
  }

  producer(): Queue {
    return this.#track<Queue>(new Queue(this.queue.name, this.#options, this.#factory()));
  }

  worker(processor: Processor | null, options: Partial<WorkerOptions> = {}): Worker {
    const all = { ...this.#options, lockDuration: LOCK_MS, ...options };
    return this.#track<Worker>(new Worker(this.queue.name, processor, all, this.#factory()));
  }

  events(lastEventId = '0'): QueueEvents {
    return this.#track<QueueEvents>(
      new QueueEvents(this.queue.name, { ...this.#options, lastEventId }, this.#factory()),
    );
  }

  /** Takes the next job with a new worker. */
  take(options: Partial<WorkerOptions> = {}): Promise<Job> {
    const worker = this.worker(null, options);
    return eventually(() => worker.getNextJob(TOKEN, { block: false }), { what: 'a job' });
  }

  async reach({ id }: Pick<Job, 'id'>, state: string): Promise<Job> {
    await eventually(async () => (await this.queue.getJobState(id!)) === state, { what: `job ${id} to be ${state}` });
    return (await this.queue.getJob(id!))!;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const errors = [...this.errors];
    for (const one of this.#opened.reverse()) await one.close(false);
    expect(errors).toEqual([]);
  }

  #track<T extends Queue | Worker | QueueEvents>(one: T): T {
    (one as Queue).on('error', (error) => this.errors.push(error));
    this.#opened.push(one);
    return one;
  }
}

export function namesOf(jobs: readonly Job[]): string[] {
  return jobs.map(({ name }) => name);
}

export async function until(check: () => boolean | Promise<boolean>): Promise<void> {
  await eventually(check, { what: String(check) });
}
