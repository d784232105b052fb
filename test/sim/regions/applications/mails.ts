/**
 * A work queue with a backlog, dead letters that are redriven after their records were trimmed, and added partitions.
 * Every job whose record survives must be done in the end (P19), in the order of its key if the queue has one.
 */
import type { Job } from '../../../../src/client/queue/job.ts';
import { utf8 } from '../../../../src/client/records/codec.ts';
import { partitionOfKey } from '../../../../src/protocol/index.ts';
import type { SimClient } from '../../clients/client-world.ts';
import { retry } from '../../clients/operators.ts';
import { SESSION_MS, type Work } from '../../groups/members.ts';
import { none } from '../../queues/settling.ts';
import type { TopicRules } from '../lineage.ts';
import { type Application, type ApplicationContext, type Fork, type NewClient, runMembers } from './application.ts';

const TOPIC = 'mails';
const DEAD_TOPIC = 'mails.dead';
const QUEUE = 'send';
const KEYS = ['ann', 'bob', 'cid', 'dan'];
const PARTITIONS_MAX = 4;

export class Mails implements Application {
  readonly topics: readonly TopicRules[] = [{ name: TOPIC }, { name: DEAD_TOPIC, isFedByNodes: true }];
  readonly #context: ApplicationContext;
  readonly #isOrdered: boolean;
  /** The acknowledged jobs that have survived, with their keys, in the order of their appends. */
  readonly #appended = new Map<string, string>();
  readonly #rejected = new Set<string>();
  /** The jobs that a worker has done, or has postponed beyond the run. */
  readonly #done = new Set<string>();
  /** The jobs that are postponed again and again in the current region. */
  readonly #stuck = new Set<string>();
  #made = 0;

  constructor(context: ApplicationContext) {
    this.#context = context;
    this.#isOrdered = context.random.chance(0.5);
  }

  async setUp({ sdk: { admin } }: SimClient): Promise<void> {
    const settings = { holdMs: SESSION_MS, maxDeliveries: 1_000, backoffMs: [20], deadLetters: DEAD_TOPIC };
    await admin.ensureTopic({ name: TOPIC });
    await admin.ensureQueue({ topic: TOPIC, name: QUEUE, ...settings, ...(this.#isOrdered && { order: 'key' }) });
  }

  async work(it: SimClient, newClient: NewClient): Promise<void> {
    const workOf = (client: SimClient): Work => {
      const stopping = new AbortController();
      const queue = client.sdk.topic(TOPIC, utf8).queue(QUEUE);
      return {
        run: () => queue.work((job) => this.#handle(client, job), { signal: stopping.signal }).closed.catch(none),
        drain: () => stopping.abort(),
      };
    };
    const slots = ['mailer1', 'mailer2'];
    await Promise.all([this.#write(it), this.#maintain(it), runMembers({ it, slots, newClient, workOf })]);
  }

  moved({ lost }: Fork): void {
    for (const { value } of lost(TOPIC)) this.#appended.delete(value);
    this.#stuck.clear();
  }

  remaining(): string | undefined {
    const open = this.#context.lineage.recordsOf(TOPIC).find(({ value }) => !this.#done.has(value));
    return open && `${open.value} at ${TOPIC}/${open.partition}@${open.offset} is not done`;
  }

  /** The jobs that are neither done, open nor dead. A queue that has lost one never gets it back. */
  async check({ sdk }: SimClient): Promise<void> {
    const { lineage, world } = this.#context;
    const listed = new Set<string>();
    // A job moves on its own only from the other states to the dead letters, so those are listed last.
    for (const state of ['waiting', 'postponed', 'running', 'waiting', 'dead'] as const)
      for await (const { partition, offset } of sdk.admin.listJobs(TOPIC, QUEUE, { state }))
        listed.add(`${partition}@${offset}`);
    if ((await sdk.admin.describeQueue(TOPIC, QUEUE)).partitions.some(({ leaving }) => leaving > 0)) return;
    for await (const { partition, offset } of sdk.admin.listJobs(TOPIC, QUEUE, { state: 'dead' }))
      listed.add(`${partition}@${offset}`);
    for (const { value, partition, offset } of lineage.recordsOf(TOPIC)) {
      const place = `${partition}@${offset}`;
      if (!this.#done.has(value) && !listed.has(place))
        world.anomalies.add('lost-job', `${value} at ${TOPIC}/${place} is neither done, open nor dead`);
    }
  }

  async #write(it: SimClient): Promise<void> {
    const { world, random, sdk } = it;
    let partitions = this.#context.lineage.partitionsOf(TOPIC).length;
    for (; !world.isHealed; await it.sleep(random.below(160))) {
      if (partitions < PARTITIONS_MAX && random.chance(0.02)) {
        partitions *= 2;
        await retry(it, [], () => sdk.admin.setPartitions(TOPIC, partitions));
        it.count('queue repartitioned');
      }
      const [key, value] = [random.pick(KEYS), `mail ${this.#made++}`];
      const partition = partitionOfKey(Buffer.from(key), partitions);
      const ack = await sdk.topic(TOPIC, utf8).append({ key, value, partition }).catch(none);
      if (ack !== undefined) this.#appended.set(value, key);
    }
  }

  /** Trims settled records and redrives dead letters, one after the other, so that no trim removes an open job. */
  async #maintain(it: SimClient): Promise<void> {
    const { world, random, sdk } = it;
    for (; !world.isOver; await it.sleep(random.below(world.isHealed ? 300 : 1_200))) {
      if (world.isHealed || random.chance(0.4)) {
        await retry(it, [], async () => {
          if ((await sdk.admin.redriveQueue(TOPIC, QUEUE)) > 0) it.count('job sent back');
        });
        continue;
      }
      const info = await sdk.admin.describeQueue(TOPIC, QUEUE).catch(none);
      for (const { partition, firstOpen } of info?.partitions ?? [])
        await retry(it, [], () => sdk.admin.trim(TOPIC, firstOpen, partition));
    }
  }

  async #handle(it: SimClient, job: Job<string, string>): Promise<void> {
    const { jobs } = this.#context;
    const { world, random } = it;
    const name = job.value;
    jobs.delivered(name, job);
    if (this.#isOrdered) this.#checkOrder(name);
    await it.sleep(random.below(20));
    if (!world.isHealed) {
      if (random.chance(this.#rejected.has(name) ? 0.5 : 0.04)) this.#stuck.add(name);
      if (this.#stuck.has(name)) return await job.postpone({ afterMs: 500 }).catch(none);
      if (random.chance(0.1)) return await job.retry().catch(none);
      if (random.chance(0.2)) {
        this.#rejected.add(name);
        return await job.reject('no address').catch(none);
      }
    }
    this.#done.add(name);
    await (!this.#isOrdered && random.chance(0.05) ? jobs.park(name, job) : jobs.ack(name, job));
  }

  #checkOrder(name: string): void {
    const key = this.#appended.get(name);
    if (key === undefined) return;
    for (const [earlier, itsKey] of this.#appended) {
      if (earlier === name) return;
      if (itsKey === key && !this.#done.has(earlier) && !this.#rejected.has(earlier))
        this.#context.world.anomalies.add('reordered-job', `${name} begins before ${earlier} of the same key`);
    }
  }
}
