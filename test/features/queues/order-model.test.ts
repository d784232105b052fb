/**
 * An ordered queue, checked against a model of its promises. In each step, all workers and one operator send a request
 * at the same time, sometimes while commits are slow. Leases never expire here; random.test.ts covers that.
 */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { TICK_MS } from '../../../src/broker/nodes/running-time.ts';
import {
  crc32cPortable,
  encodeRecordBatch,
  type JobSettlement,
  LogError,
  type TakenRange,
} from '../../../src/protocol/index.ts';
import { THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { randomBelow } from '../../protocol/support/fuzz.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { leaderOf, take, withQueue } from './workers.ts';

afterEach(crashAll);

const QUEUE = { topic: 'mails', queue: 'send' };
const KEYS = 3;
const ROUNDS = 6;
const STEPS_PER_ROUND = 8;
/** How many undisturbed steps the workers get to finish the jobs of a round. */
const DRAIN_STEPS_MAX = 200;

interface Job {
  readonly key: number;
  /** A worker has acknowledged or rejected the job. */
  isFinished?: boolean;
  /** The queue has confirmed the acknowledgment. */
  isAcked?: boolean;
  /** The job was rejected, so any later delivery is a redrive. */
  hasDied?: boolean;
  /** An operator has asked to drop or trim the job. */
  isRemoved?: boolean;
}

interface Worker {
  readonly id: string;
  running: TakenRange[];
  /** The settlements that the queue has not confirmed yet. */
  settle: JobSettlement[];
}

class Model {
  readonly #cluster: SimCluster;
  readonly #below: (end: number) => number;
  /** The jobs by offset. */
  readonly #jobs: Job[] = [];
  readonly #workers: Worker[] = ['a', 'b', 'c'].map((id) => {
    return { id: id.repeat(32), running: [], settle: [] };
  });
  #isOrdered = true;
  #step = 0;

  constructor(cluster: SimCluster, seed: number) {
    this.#cluster = cluster;
    this.#below = randomBelow(seed);
  }

  /** An append or a restart can unblock a key by accident, so each round ends with a check that the queue drains. */
  async round(): Promise<void> {
    await this.#cluster.wait(this.#append());
    if (this.#below(2) === 0) {
      await this.#cluster.wait(this.#restart({ order: 'none', ratePerKey: null }));
      this.#isOrdered = false;
      await this.#cluster.wait(this.#work());
      await this.#cluster.wait(this.#restart({ order: 'key' }));
      this.#isOrdered = true;
    }
    for (let left = STEPS_PER_ROUND; left > 0; left -= 1) await this.#disturbedStep();
    for (let left = DRAIN_STEPS_MAX; left > 0 && !(await this.#isDrained()); left -= 1) {
      await this.#cluster.wait(this.#work());
    }
    expect(this.#jobs.filter(isUnfinished), 'jobs that were lost or stay blocked').toEqual([]);
    expect(await this.#isDrained()).toBe(true);
  }

  async #disturbedStep(): Promise<void> {
    const operations = [
      () => this.#append(),
      () => this.#drop(),
      () => this.#trim(),
      () => this.#cluster.broker('n1').run('redriveQueue', QUEUE),
      () => this.#restart({ ratePerKey: [200, 500, 1_000][this.#below(3)]! }),
    ];
    if (this.#below(3) === 0) await this.#stallCommits();
    await this.#cluster.wait(Promise.all([this.#work(), operations[this.#below(2 * operations.length)]?.()]));
    if (this.#below(20) === 0) await this.#replaceLeader();
  }

  async #work(): Promise<void> {
    this.#step += 1;
    await Promise.all(this.#workers.map((worker) => this.#request(worker)));
  }

  async #request(worker: Worker): Promise<void> {
    for (const run of worker.running.filter(() => this.#below(2) === 0)) this.#finish(worker, run);
    const { id, running: held, settle } = worker;
    const options = { held, settle, max: 2 - held.length, waitMs: 30, sequence: this.#step };
    const response = await take(this.#cluster, id, options).catch((error: unknown) => {
      if (!LogError.is(error) || !error.retriable) throw error;
    });
    if (response === undefined) return;
    const lost = singleJobs(response.notHeld as TakenRange[]);
    const isHeld = ({ first }: { first: number }): boolean => !lost.some((job) => job.first === first);
    for (const { first, how } of settle.filter(isHeld)) this.#jobs[first]!.isAcked ||= how === 'ack';
    worker.settle = [];
    worker.running = held.filter(isHeld);
    for (const job of singleJobs(response.taken)) this.#start(worker, job);
  }

  /** Checks the promises about a delivery. */
  #start(worker: Worker, run: TakenRange): void {
    const job = this.#jobs[run.first]!;
    const others = this.#workers.flatMap(({ running }) => running);
    expect(job.isAcked, `job ${run.first} runs after its acknowledgment`).not.toBe(true);
    expect(
      others.map(({ first }) => first),
      'a job runs twice at once',
    ).not.toContain(run.first);
    if (this.#isOrdered) {
      const overlaps = others.filter((other) => this.#jobs[other.first]!.key === job.key);
      expect(overlaps, `jobs that overlap with ${run.first}`).toEqual([]);
      const earlier = job.hasDied ? [] : this.#jobs.slice(0, run.first).filter(({ key }) => key === job.key);
      expect(earlier.filter(isUnfinished), `jobs that ${run.first} overtakes`).toEqual([]);
    }
    worker.running.push(run);
  }

  #finish(worker: Worker, run: TakenRange): void {
    const { first, last, grant } = run;
    const how = (['ack', 'ack', 'ack', 'retry', 'return', 'reject'] as const)[this.#below(6)]!;
    worker.running = worker.running.filter((other) => other !== run);
    worker.settle.push({ first, last, grant, how });
    if (how === 'ack' || how === 'reject') this.#jobs[first]!.isFinished = true;
    if (how === 'reject') this.#jobs[first]!.hasDied = true;
  }

  async #append(): Promise<void> {
    const jobs = Array.from({ length: 8 }, () => ({ key: this.#below(KEYS) }));
    this.#jobs.push(...jobs);
    const records = jobs.map(({ key }) => ({ key: Buffer.from(`k${key}`), value: Buffer.from('x') }));
    const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
    const request = { topic: { name: QUEUE.topic }, partition: 0, batch, producer: undefined, redirect: false };
    await this.#cluster.broker('n1').append(request);
  }

  async #drop(): Promise<void> {
    const broker = this.#cluster.broker('n1');
    const state = ['waiting', 'running', 'postponed', 'dead'][this.#below(4)]!;
    const { jobs } = await broker.run('listJobs', { ...QUEUE, state });
    if (jobs.length === 0) return;
    const { job, offset } = jobs[this.#below(jobs.length)]!;
    this.#jobs[offset]!.isRemoved = true;
    await broker.run('dropJobs', { ...QUEUE, job });
  }

  /** Trims the log up to and including the oldest unfinished job. */
  async #trim(): Promise<void> {
    const before = this.#jobs.findIndex(isUnfinished) + 1;
    for (const job of this.#jobs.slice(0, before)) job.isRemoved = true;
    await this.#cluster.broker('n1').run('trim', { topic: QUEUE.topic, partition: 0, before });
  }

  /** New key rules make the leader start over from the replicated state. */
  async #restart(rules: { order?: 'key' | 'none'; ratePerKey?: number | null }): Promise<void> {
    await this.#cluster.broker('n1').run('setQueue', { ...QUEUE, ...rules });
  }

  /** Delays the leader's commits by a tick, which is too short for an election. */
  async #stallCommits(): Promise<void> {
    const leader = await leaderOf(this.#cluster);
    const { network, time } = this.#cluster;
    for (const id of THREE) network.stalledUntilMs.set(`${id}>${leader}`, time.nowMs + TICK_MS + 50);
  }

  /** Pauses the leader while requests are in flight, until another one is elected. */
  async #replaceLeader(): Promise<void> {
    const leader = await leaderOf(this.#cluster);
    this.#cluster.time.add(this.#below(5), undefined, () => this.#cluster.pause(leader, 1_000));
    await this.#cluster.wait(this.#work());
    await this.#cluster.time.advance(1_500);
  }

  async #isDrained(): Promise<boolean> {
    if (this.#workers.some(({ running, settle }) => running.length + settle.length > 0)) return false;
    const { partitions } = await this.#cluster.wait(this.#cluster.broker('n1').run('describeQueue', { ...QUEUE }));
    return partitions.every(({ held, waiting, lag }) => held + waiting + lag === 0);
  }
}

function isUnfinished({ isFinished, isRemoved }: Job): boolean {
  return isFinished !== true && isRemoved !== true;
}

function singleJobs(ranges: readonly TakenRange[]): readonly TakenRange[] {
  return ranges.flatMap((range) =>
    Array.from({ length: range.last - range.first + 1 }, (_, at) => {
      return { ...range, first: range.first + at, last: range.first + at };
    }),
  );
}

const SEEDS = Array.from({ length: amount(3, 100) }, (_, at) => firstSeed(1, 3) + at);

test.each(SEEDS)('the jobs of a key run one at a time, in order, and all of them; seed %i', async (seed) => {
  const cluster = await withQueue(0, { order: 'key', holdMs: 600_000, backoffMs: [50], maxDeliveries: 100 });
  const model = new Model(cluster, seed);
  for (let left = ROUNDS; left > 0; left -= 1) await model.round();
});
