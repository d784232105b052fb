/**
 * The key order of a queue whose topic grows several times, checked against a model on a real broker in memory.
 * The calls between partitions take random times, so that claims, searches and cuts overtake each other.
 */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { type Client, type Job, utf8 } from '../../../src/client/index.ts';
import { PartitionLeader } from '../../../src/features/queues/leader/partition-leader.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { randomBelow } from '../../protocol/support/fuzz.ts';
import { amount, firstSeed } from '../../support/amount.ts';

const QUEUE = ['orders', 'ship'] as const;
const KEYS = 4;
const STEPS = 60;
const PARTITIONS_MAX = 8;
/** How many undisturbed seconds the worker gets to finish all jobs. */
const DRAIN_SECONDS_MAX = 300;

interface Tracked {
  readonly key: string;
  /** Whether the job has its place in the order: it has no delay or priority, and has never died. */
  isInOrder: boolean;
  id?: string;
  /** The partition of a job that has started, and has not ended since. */
  startedIn?: number | undefined;
  isRunning?: boolean;
  isCompleted?: boolean;
  isDropped?: boolean;
}

class Model {
  readonly faults: string[] = [];
  readonly #broker: TestBroker;
  readonly #admin: Client['admin'];
  readonly #below: (end: number) => number;
  /** The value of a job is its index. */
  readonly #jobs: Tracked[] = [];
  /** It is replaced after each growth, so that keys go to their current partition. */
  #producer: Client;
  #partitions: number;
  #isDraining = false;

  constructor(broker: TestBroker, below: (end: number) => number) {
    this.#broker = broker;
    this.#admin = broker.client().admin;
    this.#below = below;
    this.#producer = broker.client();
    this.#partitions = 1 + below(2);
  }

  get unfinished(): readonly Tracked[] {
    return this.#jobs.filter(isUnfinished);
  }

  async start(): Promise<void> {
    await this.#admin.createTopic({ name: 'orders', partitions: this.#partitions });
    await this.#admin.ensureQueue({ topic: 'orders', name: 'ship', order: 'key', maxDeliveries: 100 });
    const orders = this.#broker.client().topic('orders', utf8);
    orders.queue('ship').work((job) => this.#run(job));
  }

  /** @param hasOptions Whether jobs may have a delay or a priority. Only such a topic has fences. */
  async step(hasOptions: boolean): Promise<void> {
    const dice = this.#below(24);
    if (dice < 10) await this.#enqueue(hasOptions);
    else if (dice < 13) await this.#redrive();
    else if (dice < 16) await this.#redriveSome();
    else if (dice < 18) await this.#grow();
    else if (dice < 19) await this.#drop();
    else if (dice < 20) await this.#pause();
    else if (dice < 21) await this.#broker.kill('n1').then(() => this.#broker.restart());
    else if (dice < 22) await Promise.all([this.#grow(), this.#redrive()]);
    // Idle barriers and cuts are passed.
    else await sleep(12_000);
    await sleep(this.#below(600));
  }

  async drain(): Promise<void> {
    this.#isDraining = true;
    for (let left = DRAIN_SECONDS_MAX; left > 0 && this.unfinished.length > 0; left -= 1) {
      await this.#redrive();
      await sleep(1_000);
    }
  }

  async #enqueue(hasOptions: boolean): Promise<void> {
    for (let left = 1 + this.#below(3); left > 0; left -= 1) {
      const options = [{ afterMs: 1 + this.#below(20_000) }, { priority: 1 }][hasOptions ? this.#below(6) : 2];
      const job: Tracked = { key: `k${this.#below(KEYS) + KEYS * Number(hasOptions)}`, isInOrder: !options };
      const value = String(this.#jobs.push(job) - 1);
      job.id = (await this.#producer.topic('orders', utf8).enqueue({ key: job.key, value, ...options })).id;
    }
  }

  #redrive(): Promise<number> {
    return this.#admin.redriveQueue(...QUEUE);
  }

  async #redriveSome(): Promise<void> {
    await this.#admin.redriveQueue(...QUEUE, { error: `cause ${this.#below(3)}` });
  }

  async #grow(): Promise<void> {
    const count = this.#partitions + (this.#below(2) === 0 ? 1 : this.#partitions);
    if (count > PARTITIONS_MAX) return;
    await this.#admin.setPartitions('orders', count, { anyOrder: true });
    this.#partitions = count;
    await this.#producer.close();
    this.#producer = this.#broker.client();
  }

  async #drop(): Promise<void> {
    const job = this.unfinished[this.#below(this.unfinished.length + 1)];
    if (job === undefined) return;
    job.isDropped = true;
    await this.#admin.dropJobs(...QUEUE, { job: job.id! });
  }

  async #pause(): Promise<void> {
    await this.#admin.setQueue(...QUEUE, { paused: true });
    await (this.#below(2) === 0 ? this.#redrive() : this.#grow());
    await sleep(this.#below(2_000));
    await this.#admin.setQueue(...QUEUE, { paused: false });
  }

  async #run(job: Job<string, unknown>): Promise<void> {
    const tracked = this.#jobs[Number(job.value)]!;
    this.#checkStart(tracked, job);
    Object.assign(tracked, { isRunning: true, startedIn: job.partition });
    await sleep(this.#below(this.#below(4) === 0 ? 3_000 : 200));
    tracked.isRunning = false;
    const dice = this.#isDraining ? 9 : this.#below(10);
    if (dice === 0) return await job.retry({ afterMs: this.#below(2_000) });
    if (dice === 1) return await job.postpone({ afterMs: 1 + this.#below(8_000) });
    tracked.startedIn = undefined;
    if (dice < 7) {
      tracked.isInOrder = false;
      return await job.reject(`cause ${this.#below(3)}`);
    }
    tracked.isCompleted = true;
  }

  #checkStart(tracked: Tracked, { id, partition, value }: Job<string, unknown>): void {
    for (const [at, other] of this.#jobs.entries()) {
      // A dropped job keeps its key only until its worker has aborted it, which these handlers ignore.
      if (other.key !== tracked.key || other.isDropped || tracked.isDropped) continue;
      const note = (fault: string): number => this.faults.push(`${id} ${fault} ${other.id}`);
      if (other.isRunning) note('overlaps with');
      // Within a partition, a redriven job precedes the retry of a later one.
      else if ((other.startedIn ?? partition) !== partition) note('takes the key from');
      else if (at < Number(value) && tracked.isInOrder && other.isInOrder && !other.isCompleted) note('overtakes');
    }
  }
}

function isUnfinished({ isCompleted, isDropped }: Tracked): boolean {
  return isCompleted !== true && isDropped !== true;
}

function delayCalls(below: (end: number) => number): void {
  const delay = async (): Promise<void> => (below(3) === 0 ? await sleep(below(700)) : undefined);
  for (const name of ['claimKeys', 'unfinishedKeys', 'storeCut'] as const) {
    const call = PartitionLeader.prototype[name];
    const spy = vi.spyOn(PartitionLeader.prototype, name).mockImplementation(async function (
      this: PartitionLeader,
      ...args: unknown[]
    ) {
      await delay();
      const answer = await Reflect.apply(call, this, args);
      await delay();
      return answer;
    });
    onTestFinished(() => spy.mockRestore());
  }
}

const SEEDS = Array.from({ length: amount(2, 30) }, (_, at) => firstSeed(1, 2) + at);

test.each(SEEDS)('the jobs of a key run one at a time across growths, and all of them; seed %i', async (seed) => {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const below = randomBelow(seed);
  delayCalls(below);
  const model = new Model(broker, below);
  await model.start();
  for (let left = STEPS; left > 0; left -= 1) await model.step(seed % 2 === 0);
  await model.drain();
  expect(model.faults).toEqual([]);
  expect(model.unfinished, 'jobs that were lost or stay blocked').toEqual([]);
});
