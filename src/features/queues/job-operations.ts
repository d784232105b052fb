/** What people do with the jobs of a queue, from any node. The leaders of the partitions carry it out (steering.ts). */

import type { Env } from '../../base/env.ts';
import { type Ask, askOne, type LeaderRequests, REQUEST_MS } from '../../broker/leader-requests.ts';
import type { AnswerOf, CallOf, SteeredJobs } from '../../cluster/index.ts';
import type { CatalogPartition, CatalogTopic } from '../../machines/index.ts';
import type { Host, Routes } from '../../node/index.ts';
import {
  answerStreamOf,
  type FieldsOf,
  JOB_STATES,
  type JobInfo,
  type JobList,
  type JobState,
  LogError,
  type MissingPartition,
  NUMBER_MAX,
  type ResultOf,
  stepsTopicOf,
} from '../../protocol/index.ts';
import type { Streams } from '../streams/streams.ts';
import { readDeadLetter } from './dead-letters/letters.ts';
import type { Relays } from './dead-letters/relays.ts';
import { expectQueue } from './settings.ts';
import { checkAgeFilter, hasAgeFilter } from './steering.ts';

export interface JobOperationsParts {
  readonly env: Env;
  readonly host: Host;
  readonly routes: Routes;
  readonly relays: Relays;
  readonly streams: Pick<Streams, 'append' | 'streamEnds'>;
  readonly requests: LeaderRequests;
  /** @throws LogError UNSUPPORTED while a node is too old. */
  raise(): Promise<void>;
}

/** How long a job that has begun to wait may take to be postponed. */
const WAITS_WITHIN_MS = 5_000;
const LOOK_MS = 50;
/** Jobs of one answer. */
const LISTED_DEFAULT = 100;
const LISTED_MAX = 1_000;

export class JobOperations {
  readonly #parts: JobOperationsParts;

  constructor(parts: JobOperationsParts) {
    this.#parts = parts;
  }

  async redrive(fields: FieldsOf<'redriveQueue'>): Promise<ResultOf<'redriveQueue'>> {
    const { queue, offset, partition, to = '' } = fields;
    const topic = this.#parts.routes.topic({ name: fields.topic });
    const { deadLetters } = expectQueue(topic, queue);
    if (to !== '') expectQueue(topic, to);
    if (deadLetters === false) throw new LogError('INVALID', `Queue "${queue}" has no dead letters.`);
    const isOfLetter = offset !== undefined || partition !== undefined;
    const { groupId: group = 0 } = isOfLetter
      ? this.#parts.routes.partition({ name: deadLetters }, partition ?? 0).partition
      : {};
    const copy = isOfLetter ? { group, offset } : undefined;
    // A letter has one job: the partitions behind it need no leader.
    const count = offset === undefined ? fields.count : Math.min(fields.count ?? 1, 1);
    const result = await this.#steerAll(
      topic,
      { ...fields, count },
      { to: to === queue ? '' : to, state: 'dead', copy },
    );
    if (offset !== undefined && result.records > 0) return { records: result.records, more: false };
    if (offset === undefined || result.missing !== undefined) return result;
    // It was given to a worker since, or is none.
    const letter = await this.#parts.relays.readRecord({ group, offset });
    const about = letter && readDeadLetter(letter);
    if (about?.topic === topic.name && about.queue === queue && about.missing === undefined) return result;
    const what = `Offset ${offset} holds no dead letter of queue "${queue}" that can be sent back.`;
    throw new LogError('INVALID', what, { details: { offset } });
  }

  async drop(fields: FieldsOf<'dropJobs'>): Promise<ResultOf<'dropJobs'>> {
    const topic = this.#parts.routes.topic({ name: fields.topic });
    expectQueue(topic, fields.queue);
    const state = fields.state === undefined ? undefined : stateIn(fields.state);
    if (state === undefined && fields.job === undefined) {
      throw new LogError('INVALID', 'Name a job, or the state of the jobs that are to be dropped.');
    }
    checkAgeFilter(fields, state);
    // A leader of 0.3.0 would take a job that is not dead for zero seconds old.
    return await this.#steerAll(topic, fields, { state: hasAgeFilter(fields) ? 'dead' : state });
  }

  async list(fields: FieldsOf<'listJobs'>): Promise<JobList> {
    const { topic: name, queue, state, after, max = LISTED_DEFAULT, partial = false } = fields;
    const topic = this.#parts.routes.topic({ name });
    expectQueue(topic, queue);
    const [wanted, limit] = [stateIn(state), Math.min(max, LISTED_MAX)];
    await this.#parts.raise();
    const deadlineMs = this.#parts.env.clock.monotonicMs() + REQUEST_MS;
    const jobs: JobInfo[] = [];
    const missing: MissingPartition[] | undefined = partial ? [] : undefined;
    let { partition: at, from } = cursorIn(after);
    for (; at < topic.partitions.length; at += 1, from = 0) {
      const { partition } = topic.partitions[at]!;
      const call = { queue, list: { state: wanted, from, max: limit - jobs.length } };
      const answers = await this.#ask('list-jobs', topic.partitions[at]!, call, deadlineMs, missing);
      for (const { copy, ...job } of answers.flatMap((answer) => answer.jobs)) {
        const letters = copy && this.#parts.host.catalog.topicOfGroup(copy.group)?.partitions;
        const place = letters?.find((placed) => placed.groupId === copy?.group)?.partition;
        const deadLetter = place === undefined ? undefined : { partition: place, offset: copy!.offset };
        jobs.push({ job: `${topic.id}-${partition}-${job.offset}`, partition, ...job, deadLetter });
      }
      if (jobs.length >= limit) return { jobs, next: `${at}-${jobs.at(-1)!.offset + 1}`, ...unlessWhole(missing) };
    }
    return { jobs, ...unlessWhole(missing) };
  }

  /** See askOne(). */
  #ask<Name extends 'list-jobs' | 'steer-jobs'>(
    name: Name,
    partition: CatalogPartition,
    call: Omit<CallOf<Name>, 'groupId'>,
    deadlineMs: number,
    missing: MissingPartition[] | undefined,
    isCounted = false,
  ): Promise<readonly AnswerOf<Name>[]> {
    const { env, requests } = this.#parts;
    const ask: Ask<AnswerOf<Name>> = async ({ groupId }, byMs, options) => {
      const whole = { groupId, ...call } as CallOf<Name>;
      return (await requests.send(groupId, name, whole, Math.min(byMs, deadlineMs), options)).head;
    };
    return askOne(partition, env, missing, ask, isCounted);
  }

  /**
   * The answer is a stream of its own, whose first record counts. It is stored before the job is woken: if this node
   * dies between the two, the job finds it when it looks again by itself.
   */
  async answer({ topic: name, queue, job, name: question, value }: FieldsOf<'answerJob'>): Promise<object> {
    const topic = this.#parts.routes.topic({ name });
    expectQueue(topic, queue);
    const { partition, offset } = placeOf(job, topic);
    await this.#parts.raise();
    const { groupId } = topic.partitions[partition]!;
    const steer = async (max: number): Promise<JobState | undefined> => {
      const wanted = { offset, state: 'postponed', from: 0, to: '', max } as const;
      const deadlineMs = this.#parts.env.clock.monotonicMs() + REQUEST_MS;
      const call = { groupId, queue, steer: wanted };
      return (await this.#parts.requests.send(groupId, 'steer-jobs', call, deadlineMs)).head.state as
        | JobState
        | undefined;
    };
    const details = { topic: name };
    const done = (): LogError =>
      new LogError('NOT_FOUND', `Job ${job} is done or was dropped: it needs no answer.`, { details });
    if ((await steer(0)) === undefined) throw done();
    const answer = Buffer.from(JSON.stringify(value));
    const stream = answerStreamOf(queue, job, question);
    const isFirst = await this.#parts.streams.append(stepsTopicOf(name), stream, { value: answer }, 'new');
    // Also after the second answer: the node that had the first one may have died.
    if ((await steer(1)) === 'running') void this.#wakeSoon(() => steer(1));
    // A caller without a response repeats its answer.
    const first = isFirst ? answer : await this.#firstOf(stepsTopicOf(name), stream);
    // The job has deleted it.
    if (first === undefined) throw done();
    if (first.equals(answer)) return { topic: name, queue, job, name: question };
    const what = `Job ${job} has an answer to ${JSON.stringify(question)} already: the first one counts.`;
    throw new LogError('VERSION_CONFLICT', what, { details });
  }

  /** The value of the first record of a stream. */
  async #firstOf(topic: string, stream: string): Promise<Buffer | undefined> {
    const { relays, routes, streams } = this.#parts;
    const ends = await streams.streamEnds(topic, stream);
    if (ends === undefined) return undefined;
    const { groupId: group } = routes.partition({ name: topic }, ends.partition).partition;
    const record = await relays.readRecord({ group, offset: ends.began });
    return record && Buffer.from(record.value);
  }

  /** The job may have looked for an answer just before this one came. */
  async #wakeSoon(wake: () => Promise<JobState | undefined>): Promise<void> {
    const { clock, timers, logger } = this.#parts.env;
    const untilMs = clock.monotonicMs() + WAITS_WITHIN_MS;
    try {
      do await new Promise<void>((resolve) => timers.after(LOOK_MS, resolve));
      while ((await wake()) === 'running' && clock.monotonicMs() < untilMs);
    } catch (error) {
      if (!LogError.is(error)) throw error;
      logger.debug({ err: error }, 'a job that has an answer looks for it later');
    }
  }

  /** Changes jobs in one partition after the other. */
  async #steerAll(
    topic: CatalogTopic,
    fields: FieldsOf<'dropJobs'>,
    wanted: Pick<SteeredJobs, 'to' | 'state' | 'copy'>,
  ): Promise<ResultOf<'dropJobs'>> {
    const { queue, job, count = NUMBER_MAX, reason, olderThanMs, newerThanMs, after, partial = false } = fields;
    await this.#parts.raise();
    const one = job === undefined ? undefined : placeOf(job, topic);
    const deadlineMs = this.#parts.env.clock.monotonicMs() + REQUEST_MS;
    const missing: MissingPartition[] | undefined = partial ? [] : undefined;
    const isCounted = count < NUMBER_MAX;
    let records = 0;
    let { partition: at, from } = one === undefined ? cursorIn(after) : { partition: one.partition, from: 0 };
    for (; at < topic.partitions.length; at += 1, from = 0) {
      const selection = { reason, olderThanMs, newerThanMs, offset: one?.offset };
      const steer = { ...wanted, ...selection, from, max: count - records };
      const asked = this.#ask('steer-jobs', topic.partitions[at]!, { queue, steer }, deadlineMs, missing, isCounted);
      const [answer] = await asked.catch((error: unknown) => {
        if (records === 0 || !LogError.is(error) || error.outcome !== 'none') throw error;
        // The error would deny the changes in the partitions before. The next request gets it.
        return [{ records: 0, next: from, state: undefined }];
      });
      if (wanted.to === undefined && fields.state === undefined) checkAgeFilter(fields, answer?.state);
      records += answer?.records ?? 0;
      if (one !== undefined || records >= count) break;
      if (answer?.next !== undefined)
        return { records, more: true, next: `${at}-${answer.next}`, ...unlessWhole(missing) };
      // What is left of the time may be too short for the next partition.
      const isLate = deadlineMs - this.#parts.env.clock.monotonicMs() < REQUEST_MS / 2;
      if (isLate && at + 1 < topic.partitions.length) {
        return { records, more: true, next: `${at + 1}-0`, ...unlessWhole(missing) };
      }
    }
    return { records, more: false, ...unlessWhole(missing) };
  }
}

function unlessWhole(missing: readonly MissingPartition[] = []): { readonly missing?: readonly MissingPartition[] } {
  return missing.length === 0 ? {} : { missing };
}

/** @throws LogError INVALID */
function stateIn(text: string): JobState {
  const state = JOB_STATES.find((known) => known === text);
  if (state !== undefined) return state;
  throw new LogError('INVALID', `The state of a job is ${JOB_STATES.join(', ')}.`);
}

/** Where a list goes on: partition and offset. @throws LogError INVALID */
function cursorIn(after: string | undefined): { readonly partition: number; readonly from: number } {
  const [, partition, from] = /^(\d{1,9})-(\d{1,15})$/.exec(after ?? '0-0') ?? [];
  if (from === undefined) throw new LogError('INVALID', 'after is the `next` of an earlier answer.');
  return { partition: Number(partition), from: Number(from) };
}

/** @param job Its id. @throws LogError INVALID */
function placeOf(
  job: string,
  { id, name, partitions }: CatalogTopic,
): { readonly partition: number; readonly offset: number } {
  const [, topic, partition, offset] = /^(\d{1,15})-(\d{1,9})-(\d{1,15})$/.exec(job) ?? [];
  if (Number(topic) === id && Number(partition) < partitions.length) {
    return { partition: Number(partition), offset: Number(offset) };
  }
  throw new LogError('INVALID', `Topic "${name}" has no job of this id. The ids are in the list of jobs.`);
}
