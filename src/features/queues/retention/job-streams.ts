/** Tells retention what the streams of a steps topic are for, by the state of their jobs. */
import { REQUEST_MS } from '../../../broker/leaders/leader-requests.ts';
import { type Catalog, type CatalogTopic, mirrorOf } from '../../../machines/index.ts';
import {
  historyStreamOf,
  isFinishedState,
  isHistoryStream,
  jobsTopicOf,
  keepStreamOf,
} from '../../../protocol/index.ts';
import type { IdleStream, StreamHolder, StreamOwner, StreamRole } from '../../streams/index.ts';
import type { QueueContext } from '../context.ts';
import { withHistory } from '../history/read.ts';
import { keepsCompleted } from '../history/steps-topic.ts';
import { inspectJobs } from '../jobs/job-details.ts';
import { findJobOfStream, type JobPosition, jobIdAt } from '../jobs/job-ids.ts';
import { queueIn } from '../settings/settings.ts';

interface JobOfStream extends JobPosition {
  readonly queue: string;
  readonly stream: string;
}

export class JobStreams implements StreamHolder, StreamOwner {
  readonly #context: QueueContext;

  constructor(context: QueueContext) {
    this.#context = context;
  }

  /** Whether jobs may keep their steps and answers in this topic. */
  areIn(topic: string): boolean {
    const jobs = this.#jobsTopic(topic);
    return jobs !== undefined && (jobs.queues !== undefined || mirrorOf(jobs) !== undefined);
  }

  /**
   * An idle stream stays while its job exists or has a history. An idle history stays only by keepStreamOf().
   * @throws LogError if the leader of the job's partition cannot be asked.
   */
  async isNeeded({ topic, stream }: IdleStream): Promise<boolean> {
    const { env, host, ask } = this.#context;
    const jobs = this.#jobsTopic(topic);
    if (jobs === undefined) return false;
    // The queues of a mirror appear when it is promoted, which may be after the promotion of its steps topic.
    if (mirrorOf(jobs) !== undefined) return true;
    if (isKeepStream(jobs, stream)) return true;
    if (isHistoryStream(stream)) return await this.#isKeptHistory(jobs, stream);
    const job = jobOfStream(host.catalog, jobs, stream);
    if (job === undefined || queueIn(jobs, job.queue) === undefined) return false;
    const { queue } = job;
    const { groupId } = jobs.partitions[job.partition]!;
    if (queueIn(jobs, queue)?.history === true) {
      const [found] = await inspectJobs(this.#context, jobs, job.partition, queue, [job.offset]);
      if (found !== undefined && (!isFinishedState(found.state) || found.outcome !== undefined)) return true;
      const history = historyStreamOf(queue, jobIdAt(jobs, job.partition, job.offset));
      return (await this.#context.streams.streamEnds(topic, history)) !== undefined;
    }
    // With `max: 0` it changes nothing, and returns the job's state.
    const change = { offset: job.offset, state: 'postponed', from: 0, to: '', max: 0 } as const;
    const deadlineMs = env.clock.monotonicMs() + REQUEST_MS;
    const { head } = await ask(groupId, 'change-jobs', { groupId, queue, steer: change }, deadlineMs);
    return head.state !== undefined;
  }

  /** @throws LogError if the leader of a job's partition cannot be asked. */
  async rolesOf(topic: string, streams: readonly string[]): Promise<ReadonlyMap<string, StreamRole>> {
    const { host } = this.#context;
    const roles = new Map<string, StreamRole>();
    const jobs = this.#jobsTopic(topic);
    if (jobs === undefined) return roles;
    if (mirrorOf(jobs) !== undefined) return new Map(streams.map((stream) => [stream, 'in-use']));
    const byPlace = new Map<string, JobOfStream[]>();
    for (const stream of streams) {
      if (isKeepStream(jobs, stream)) roles.set(stream, 'needed');
      const job = jobOfStream(host.catalog, jobs, stream);
      if (job === undefined) continue;
      const isDeleted = queueIn(jobs, job.queue) === undefined;
      roles.set(stream, isDeleted ? 'leftover' : 'in-use');
      if (isDeleted) continue;
      const place = `${job.partition} ${job.queue}`;
      if (byPlace.get(place)?.push(job) === undefined) byPlace.set(place, [job]);
    }
    for (const some of byPlace.values()) {
      const { queue, partition } = some[0]!;
      const offsets = [...new Set(some.map(({ offset }) => offset))];
      const found = await inspectJobs(this.#context, jobs, partition, queue, offsets);
      const states = new Map(found.map(({ offset, state }) => [offset, state]));
      for (const { stream, offset } of some) {
        const state = states.get(offset) ?? 'finished';
        if (!isFinishedState(state)) roles.set(stream, state === 'running' ? 'in-use' : 'needed');
        else if (queueIn(jobs, queue)?.history === true) roles.delete(stream);
        else roles.set(stream, 'leftover');
      }
    }
    return roles;
  }

  async #isKeptHistory(topic: CatalogTopic, stream: string): Promise<boolean> {
    const context = this.#context;
    const [queue = '', id = ''] = stream.split('/~');
    const job = findJobOfStream(context.host.catalog, topic, id);
    if (job === undefined || !(await keepsCompleted(context, topic, queue))) return false;
    // Only the history still knows whether an old job was completed or dropped.
    const finished = { offset: job.offset, state: 'finished', deliveries: 0 } as const;
    return (await withHistory(context, { topic, queue, partition: job.partition }, finished)).state === 'completed';
  }

  #jobsTopic(stepsTopic: string): CatalogTopic | undefined {
    const name = jobsTopicOf(stepsTopic);
    return name === undefined ? undefined : this.#context.host.catalog.topic(name);
  }
}

function isKeepStream({ queues = [] }: CatalogTopic, stream: string): boolean {
  return queues.some(({ name }) => stream === keepStreamOf(name));
}

/** The job whose steps or answer a stream holds. Undefined for any other stream. */
function jobOfStream(catalog: Catalog, jobs: CatalogTopic, stream: string): JobOfStream | undefined {
  const [queue = '', id = ''] = stream.split('/', 2);
  const job = findJobOfStream(catalog, jobs, id);
  return job && { ...job, queue, stream };
}
