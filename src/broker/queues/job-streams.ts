/** Tells whether a stream of a steps topic belongs to a job that still exists. Such a stream is never idle. */
import type { Env } from '../../env.ts';
import { type CatalogTopic, JOBS_LEVEL } from '../../machines/index.ts';
import type { Host } from '../../node/index.ts';
import { jobOfStream, jobsTopicOf } from '../../protocol/index.ts';
import { type LeaderRequests, REQUEST_MS } from '../leader-requests.ts';

export interface JobStreamsParts {
  readonly env: Env;
  readonly host: Host;
  readonly requests: LeaderRequests;
}

export class JobStreams {
  readonly #parts: JobStreamsParts;

  constructor(parts: JobStreamsParts) {
    this.#parts = parts;
  }

  /** Whether jobs may keep their steps and answers in this topic. */
  areIn(topic: string): boolean {
    return this.#jobsTopic(topic)?.queues !== undefined;
  }

  /** @throws LogError if the leader of the job's partition cannot be asked. */
  async isNeeded(topic: string, stream: string): Promise<boolean> {
    const { env, host, requests } = this.#parts;
    const [jobs, job] = [this.#jobsTopic(topic), jobOfStream(stream)];
    if (job === undefined || jobs?.id !== job.topicId) return false;
    const groupId = jobs.partitions[job.partition]?.groupId;
    if (groupId === undefined || jobs.queues?.some(({ name }) => name === job.queue) !== true) return false;
    // Below that level, a leader may not know the request.
    if (host.catalog.level < JOBS_LEVEL) return true;
    // With `max: 0` it changes nothing, and returns the job's state.
    const steer = { offset: job.offset, state: 'postponed', from: 0, to: '', max: 0 } as const;
    const deadlineMs = env.clock.monotonicMs() + REQUEST_MS;
    const { head } = await requests.send(groupId, 'steer-jobs', { groupId, queue: job.queue, steer }, deadlineMs);
    return head.state !== undefined;
  }

  #jobsTopic(stepsTopic: string): CatalogTopic | undefined {
    const name = jobsTopicOf(stepsTopic);
    return name === undefined ? undefined : this.#parts.host.catalog.topic(name);
  }
}
