/**
 * Jobs with options across moves, while retention carries those that wait. Every name is kept beyond the run, so the
 * surviving records alone say which jobs are duplicates. Those never run, and all others that were not replaced do,
 * with their options, id, key, name and value.
 */
import type { Outbox } from '../../../../src/client/outbox/outbox.ts';
import type { Job } from '../../../../src/client/queue/job.ts';
import { utf8 } from '../../../../src/client/records/codec.ts';
import { JOB_DELAY_MS_MAX, JOB_DELIVERIES_MAX } from '../../../../src/protocol/index.ts';
import type { SimClient } from '../../clients/client-world.ts';
import { SESSION_MS, type Work } from '../../groups/members.ts';
import { drawJob, drawValue } from '../../options/draws.ts';
import { storedOptionsOf } from '../../options/log-follower.ts';
import { slotOf } from '../../options/name-rules.ts';
import type { JobRequest } from '../../options/story.ts';
import { listOf, none } from '../../queues/settling.ts';
import { fromRange } from '../../workloads/ranges.ts';
import { HOUR_MS } from '../../workloads/skip-time.ts';
import type { Committed } from '../committed-records.ts';
import type { TopicRules } from '../lineage.ts';
import {
  type Application,
  type ApplicationContext,
  type Fork,
  type NewClient,
  repeat,
  runMembers,
} from './application.ts';

export const CAMPAIGNS_TOPIC = 'campaigns';
const TOPIC = CAMPAIGNS_TOPIC;
const QUEUE = 'send';
/** No job uses up so many deliveries. */
const DELIVERIES_MIN = 1_000;
/** The first jobs wait until the end, so that retention soon has one to carry. */
const FIRST_REMINDERS = 3;

interface Sent {
  readonly request: JobRequest;
  /** A lower bound of its due time. */
  dueMs: number;
}

export class Campaigns implements Application {
  readonly topics: readonly TopicRules[] = [{ name: TOPIC, removesSettled: true, isFedByNodes: true }];
  readonly #context: ApplicationContext;
  readonly #streams: boolean;
  readonly #partitions: number;
  readonly #isOrdered: boolean;
  /** The jobs that were sent, by value. */
  readonly #sent = new Map<string, Sent>();
  readonly #done = new Set<string>();
  /** The names, or else the values, of the jobs about which a move has left no promise. */
  readonly #uncertain = new Set<string>();
  #isEnding = false;

  constructor(context: ApplicationContext) {
    const { random } = context;
    this.#context = context;
    this.#streams = random.chance(0.4);
    this.#partitions = random.pick([1, 2]);
    this.#isOrdered = random.chance(0.5);
  }

  async setUp({ sdk: { admin } }: SimClient): Promise<void> {
    const settings = { holdMs: SESSION_MS, maxDeliveries: DELIVERIES_MIN, deadLetters: false } as const;
    const shape = { streams: this.#streams, partitions: this.#partitions };
    await admin.ensureTopic({ name: TOPIC, ...shape, retention: { maxAgeMs: 1_000 } });
    await admin.ensureQueue({ topic: TOPIC, name: QUEUE, ...settings, ...(this.#isOrdered && { order: 'key' }) });
  }

  /** Whether retention has passed a job that waits beyond the run, so that only a parcel has its record. */
  isReady(): boolean {
    const { lineage, world } = this.#context;
    const partitions = lineage.partitionsOf(TOPIC);
    return this.#waiting().some(
      ({ partition, offset, value }) =>
        offset < partitions[partition]!.earliest && this.#sent.get(value)!.dueMs > world.nowMs + HOUR_MS,
    );
  }

  async work(it: SimClient, newClient: NewClient): Promise<void> {
    const workOf = (own: SimClient): Work => {
      const stopping = new AbortController();
      const queue = own.sdk.topic(TOPIC, utf8).queue(QUEUE);
      return {
        run: () => queue.work((job) => this.#handle(own, job), { signal: stopping.signal }).closed.catch(none),
        drain: () => stopping.abort(),
      };
    };
    const workers = runMembers({ it, slots: ['campaigner'], newClient, workOf });
    const outbox = it.sdk.outbox(TOPIC, { check: () => 'commit', checkAfterMs: 400 });
    await Promise.all([
      repeat(it, 600, () => this.#enqueue(it).catch(none)),
      repeat(it, 1_000, () => this.#commit(it, outbox).catch(none)),
    ]);
    await outbox.stop();
    for (; !it.world.isOver; await it.sleep(200)) if (this.#isEnding) await this.#wake(it).catch(none);
    await workers;
  }

  /**
   * A copy may follow a trim that is newer than its state. It then knows nothing of a trimmed job from after the
   * recovery point, and cannot undo the lost replacement of a trimmed one.
   */
  moved({ recoveryMs, lost }: Fork): void {
    const replaced = lost(TOPIC).filter((record) => storedOptionsOf(record, TOPIC)?.replace === true);
    const subjects = replaced.map(({ value }) => this.#subjectOf(value));
    for (const { records, earliest } of this.#context.lineage.partitionsOf(TOPIC)) {
      for (const { value, offset, atMs, isAbsent } of records) {
        const subject = this.#subjectOf(value);
        const isTrimmed = isAbsent === true || offset < earliest;
        if (isTrimmed && (atMs >= recoveryMs || subjects.includes(subject))) this.#uncertain.add(subject);
      }
    }
  }

  #subjectOf(value: string): string {
    return slotOf(this.#sent.get(value)!) ?? value;
  }

  #isCertain(value: string): boolean {
    return !this.#uncertain.has(this.#subjectOf(value));
  }

  /** Each job that waits must have its options. */
  async check({ sdk: { admin } }: SimClient): Promise<void> {
    const { anomalies } = this.#context.world;
    const waiting = this.#waiting();
    const listed = await listOf(admin.listJobs(TOPIC, QUEUE));
    for (const { partition, offset, value } of waiting) {
      const { job } = listed.find((each) => each.partition === partition && each.offset === offset) ?? {};
      // It may have become due while the states were listed, or an outbox may have replaced it.
      if (job === undefined) continue;
      const details = await admin.getJob(TOPIC, QUEUE, job);
      const [actual, expected] = [details, this.#sent.get(value)!.request].map(optionsOf);
      if (details.state === 'postponed' && actual !== expected)
        anomalies.add('changed-job', `${job} has the options ${actual}, not ${expected}`);
    }
  }

  remaining(): string | undefined {
    this.#isEnding = true;
    const [open] = this.#waiting();
    return open && `${open.value.slice(0, 8)} at ${TOPIC}/${open.partition}@${open.offset} is not done`;
  }

  #waiting(): readonly Committed[] {
    const { accepted, holders } = this.#verdicts();
    const isReplaced = (record: Committed): boolean =>
      (holders.get(slotOf(this.#sent.get(record.value)!)) ?? record) !== record;
    return accepted.filter(
      (record) => !isReplaced(record) && !this.#done.has(record.value) && this.#isCertain(record.value),
    );
  }

  /** The surviving jobs that are no duplicates, and the last one of each name. */
  #verdicts(): { readonly accepted: readonly Committed[]; readonly holders: Map<string | undefined, Committed> } {
    const holders = new Map<string | undefined, Committed>();
    const accepted = this.#context.lineage.recordsOf(TOPIC).filter((record) => {
      const slot = slotOf(this.#sent.get(record.value)!);
      // An outbox gives up a replacement that arrives late.
      if (holders.has(slot) && storedOptionsOf(record, TOPIC)?.replace !== true) return false;
      if (slot !== undefined) holders.set(slot, record);
      return true;
    });
    return { accepted, holders };
  }

  #newJob({ random }: SimClient): JobRequest {
    const { nowMs } = this.#context.world;
    const number = this.#sent.size;
    const reminder = { value: drawValue(random, number), afterMs: JOB_DELAY_MS_MAX };
    const drawn: JobRequest = number < FIRST_REMINDERS ? reminder : drawJob(random, number, nowMs);
    const request = {
      ...drawn,
      ...(drawn.name !== undefined && { keepNameMs: JOB_DELAY_MS_MAX }),
      maxDeliveries: fromRange(random, DELIVERIES_MIN, JOB_DELIVERIES_MAX),
    };
    this.#sent.set(request.value, { request, dueMs: request.at ?? nowMs + (request.afterMs ?? 0) });
    return request;
  }

  async #enqueue(it: SimClient): Promise<void> {
    const requests = Array.from({ length: 1 + it.random.below(3) }, () => this.#newJob(it));
    const answers = await it.sdk.topic(TOPIC, utf8).enqueue(requests);
    const { accepted } = this.#verdicts();
    for (const [at, { id, isNew }] of answers.entries()) {
      const request = requests[at]!;
      if (!this.#isCertain(request.value)) continue;
      const record = accepted.find(({ partition, offset }) => id.endsWith(`-${partition}-${offset}`));
      const named = record && this.#sent.get(record.value)!;
      if (named === undefined || (isNew ? named.request !== request : slotOf(named) !== slotOf({ request })))
        this.#context.world.anomalies.add('wrong-id', `${request.value.slice(0, 8)} got ${id}, and isNew: ${isNew}`);
    }
  }

  async #commit(it: SimClient, outbox: Outbox): Promise<void> {
    const prepared = await outbox.prepare({ ...this.#newJob(it), topic: TOPIC });
    await prepared.commit();
  }

  async #wake({ sdk: { admin } }: SimClient): Promise<void> {
    for (const sent of this.#sent.values()) sent.dueMs = 0;
    const postponed = await listOf(admin.listJobs(TOPIC, QUEUE, { state: 'postponed' }));
    await Promise.all(postponed.map(({ job }) => admin.runJob(TOPIC, QUEUE, job)));
  }

  async #handle(own: SimClient, job: Job<string, string>): Promise<void> {
    const { world, jobs, lineage } = this.#context;
    const { partition, offset, value, key, name } = job;
    const sent = this.#sent.get(value);
    const isAt = (record: Committed): boolean => record.partition === partition && record.offset === offset;
    const isSame = lineage.recordsOf(TOPIC).find(isAt)?.value === value;
    if (!isSame || key !== sent?.request.key || name !== sent?.request.name)
      return world.anomalies.add('changed-job', `${job.id} is ${JSON.stringify([key, name, value.slice(0, 8)])}`);
    if (this.#isCertain(value) && !this.#verdicts().accepted.some(isAt))
      world.anomalies.add('doubled-job', `the duplicate ${job.id} runs`);
    const earlyMs = sent!.dueMs - world.nowMs;
    if (earlyMs > 0) world.anomalies.add('early-job', `${job.id} starts ${earlyMs} ms early`);
    if (offset < lineage.partitionsOf(TOPIC)[partition]!.earliest) own.count('carried job started');
    // After a loss, an outbox can deliver a record again.
    jobs.delivered(`${value.slice(0, 8)} as ${job.id}`, job);
    await own.sleep(own.random.below(50));
    this.#done.add(value);
    await jobs.ack(`${value.slice(0, 8)} as ${job.id}`, job);
  }
}

function optionsOf({ name, priority = 0, maxDeliveries, backoffMs }: Omit<JobRequest, 'value'>): string {
  return JSON.stringify({ name, priority, maxDeliveries, backoffMs });
}
