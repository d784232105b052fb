/** Tells whether a stream of a steps topic belongs to a job that still exists. Such a stream is never idle. */
import type { Env } from '../../base/env.ts';
import { type LeaderRequests, REQUEST_MS } from '../../broker/leader-requests.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import type { Host } from '../../node/index.ts';
import { stepsTopicOf } from '../../protocol/index.ts';
import { JOBS_LEVEL } from './machine/index.ts';

const STEPS_SUFFIX: string = stepsTopicOf('');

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

/** The job whose steps or answer a stream of stepsTopicOf() holds. Undefined: the stream has another kind of name. */
function jobOfStream(
  stream: string,
):
  | { readonly queue: string; readonly topicId: number; readonly partition: number; readonly offset: number }
  | undefined {
  const [, queue, topicId, partition, offset] = /^([^/]+)\/(\d{1,15})-(\d{1,9})-(\d{1,15})(?:\/|$)/.exec(stream) ?? [];
  if (queue === undefined) return undefined;
  return { queue, topicId: Number(topicId), partition: Number(partition), offset: Number(offset) };
}

/** The reverse of stepsTopicOf(). Undefined: the topic has another kind of name. */
function jobsTopicOf(stepsTopic: string): string | undefined {
  return stepsTopic.endsWith(STEPS_SUFFIX) ? stepsTopic.slice(0, -STEPS_SUFFIX.length) : undefined;
}
