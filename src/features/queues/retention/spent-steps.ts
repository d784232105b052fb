/** Recognizes the streams that a worker deletes once it has completed a job. */
import { isFinishedState, jobsTopicOf } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { inspectJobs } from '../jobs/job-details.ts';
import { findJobOfStream } from '../jobs/job-ids.ts';
import { queueIn } from '../settings/settings.ts';

/**
 * Whether a stream certainly has the steps or an answer of a finished job, in a queue that keeps no history. Nothing
 * reads such a stream again.
 * @throws LogError if the leader of the job's partition cannot be asked.
 */
export async function areSpentSteps(context: QueueContext, topic: string, stream: string): Promise<boolean> {
  const { host } = context;
  const jobs = host.catalog.topic(jobsTopicOf(topic) ?? '');
  if (jobs === undefined) return false;
  const [queue = '', id = ''] = stream.split('/', 2);
  const settings = queueIn(jobs, queue);
  const job = findJobOfStream(host.catalog, jobs, id);
  if (job === undefined || settings === undefined || settings.history === true) return false;
  const [found] = await inspectJobs(context, jobs, job.partition, queue, [job.offset]);
  return found !== undefined && isFinishedState(found.state);
}
