/** A worker that lacks a permission on TOPIC.steps postpones its jobs, because the jobs are not at fault. */
import { LogError, mayDescribeTopic, REFUSED_STEP_PREFIX, stepsTopicOf, streamPatterns } from '../../protocol/index.ts';
import type { Requests } from '../connection/requests.ts';
import type { HowSettled } from './settlements.ts';

const POSTPONED_MS = 30_000;

/** The refusals that postpone a job. A FORBIDDEN from the application's own requests is not among them. */
const POSTPONING = new WeakSet<LogError>();

/** The settlement that replaces a retry after this error of a step or wait, if any. */
export function postponementAfter(error: unknown): HowSettled | undefined {
  if (!LogError.is(error) || !POSTPONING.has(error)) return undefined;
  return { how: 'return', delayMs: POSTPONED_MS, reason: REFUSED_STEP_PREFIX + error.message };
}

/** Turns a FORBIDDEN or TOPIC_NOT_FOUND from the steps topic into the error for the handler. */
export async function explainRefusal(
  requests: Pick<Requests, 'run'>,
  job: { readonly topic: string; readonly queue: string; readonly maxDeliveries?: number | undefined },
  cause: LogError,
): Promise<LogError> {
  const { topic, queue } = job;
  const steps = stepsTopicOf(topic);
  const missing = cause.code === 'FORBIDDEN' ? cause.message : await whyHidden(requests, steps);
  if (missing === undefined) {
    const what = `The steps of a job need topic "${steps}": ensureQueue({ steps: true }) creates it.`;
    return new LogError(cause.code, what, { cause });
  }
  const what = `${missing} "logdrive user set NAME --worker ${topic}" grants what steps need.`;
  const error = new LogError('FORBIDDEN', what, { details: cause.details });
  const { queues } = await requests.run('listQueues', { topic });
  // The handler has started, and an at-most-once job must not start again.
  if (queues.some(({ name, maxDeliveries }) => name === queue && (job.maxDeliveries ?? maxDeliveries) > 1))
    POSTPONING.add(error);
  return error;
}

/** A topic on which the user has no permission appears not to exist. Returns undefined if it really does not. */
async function whyHidden(requests: Pick<Requests, 'run'>, topic: string): Promise<string | undefined> {
  const caller = await requests.run('whoami', {});
  if (mayDescribeTopic(caller, topic) || streamPatterns(caller.append, topic).length > 0) return undefined;
  return `User "${caller.name}" needs the permissions \`append\` and \`read\` on topic "${topic}".`;
}
