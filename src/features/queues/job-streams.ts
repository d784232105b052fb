/** Tells whether a stream of a steps topic belongs to a job that still exists or has a history, and so must stay. */
import { REQUEST_MS } from '../../broker/leader-requests.ts';
import { type CatalogTopic, mirrorOf } from '../../machines/index.ts';
import { historyStreamOf, isFinishedState, stepsTopicOf } from '../../protocol/index.ts';
import type { IdleStream, StreamHolder } from '../streams/index.ts';
import type { QueueContext } from './context.ts';
import { inspectJobs } from './job-details.ts';
import { findJob, jobIdAt } from './job-ids.ts';
import { queueIn } from './settings.ts';

const STEPS_SUFFIX: string = stepsTopicOf('');

export class JobStreams implements StreamHolder {
  readonly #context: QueueContext;

  constructor(context: QueueContext) {
    this.#context = context;
  }

  /** Whether jobs may keep their steps and answers in this topic. */
  areIn(topic: string): boolean {
    const jobs = this.#jobsTopic(topic);
    return jobs !== undefined && (jobs.queues !== undefined || mirrorOf(jobs) !== undefined);
  }

  /** @throws LogError if the leader of the job's partition cannot be asked. */
  async isNeeded({ topic, stream }: IdleStream): Promise<boolean> {
    const { env, host, jobsLevel, ask } = this.#context;
    const jobs = this.#jobsTopic(topic);
    if (jobs === undefined) return false;
    // The queues of a mirror appear when it is promoted, which may be after the promotion of its steps topic.
    if (mirrorOf(jobs) !== undefined) return true;
    const [queue = '', id = ''] = stream.split('/', 2);
    const job = findJob(host.catalog, jobs, id);
    if (job === undefined || queueIn(jobs, queue) === undefined) return false;
    const { groupId } = jobs.partitions[job.partition]!;
    // Below that level, a leader may not know the request.
    if (!jobsLevel.isReached) return true;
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

  #jobsTopic(stepsTopic: string): CatalogTopic | undefined {
    const name = jobsTopicOf(stepsTopic);
    return name === undefined ? undefined : this.#context.host.catalog.topic(name);
  }
}

/** The inverse of stepsTopicOf(). Undefined for any other topic name. */
function jobsTopicOf(stepsTopic: string): string | undefined {
  return stepsTopic.endsWith(STEPS_SUFFIX) ? stepsTopic.slice(0, -STEPS_SUFFIX.length) : undefined;
}
