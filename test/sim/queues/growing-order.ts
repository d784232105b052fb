/**
 * An ordered queue grows from one partition to four while its jobs fail and wait. Some jobs sleep beyond the end of the
 * run, and their keys outnumber those that fit into the leader's read-ahead index.
 *
 * - No job starts before the acknowledged earlier jobs of its key have finished, in whichever partition.
 * - Every other job finishes: a sleeping job blocks only its own key.
 * - An added partition never waits for a job that was appended after its own first job had started.
 */
import type { Job } from '../../../src/client/queue/job.ts';
import { json } from '../../../src/client/records/codec.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import { Violation } from '../invariants/view.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { none, settleDelayed, untilOver } from './settling.ts';

const TOPIC = 'accounts';
const QUEUE = 'book';
const SETTINGS = { order: 'key', holdMs: SESSION_MS, maxDeliveries: 10_000, deadLetters: false } as const;
const KEYS = 4;
/** Room for about twelve keys. */
const KEY_INDEX_MAX = 400;
const SLEEP_MS = 1_000 * 86_400_000;

interface Booking {
  readonly number: number;
  readonly sleeps: boolean;
  /** The acknowledged jobs that must finish first. */
  readonly after: readonly number[];
}

export const GROWING_ORDER: Workload = {
  name: 'growing-order',
  chance: 0.04,
  options: () => ({ keyIndexMax: KEY_INDEX_MAX }),
  create: (context) => ({ run: (it) => new Accounts(it, context).run() }),
};

class Accounts {
  readonly #it: SimClient;
  readonly #context: WorkloadContext;
  /** The acknowledged jobs by key. */
  readonly #bookings = new Map<string, readonly Booking[]>();
  readonly #owed = new Set<number>();
  readonly #finished = new Set<number>();
  /** The partitions in which a job has started. */
  readonly #started = new Set<number>();
  #appends = 0;

  constructor(it: SimClient, context: WorkloadContext) {
    this.#it = it;
    this.#context = context;
  }

  async run(): Promise<void> {
    const it = this.#it;
    const { random, sdk } = it;
    const backoffMs = [random.pick([10, 600])];
    await retry(it, [], () => sdk.admin.ensureTopic({ name: TOPIC }));
    await retry(it, [], () => sdk.admin.ensureQueue({ topic: TOPIC, name: QUEUE, backoffMs, ...SETTINGS }));
    const queue = sdk.topic(TOPIC, json<Booking>()).queue(QUEUE);
    const workers = [];
    for (const partitions of [1, 2, 3, 4]) {
      if (partitions > 1) await retry(it, [], () => sdk.admin.setPartitions(TOPIC, partitions, { anyOrder: true }));
      // A running worker takes up to a minute to notice new partitions.
      workers.push(queue.work((job) => this.#handle(job)));
      const sleepers = Array.from({ length: random.pick([0, 1, 15]) }, (_, at) => `${partitions}/${at}`);
      await Promise.all(sleepers.map((key) => this.#append(key, 0, true)));
      if (partitions > 1) await this.#append(`${partitions - 1}/0`, partitions - 1);
      for (let left = 2 + random.below(6); left > 0; left -= 1, await it.sleep(random.below(200))) {
        const key = random.below(KEYS);
        await this.#append(`key ${key}`, key % partitions);
      }
      // This key moves from partition 1 back to partition 0.
      if (partitions === 2) await this.#append('returning', 1, true);
      if (partitions === 3) await this.#append('returning', 0);
    }
    const hasStray = this.#started.has(1);
    if (hasStray) await this.#append('stray', 0, true);
    await untilOver(it);
    this.#bookings.delete('stray');
    if (hasStray) await this.#append('stray', 1);
    await this.#append('last', 0);
    await settleDelayed(it, () => {
      const left = [...this.#owed].find((number) => !this.#finished.has(number));
      return left === undefined ? undefined : `job ${left} of an ordered queue has not finished`;
    });
    await Promise.all(workers.map((worker) => worker.drain().catch(none)));
  }

  async #append(key: string, partition: number, sleeps = false): Promise<void> {
    const it = this.#it;
    const earlier = this.#bookings.get(key) ?? [];
    this.#appends += 1;
    const value = { number: this.#appends, sleeps, after: earlier.map(({ number }) => number) };
    it.countOperation();
    const append = (): Promise<unknown> => it.sdk.topic(TOPIC, json<Booking>()).append({ key, partition, value });
    // A sleeping job with an unknown outcome would leave it open whether its key is blocked.
    if (sleeps) await retry(it, [], append);
    else if ((await append().catch(none)) === undefined) return;
    this.#bookings.set(key, [...earlier, value]);
    if (![...earlier, value].some((booking) => booking.sleeps)) this.#owed.add(value.number);
  }

  async #handle(job: Job<Booking, unknown>): Promise<void> {
    const it = this.#it;
    const { number, sleeps, after } = job.value;
    this.#started.add(job.partition);
    const open = after.find((earlier) => !this.#finished.has(earlier));
    if (open !== undefined)
      this.#context.fail(new Violation(`job ${number} starts before job ${open} of its key has finished`));
    if (sleeps) return await job.postpone({ afterMs: SLEEP_MS });
    await it.sleep(it.random.below(50));
    if (job.deliveries < 3 && it.random.chance(0.4)) return await job.retry();
    this.#finished.add(number);
    if (job.partition > 0) it.count('ordered job done in an added partition');
  }
}
