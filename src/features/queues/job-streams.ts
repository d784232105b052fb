/** Tells whether a stream of a steps topic belongs to a job that still exists. Such a stream is never idle. */
import { REQUEST_MS } from '../../broker/leader-requests.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { stepsTopicOf } from '../../protocol/index.ts';
import type { StreamHolder } from '../streams/index.ts';
import type { QueueContext } from './context.ts';
import { queueIn } from './settings.ts';

const STEPS_SUFFIX: string = stepsTopicOf('');

export class JobStreams implements StreamHolder {
  readonly #context: QueueContext;

  constructor(context: QueueContext) {
    this.#context = context;
  }

  /** Whether jobs may keep their steps and answers in this topic. */
  areIn(topic: string): boolean {
    return this.#jobsTopic(topic)?.queues !== undefined;
  }

  /** @throws LogError if the leader of the job's partition cannot be asked. */
  async isNeeded(topic: string, stream: string): Promise<boolean> {
    const { env, jobsLevel, ask } = this.#context;
    const [jobs, job] = [this.#jobsTopic(topic), jobOfStream(stream)];
    if (job === undefined || jobs?.id !== job.topicId) return false;
    const groupId = jobs.partitions[job.partition]?.groupId;
    if (groupId === undefined || queueIn(jobs, job.queue) === undefined) return false;
    // Below that level, a leader may not know the request.
    if (!jobsLevel.isReached) return true;
    // With `max: 0` it changes nothing, and returns the job's state.
    const steer = { offset: job.offset, state: 'postponed', from: 0, to: '', max: 0 } as const;
    const deadlineMs = env.clock.monotonicMs() + REQUEST_MS;
    const { head } = await ask(groupId, 'change-jobs', { groupId, queue: job.queue, steer }, deadlineMs);
    return head.state !== undefined;
  }

  #jobsTopic(stepsTopic: string): CatalogTopic | undefined {
    const name = jobsTopicOf(stepsTopic);
    return name === undefined ? undefined : this.#context.host.catalog.topic(name);
  }
}

/** The job whose steps or answer are in this stream of a steps topic. Undefined for any other stream name. */
function jobOfStream(
  stream: string,
):
  | { readonly queue: string; readonly topicId: number; readonly partition: number; readonly offset: number }
  | undefined {
  const [, queue, topicId, partition, offset] = /^([^/]+)\/(\d{1,15})-(\d{1,9})-(\d{1,15})(?:\/|$)/.exec(stream) ?? [];
  if (queue === undefined) return undefined;
  return { queue, topicId: Number(topicId), partition: Number(partition), offset: Number(offset) };
}

/** The inverse of stepsTopicOf(). Undefined for any other topic name. */
function jobsTopicOf(stepsTopic: string): string | undefined {
  return stepsTopic.endsWith(STEPS_SUFFIX) ? stepsTopic.slice(0, -STEPS_SUFFIX.length) : undefined;
}
