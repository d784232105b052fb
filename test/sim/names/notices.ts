/**
 * An application that enqueues, replaces, finds and cancels named jobs. It runs on one cluster and on two.
 *
 * Its reminders are the marked records of old data, which replace each other. In half of the runs it also enqueues
 * receipts, whose names are unique. These switch admission on. The name of either kind is also the key of its record.
 */
import type { Outbox } from '../../../src/client/outbox/outbox.ts';
import type { Job } from '../../../src/client/queue/job.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import { JOB_DELAY_MS_MAX, LogError } from '../../../src/protocol/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import type { SimClient } from '../clients/client-world.ts';
import { SESSION_MS, type Work } from '../groups/members.ts';
import { isStopped, listOf, none } from '../queues/settling.ts';
import { repeat } from '../regions/applications/application.ts';
import { markedRecordOf } from './marked-record.ts';
import { FAR_MS, NameOracle, type NameWorld, ORDINARY } from './name-oracle.ts';

export const TOPIC = 'notices';
export const WORKERS: readonly string[] = ['notifier1', 'notifier2'];
const QUEUE = 'send';
const RECEIPT = 'receipt';
/** New names come into use after this many jobs. */
const JOBS_PER_NAME = 6;

export class Notices {
  readonly oracle: NameOracle;
  readonly #world: NameWorld;
  readonly #concurrency: number | undefined;
  readonly #isOrdered: boolean;
  readonly #hasReceipts: boolean;
  #jobs = 0;

  constructor(world: NameWorld, random: Prng) {
    this.oracle = new NameOracle(world, TOPIC);
    this.#world = world;
    this.#concurrency = random.pick([undefined, 1, 2]);
    this.#isOrdered = random.chance(0.5);
    this.#hasReceipts = random.chance(0.5);
  }

  async setUp({ sdk: { admin } }: SimClient): Promise<void> {
    const concurrency = this.#concurrency;
    const settings = {
      holdMs: SESSION_MS,
      maxDeliveries: 1_000,
      backoffMs: [100],
      deadLetters: false as const,
      concurrency,
    };
    await admin.ensureTopic({ name: TOPIC, streams: true, partitions: concurrency === undefined ? 2 : 1 });
    await admin.ensureQueue({ topic: TOPIC, name: QUEUE, ...settings, ...(this.#isOrdered && { order: 'key' }) });
  }

  /** Gives names ordinary records, mostly before their first job. Runs until the faults end. */
  appendOrdinary(it: SimClient): Promise<void> {
    const topic = it.sdk.topic(TOPIC, utf8);
    const append = (ahead: number): Promise<unknown> =>
      topic.append({ key: this.#nameOf(it, false, ahead), value: ORDINARY }).catch(none);
    return repeat(it, 400, () => Promise.all([0, 2, 3].map(append)));
  }

  /** Runs until the faults end. */
  async produce(it: SimClient): Promise<void> {
    const outbox = it.sdk.outbox(TOPIC, { check: () => 'commit', checkAfterMs: 400 });
    await Promise.all([
      ...[true, false, false].map((isUnique) => repeat(it, 400, () => this.#send(it, isUnique).catch(none))),
      // The client merges these calls.
      repeat(it, 1_200, () => Promise.all([1, 2, 3].map(() => this.#send(it, true).catch(none)))),
      repeat(it, 1_000, () => this.#commit(it, outbox).catch(none)),
      repeat(it, 500, () => this.#find(it).catch(none)),
      repeat(it, 1_000, () => this.#drop(it, this.#nameOf(it, it.random.chance(0.3))).catch(none)),
    ]);
    await outbox.stop();
  }

  workOf(own: SimClient): Work {
    const stopping = new AbortController();
    const sinceMs = this.#world.nowMs();
    const queue = own.sdk.topic(TOPIC, utf8).queue(QUEUE);
    return {
      run: () => queue.work((job) => this.#handle(own, job, sinceMs), { signal: stopping.signal }).closed.catch(none),
      drain: () => stopping.abort(),
    };
  }

  /** Describes a job that should have left the queue, or should still be in it. */
  async problemInQueue({ sdk }: SimClient): Promise<string | undefined> {
    const jobs = await listOf(sdk.admin.listJobs(TOPIC, QUEUE)).catch(none);
    return jobs === undefined ? 'the named jobs cannot be listed' : this.oracle.problemIn(jobs.map(({ job }) => job));
  }

  #nameOf({ random }: SimClient, isUnique: boolean, ahead = 0): string {
    const kind = isUnique && this.#hasReceipts ? RECEIPT : 'reminder';
    return `${kind}-${Math.floor(this.#jobs / JOBS_PER_NAME) + ahead + random.below(2)}`;
  }

  #newJob(
    it: SimClient,
    isUnique: boolean,
  ): { readonly name: string; readonly value: string; readonly afterMs: number } {
    const afterMs = it.random.pick([0, 0, it.random.below(100), it.random.below(2_000), FAR_MS]);
    this.#jobs += 1;
    return { name: this.#nameOf(it, isUnique), value: this.oracle.begin(afterMs), afterMs };
  }

  async #send(it: SimClient, isUnique: boolean): Promise<void> {
    const job = this.#newJob(it, isUnique);
    const topic = it.sdk.topic(TOPIC, utf8);
    if (!job.name.startsWith(RECEIPT)) {
      await topic.append(markedRecordOf(job, this.#world.nowMs()));
      this.oracle.appended(job.name, job.value);
      it.count('marked job appended');
      return;
    }
    const result = await topic.enqueue({ ...job, key: job.name, keepNameMs: JOB_DELAY_MS_MAX });
    this.oracle.enqueued(job.name, job.value, result);
    it.count(result.isNew ? 'named job enqueued' : 'name taken');
  }

  async #commit(it: SimClient, outbox: Outbox): Promise<void> {
    const prepared = await outbox.prepare({
      topic: TOPIC,
      ...markedRecordOf(this.#newJob(it, false), this.#world.nowMs()),
    });
    await prepared.commit();
  }

  #find(it: SimClient): Promise<void> {
    const name = this.#nameOf(it, false);
    return this.oracle.find(name, async () => {
      try {
        return (await it.sdk.admin.getJob(TOPIC, QUEUE, { name })).job;
      } catch (error) {
        if (LogError.is(error) && error.code === 'NOT_FOUND') return undefined;
        throw error;
      }
    });
  }

  #drop(it: SimClient, name: string): Promise<void> {
    const key = name.startsWith(RECEIPT) && { key: name };
    return this.oracle.drop(name, () => it.sdk.admin.dropJobs(TOPIC, QUEUE, { name, ...key }));
  }

  async #handle(own: SimClient, job: Job<string, string>, workerSinceMs: number): Promise<void> {
    if (job.value === ORDINARY) return;
    const { random, world } = own;
    const { signal } = job;
    this.oracle.started(job, workerSinceMs);
    const end = this.oracle.running(
      () => !signal.aborted && !isStopped(own),
      this.#concurrency ?? Number.POSITIVE_INFINITY,
    );
    if (!world.isHealed && random.chance(0.1)) void this.#drop(own, job.key!).catch(none);
    await own.sleep(random.below(world.isHealed ? 10 : random.pick([20, 500])));
    end();
    if (!world.isHealed && random.chance(0.3)) throw new Error('The gateway is busy.');
    this.oracle.completed(job);
  }
}
