/**
 * The failed attempts in an export of jobs. Their number is limited, because a mirror repeats the export all the time,
 * and an import holds it in memory. The other jobs keep only the summary of their last error.
 */
import { captureError, shortReason } from '../../../base/error-info.ts';
import { withDeadline } from '../../../base/waits.ts';
import type { Context } from '../../../broker/feature.ts';
import type { CatalogTopic } from '../../../machines/index.ts';
import { type ExportedJob, type FailedAttempt, integerOf, LogError, objectOf } from '../../../protocol/index.ts';
import type { Attempts } from './attempts.ts';

/** The limits of one partition of a queue. */
const JOBS_MAX = 256;
const BYTES_MAX = 2 * 1024 * 1024;
const ATTEMPTS_PER_JOB = 10;
const JOBS_AT_ONCE = 32;
/** Time limit of all reads for one export. Clients wait ten seconds, and must get the jobs by then. */
const READS_MS_MAX = 4_000;
const WORKER_CHARS_MAX = 100;

/**
 * Adds their attempts to the first jobs that have any. Attempts that cannot be read in time are left out.
 * @param isFirstPage The jobs of later pages get no attempts.
 */
export async function withAttempts(
  { env, attempts: store }: Pick<Context, 'env'> & { readonly attempts: Attempts },
  { topic, queue, partition }: { readonly topic: CatalogTopic; readonly queue: string; readonly partition: number },
  jobs: readonly ExportedJob[],
  isFirstPage: boolean,
): Promise<readonly ExportedJob[]> {
  const failed = jobs.filter(mayHaveFailed).slice(0, isFirstPage ? JOBS_MAX : 0);
  const found = new Map<number, readonly FailedAttempt[]>();
  const deadlineMs = env.clock.monotonicMs() + READS_MS_MAX;
  try {
    for (let at = 0, bytes = 0; at < failed.length && bytes <= BYTES_MAX; at += JOBS_AT_ONCE) {
      const positions = failed.slice(at, at + JOBS_AT_ONCE).map(({ offset }) => ({ partition, offset }));
      const reading = store.readMany(topic, queue, positions, ATTEMPTS_PER_JOB);
      const leftMs = Math.max(1, deadlineMs - env.clock.monotonicMs());
      const results = await withDeadline(env.timers, leftMs, reading, () => new LogError('TIMEOUT'));
      for (const [index, { attempts }] of results.entries()) {
        bytes += Buffer.byteLength(JSON.stringify(attempts));
        if (attempts.length > 0 && bytes <= BYTES_MAX) found.set(positions[index]!.offset, attempts);
      }
    }
  } catch (error) {
    if (!LogError.is(error)) throw error;
    env.logger.warn({ topic: topic.name, queue, err: error }, 'jobs are exported without their failed attempts');
  }
  return jobs.map((job) => (found.has(job.offset) ? { ...job, attempts: found.get(job.offset) } : job));
}

/** @throws LogError INVALID */
export function checkedAttempts(value: unknown, name: string): readonly FailedAttempt[] {
  if (!Array.isArray(value) || value.length > ATTEMPTS_PER_JOB) {
    throw new LogError('INVALID', `${name} must be a list of at most ${ATTEMPTS_PER_JOB} failed attempts.`);
  }
  return value.map((given) => {
    const attempt = objectOf(given, ['timeMs', 'delivery', 'worker', 'error'], `each of ${name}`);
    const { timeMs, delivery, worker, error } = attempt;
    if (typeof worker !== 'string' || error === undefined) {
      throw new LogError('INVALID', `Each of ${name} needs a worker and an error.`);
    }
    return {
      timeMs: integerOf(timeMs, 'timeMs', 0),
      delivery: integerOf(delivery, 'delivery', 0),
      worker: shortReason(worker, WORKER_CHARS_MAX),
      error: captureError(error),
    };
  });
}

/** A redriven job has no deliveries, but still has its dead letter. */
function mayHaveFailed({ deliveries, letter }: ExportedJob): boolean {
  return deliveries > 0 || letter !== undefined;
}
