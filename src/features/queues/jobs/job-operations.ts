/** Lists, redrives, drops and answers jobs, from any node. The leaders of the partitions do the work. */

import { sleep } from '../../../base/sleep.ts';
import { expectJobsChangeable } from '../../../broker/copies/mirrored-topic.ts';
import { type Ask, askOne, REQUEST_MS, sumOfChanges } from '../../../broker/leaders/leader-requests.ts';
import type { AnswerOf, CallOf } from '../../../cluster/index.ts';
import type { CatalogPartition, CatalogTopic } from '../../../machines/index.ts';
import {
  type Answered,
  answerStreamOf,
  type FieldsOf,
  JOB_DELAY_MS_MAX,
  JOB_STATES,
  JOBS_PER_PAGE_MAX,
  type JobState,
  LogError,
  type MissingPartition,
  NUMBER_MAX,
  type ResultOf,
  readDeadLetter,
  stepsStreamOf,
  stepsTopicOf,
  stringifyExact,
  TIMED_OUT,
} from '../../../protocol/index.ts';
import { expectOnePartition } from '../../../protocol/read-defaults.ts';
import type { JobChange, QueueCalls } from '../calls.ts';
import type { QueueContext } from '../context.ts';
import { listFinished } from '../history/list.ts';
import { checkAgeFilter, hasAgeFilter } from '../leader/jobs/job-changes.ts';
import { isPaged, listPage } from '../pages/list.ts';
import { expectQueue } from '../settings/settings.ts';
import { canonicalJobId, expectJob, findJobOfStream } from './job-ids.ts';
import { findJobsNamed, jobIdIn, jobNameIn } from './job-names.ts';
import { type JobOfPartition, withKeys } from './job-records.ts';
import { ANSWERED_BY_HEADER, recordsIn } from './job-timeline.ts';

/** How long a running job may take to become postponed after it has begun to wait. */
const WAITS_WITHIN_MS = 5_000;
/** How long a worker may take to delete the streams of a job that it has completed. */
const DELETES_WITHIN_MS = 5_000;
const POLL_MS = 50;
/** The default page size of a list of jobs. */
const LISTED_DEFAULT = 100;
/** How many jobs of a list of ids are changed concurrently. */
const CHANGES_AT_ONCE = 100;

type WantedChange = Pick<JobChange, 'to' | 'state' | 'copy' | 'isForced' | 'afterMs' | 'by' | 'freesNames'>;

export class JobOperations {
  readonly #context: QueueContext;

  constructor(context: QueueContext) {
    this.#context = context;
  }

  async redrive(fields: FieldsOf<'redriveQueue'>): Promise<ResultOf<'redriveQueue'>> {
    const { queue, offset, partition, to = '' } = fields;
    const topic = this.#context.routes.topic({ name: fields.topic });
    const { deadLetters } = expectQueue(topic, queue);
    if (to !== '') expectQueue(topic, to);
    if (deadLetters === false) throw new LogError('INVALID', `Queue "${queue}" has no dead letters.`);
    if (offset !== undefined && partition === undefined) {
      expectOnePartition(this.#context.routes.topic({ name: deadLetters }));
    }
    if (offset !== undefined && fields.jobs !== undefined) throw new LogError('INVALID', 'Give either jobs or offset.');
    const namesLetter = offset !== undefined || partition !== undefined;
    const { groupId: group = 0 } = namesLetter
      ? this.#context.routes.partition({ name: deadLetters }, partition ?? 0).partition
      : {};
    const copy = namesLetter ? { group, offset } : undefined;
    // A dead letter has one job, so the partitions after that job's need not be asked.
    const count = offset === undefined ? fields.count : Math.min(fields.count ?? 1, 1);
    const result = await this.#changeAll(
      topic,
      { ...fields, count },
      { to: to === queue ? '' : to, state: 'dead', copy },
    );
    if (offset !== undefined && result.records > 0) return { records: result.records, more: false };
    if (offset === undefined || result.missing !== undefined) return result;
    // Either the job has been redriven already, or the record is not a dead letter of this queue.
    const letter = await this.#context.deadLetters.readRecord({ group, offset });
    const about = letter && readDeadLetter(letter);
    if (about?.topic === topic.name && about.queue === queue && about.missing === undefined) return result;
    const what = `Offset ${offset} holds no dead letter of queue "${queue}" that can be redriven.`;
    throw new LogError('INVALID', what, { details: { offset } });
  }

  /** @param by The caller, for the timeline. */
  async drop(fields: FieldsOf<'dropJobs'>, by: string | undefined): Promise<ResultOf<'dropJobs'>> {
    const topic = this.#context.routes.topic({ name: fields.topic });
    expectQueue(topic, fields.queue);
    const state = fields.state === undefined ? undefined : parseState(fields.state);
    const name = jobNameIn(fields.name, fields);
    if (name !== undefined && fields.job !== undefined) throw new LogError('INVALID', 'Give either job or name.');
    if (name !== undefined && fields.jobs !== undefined) throw new LogError('INVALID', 'Give either jobs or name.');
    if ((state ?? fields.job ?? fields.jobs ?? name) === undefined) {
      throw new LogError('INVALID', 'Name a job, or the state of the jobs that are to be dropped.');
    }
    checkAgeFilter(fields, state);
    const wanted = { state: hasAgeFilter(fields) ? 'dead' : state, by, freesNames: fields.freeName } as const;
    if (name === undefined) return await this.#changeAll(topic, fields, wanted);
    const [latest, ...running] = await findJobsNamed(this.#context, topic, name, fields.queue);
    if (latest === undefined) return { records: 0, more: false };
    const result = await this.#changeAll(topic, { ...fields, job: latest }, wanted);
    // A filter by age selects only dead jobs.
    const others = hasAgeFilter(fields) ? [] : running.slice(0, (fields.count ?? NUMBER_MAX) - result.records);
    const dropping = others.map(async (job) => (await this.#changeAll(topic, { ...fields, job }, wanted)).records);
    return { ...result, records: await sumOfChanges([Promise.resolve(result.records), ...dropping]) };
  }

  async list(fields: FieldsOf<'listJobs'>): Promise<ResultOf<'listJobs'>> {
    const { topic: name, queue, state, after, max = LISTED_DEFAULT, partial = false } = fields;
    const topic = this.#context.routes.topic({ name });
    expectQueue(topic, queue);
    const limit = Math.min(max, JOBS_PER_PAGE_MAX);
    if (isPaged(fields)) return await listPage(this.#context, topic, fields, limit);
    if (state === 'finished') return await listFinished(this.#context, topic, fields, limit);
    const wanted = parseState(state);
    const deadlineMs = this.#context.env.clock.monotonicMs() + REQUEST_MS;
    const rows: JobOfPartition[] = [];
    let next: string | undefined;
    const missing: MissingPartition[] | undefined = partial ? [] : undefined;
    let { partition: at, from } = parseCursor(after);
    for (; at < topic.partitions.length && next === undefined; at += 1, from = 0) {
      const { partition } = topic.partitions[at]!;
      const call = { queue, list: { state: wanted, from, max: limit - rows.length } };
      const answers = await this.#ask('list-jobs', topic.partitions[at]!, call, deadlineMs, missing);
      for (const job of answers.flatMap((answer) => answer.jobs)) rows.push({ partition, job });
      if (rows.length >= limit) next = `${at}-${rows.at(-1)!.job.offset + 1}`;
    }
    const jobs = await withKeys(this.#context, topic, rows);
    return { jobs, ...(next !== undefined && { next }), ...missingField(missing) };
  }

  /** Ends the delay of a postponed job. A job that sleeps or waits for an answer runs, and then waits again. */
  async run({ topic: name, queue, job }: FieldsOf<'runJob'>): Promise<ResultOf<'runJob'>> {
    const topic = this.#context.routes.topic({ name });
    expectQueue(topic, queue);
    const wanted = { to: '', state: 'postponed', isForced: true } as const;
    return { records: (await this.#changeAll(topic, { topic: name, queue, job }, wanted)).records };
  }

  /** Makes a postponed job due `afterMs` from now. */
  async delay({ topic: name, queue, job, afterMs }: FieldsOf<'delayJob'>): Promise<ResultOf<'delayJob'>> {
    const topic = this.#context.routes.topic({ name });
    expectQueue(topic, queue);
    if (afterMs > JOB_DELAY_MS_MAX) throw new LogError('INVALID', `afterMs is at most ten years, not ${afterMs}.`);
    const wanted = { to: '', state: 'postponed', isForced: true, afterMs } as const;
    return { records: (await this.#changeAll(topic, { topic: name, queue, job }, wanted)).records };
  }

  /** See askOne(). */
  #ask<Name extends 'list-jobs' | 'change-jobs'>(
    name: Name,
    partition: CatalogPartition,
    call: Omit<CallOf<Name, QueueCalls>, 'groupId'>,
    deadlineMs: number,
    missing: MissingPartition[] | undefined,
    isCounted = false,
  ): Promise<readonly AnswerOf<Name, QueueCalls>[]> {
    const { env, ask } = this.#context;
    const send: Ask<AnswerOf<Name, QueueCalls>> = async ({ groupId }, byMs, options) => {
      const whole = { groupId, ...call } as CallOf<Name, QueueCalls>;
      return (await ask(groupId, name, whole, Math.min(byMs, deadlineMs), options)).head;
    };
    return askOne(partition, env, missing, send, isCounted);
  }

  /**
   * Each answer is stored in its own stream, whose first record counts, even if that is a timeout. It is stored before
   * the job is woken. If this node dies in between, the leader finds the answer by itself.
   */
  async answer(fields: FieldsOf<'answerJob'>, by: string | undefined): Promise<Answered> {
    const { topic: name, queue, name: question, value } = fields;
    const topic = this.#context.routes.topic({ name });
    expectQueue(topic, queue);
    const answer = Buffer.from(stringifyExact(value, expectFinite));
    const id = await jobIdIn(this.#context, topic, fields);
    const { partition, offset } = expectJob(this.#context.host.catalog, topic, id, findJobOfStream);
    const job = canonicalJobId(id);
    const { groupId } = topic.partitions[partition]!;
    // With `max` 0 this reads the state of the job, and announces the answer.
    const wake = async (max: number): Promise<AnswerOf<'change-jobs', QueueCalls>> => {
      const wanted = { offset, state: 'postponed', from: 0, to: '', max } as const;
      const deadlineMs = this.#context.env.clock.monotonicMs() + REQUEST_MS;
      const call = { groupId, queue, steer: wanted };
      return (await this.#context.ask(groupId, 'change-jobs', call, deadlineMs)).head;
    };
    const details = { topic: name };
    const done = (): LogError =>
      new LogError('NOT_FOUND', `Job ${job} is done or was dropped: it needs no answer.`, { details });
    const { state, awaits } = await wake(0);
    if (state === undefined) throw done();
    const result = { topic: name, queue, job, name: question, wasWaiting: awaits?.includes(question) };
    const stream = answerStreamOf(queue, job, question);
    const headers = by === undefined ? [] : [{ key: ANSWERED_BY_HEADER, value: Buffer.from(by) }];
    const isFirst = await this.#context.streams.append(stepsTopicOf(name), stream, { value: answer, headers }, 'new');
    // A repeated answer wakes the job too, because the node that stored the first one may have died.
    const after = await wake(1);
    if (after.state === 'running') void this.#wakeWhenPostponed(() => wake(1));
    // With history, workers delete nothing.
    const deletesWithinMs = expectQueue(topic, queue).history === true ? 0 : DELETES_WITHIN_MS;
    if (
      after.state === undefined &&
      (await this.#isUnused(stepsTopicOf(name), stepsStreamOf(queue, job), stream, deletesWithinMs))
    ) {
      throw done();
    }
    // A caller that got no response repeats its answer, which is not a conflict.
    const first = isFirst ? answer : await this.#firstValueOf(stepsTopicOf(name), stream);
    // The job has finished and deleted the stream.
    if (first === undefined) throw done();
    if (first.equals(answer)) return result;
    const what =
      first.toString() === TIMED_OUT
        ? `Job ${job} no longer waits for ${JSON.stringify(question)}: the wait has timed out.`
        : `Job ${job} has an answer to ${JSON.stringify(question)} already: the first one counts.`;
    throw new LogError('VERSION_CONFLICT', what, { details });
  }

  /**
   * Whether a job that has finished did so without this answer, which may have taken the place of a deleted answer or
   * timeout. A worker deletes the answers that it has used, then the job's steps, and then its timeouts.
   */
  async #isUnused(topic: string, steps: string, answer: string, deletesWithinMs: number): Promise<boolean> {
    const exists = async (stream: string): Promise<boolean> =>
      (await this.#context.streams.streamEnds(topic, stream)) !== undefined;
    const { clock, timers } = this.#context.env;
    const untilMs = clock.monotonicMs() + deletesWithinMs;
    while (await exists(steps)) {
      // A worker without the permission `manage` deletes nothing.
      if (!(await exists(answer)) || clock.monotonicMs() >= untilMs) return false;
      await sleep(timers, POLL_MS);
    }
    return await exists(answer);
  }

  /** The value of the first record of a stream. */
  async #firstValueOf(topic: string, stream: string): Promise<Buffer | undefined> {
    const steps = this.#context.routes.topic({ name: topic });
    for await (const { value } of recordsIn(this.#context, steps, stream)) return Buffer.from(value);
    return undefined;
  }

  /** A running job may have checked for its answer just before that arrived, and be about to wait. */
  async #wakeWhenPostponed(wake: () => Promise<AnswerOf<'change-jobs', QueueCalls>>): Promise<void> {
    const { clock, timers, logger } = this.#context.env;
    const untilMs = clock.monotonicMs() + WAITS_WITHIN_MS;
    try {
      do await sleep(timers, POLL_MS);
      while ((await wake()).state === 'running' && clock.monotonicMs() < untilMs);
    } catch (error) {
      if (!LogError.is(error)) throw error;
      logger.debug({ err: error }, 'could not wake an answered job; the next sweep will wake it');
    }
  }

  /** Changes the jobs with the given ids. Every id is checked before the first change. */
  async #changeListed(
    topic: CatalogTopic,
    { jobs = [], ...fields }: FieldsOf<'dropJobs'>,
    wanted: WantedChange,
  ): Promise<ResultOf<'dropJobs'>> {
    if ((fields.job ?? fields.count ?? fields.after) !== undefined) {
      throw new LogError('INVALID', 'jobs cannot be combined with job, count or after.');
    }
    if (jobs.length > JOBS_PER_PAGE_MAX) {
      throw new LogError('INVALID', `One request takes at most ${JOBS_PER_PAGE_MAX} jobs, not ${jobs.length}.`);
    }
    for (const job of jobs) expectJob(this.#context.host.catalog, topic, job);
    const left = [...new Set(jobs.map((job) => canonicalJobId(job)))];
    const change = async (job: string): Promise<number> =>
      (await this.#changeAll(topic, { ...fields, job, partial: false }, wanted)).records;
    let records = 0;
    while (left.length > 0) {
      records = await sumOfChanges([Promise.resolve(records), ...left.splice(0, CHANGES_AT_ONCE).map(change)]);
    }
    return { records, more: false };
  }

  /** Changes jobs in one partition after the other. */
  async #changeAll(
    topic: CatalogTopic,
    fields: FieldsOf<'dropJobs'>,
    wanted: WantedChange,
  ): Promise<ResultOf<'dropJobs'>> {
    const { queue, job, count = NUMBER_MAX, error, olderThanMs, newerThanMs, after, partial = false } = fields;
    if (fields.jobs !== undefined) return await this.#changeListed(topic, fields, wanted);
    expectJobsChangeable(this.#context.host.catalog.topicById(topic.id));
    const catalogIndex = this.#context.lag.appliedIndex;
    const one = job === undefined ? undefined : expectJob(this.#context.host.catalog, topic, job);
    const deadlineMs = this.#context.env.clock.monotonicMs() + REQUEST_MS;
    const missing: MissingPartition[] | undefined = partial ? [] : undefined;
    const isCounted = count < NUMBER_MAX;
    let records = 0;
    let { partition: at, from } = one === undefined ? parseCursor(after) : { partition: one.partition, from: 0 };
    for (; at < topic.partitions.length; at += 1, from = 0) {
      const selection = { error, olderThanMs, newerThanMs, offset: one?.offset };
      const steer = { ...wanted, ...selection, from, max: count - records };
      const call = { queue, steer, catalogIndex };
      const asked = this.#ask('change-jobs', topic.partitions[at]!, call, deadlineMs, missing, isCounted);
      const [answer] = await asked.catch((error: unknown) => {
        if (records === 0 || !LogError.is(error) || error.outcome !== 'none') throw error;
        // This error would claim that nothing has changed, although earlier partitions have. The next page gets it.
        return [{ records: 0, next: from, state: undefined }];
      });
      if (wanted.to === undefined && fields.state === undefined) checkAgeFilter(fields, answer?.state);
      records += answer?.records ?? 0;
      if (one !== undefined || records >= count) break;
      if (answer?.next !== undefined)
        return { records, more: true, next: `${at}-${answer.next}`, ...missingField(missing) };
      // The remaining time may be too short for the next partition.
      const isLate = deadlineMs - this.#context.env.clock.monotonicMs() < REQUEST_MS / 2;
      if (isLate && at + 1 < topic.partitions.length) {
        return { records, more: true, next: `${at + 1}-0`, ...missingField(missing) };
      }
    }
    return { records, more: false, ...missingField(missing) };
  }
}

/** JSON such as 1e999 parses as Infinity, which would be stored as null. */
function expectFinite(_: string, value: unknown): unknown {
  if (typeof value !== 'number' || Number.isFinite(value)) return value;
  throw new LogError('INVALID', 'The answer has a number that is too large for JSON. Send it as a string.');
}

function missingField(missing: readonly MissingPartition[] = []): { readonly missing?: readonly MissingPartition[] } {
  return missing.length === 0 ? {} : { missing };
}

/** @throws LogError INVALID */
function parseState(text: string): JobState {
  const state = JOB_STATES.find((known) => known === text);
  if (state !== undefined) return state;
  throw new LogError('INVALID', `The state of a job is ${JOB_STATES.join(', ')}.`);
}

/** Parses the partition and offset at which a page starts. @throws LogError INVALID */
function parseCursor(after: string | undefined): { readonly partition: number; readonly from: number } {
  const [, partition, from] = /^(\d{1,9})-(\d{1,16})$/.exec(after ?? '0-0') ?? [];
  if (from === undefined) throw new LogError('INVALID', 'after is the `next` of an earlier answer.');
  return { partition: Number(partition), from: Number(from) };
}
