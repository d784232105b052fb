/** The queue of a run with forks. Its ids go to the oracle, and every rejected job must get its dead letter. */
import { type QueueInfo, utf8, type WorkQueue } from '../../../src/client/index.ts';
import { orUndefined } from '../clients/client-world.ts';
import { Names } from './fork-oracle.ts';
import type { Place, Records } from './records.ts';
import type { World } from './world.ts';

export const JOBS: Place = { name: 'jobs', partition: 0 };
const LETTERS: Place = { name: 'letters', partition: 0 };

export class Jobs {
  /** The jobs of leave() that no worker has received. */
  readonly undelivered: Set<string> = new Set();
  readonly #world: World;
  readonly #records: Records;
  readonly #queue: WorkQueue<string, string>;
  readonly #ids = new Names('job id');
  /** The jobs that were enqueued since the last outage, and not handled yet. */
  readonly #open = new Set<string>();
  #count = 0;

  constructor(world: World, records: Records) {
    this.#world = world;
    this.#records = records;
    this.#queue = world.newClient('worker').sdk.topic(JOBS.name, utf8).queue('work');
  }

  /** The topic of the jobs gets the next group. */
  async create(): Promise<void> {
    for (const { name } of [JOBS, LETTERS]) await this.#records.create({ name, partitions: 1, replicas: 1 });
    const queue = { topic: JOBS.name, queue: 'work', deadLetters: LETTERS.name, holdMs: 2_000 };
    await this.#world.ask('the queue', (api) => api.run('createQueue', queue));
  }

  forked(hasTimeline: boolean): void {
    if (!hasTimeline) this.#ids.forget();
  }

  /** @returns a function that tells the oracle, which may first have to learn of a fork. */
  async enqueue(): Promise<() => void> {
    const world = this.#world;
    return await world.until('a new job', async () => {
      this.#count += 1;
      const value = `job${this.#count}`;
      const job = await orUndefined(
        this.#queue.enqueue({ value, ...(world.plan.random.chance(0.3) && { name: value }) }),
      );
      if (job === undefined) return undefined;
      this.#open.add(value);
      return () => this.#ids.note(job.id!, value);
    });
  }

  /** Adds a job that still waits at the next outage, which may lose it. @returns its value. */
  async leave(): Promise<string> {
    const value = `left${this.#records.count}`;
    this.undelivered.add(value);
    await this.#records.append(JOBS, value);
    return value;
  }

  async work(): Promise<void> {
    const world = this.#world;
    for (let count = world.plan.random.below(4); count >= 0; count -= 1) (await this.enqueue())();
    for (const id of this.#ids.all) {
      const job = await orUndefined(this.#queue.getJob(id));
      if (job?.value !== undefined) this.#ids.note(id, job.value);
    }
    const rejected: string[] = [];
    await world.until('the jobs', () => orUndefined(this.#handle(rejected)));
    await world.until(`the dead letters of ${rejected}`, async () => {
      const letters = await this.#letters();
      return rejected.every((value) => letters.includes(value)) || undefined;
    });
  }

  /** A clock that jumps by six days puts the batch in flight in doubt. The operator then sends it again. */
  async #resolveOverdue(): Promise<void> {
    const fields = { topic: JOBS.name, queue: 'work' };
    const queue = await this.#world.ask('the queue', (api) => api.run('describeQueue', fields));
    if ((queue as QueueInfo).partitions[0]?.stopped?.includes('has not acknowledged them since'))
      await this.#world.ask('a resolution', (api) => api.run('resolveDeadLetters', fields));
  }

  async #letters(): Promise<readonly string[]> {
    if (this.#world.plan.has('wrong-clocks')) await this.#resolveOverdue();
    return [...(await this.#records.read(LETTERS)).values.values()];
  }

  async #handle(rejected: string[]): Promise<true> {
    if (this.#open.size === 0) return true;
    for await (const job of this.#queue.jobs()) {
      this.#ids.note(job.id, job.value);
      this.undelivered.delete(job.value);
      const isRejected = this.#open.delete(job.value) && this.#world.plan.random.chance(0.5);
      await (isRejected ? job.reject('refused') : job.ack());
      if (isRejected) rejected.push(job.value);
      if (this.#open.size === 0) break;
    }
    return true;
  }
}
