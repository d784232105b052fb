/** Waits for the result of a job, with long polls that survive elections and lost connections. */
import { sleep } from '../../base/sleep.ts';
import {
  type FieldsOf,
  isFinishedState,
  type JobStatus,
  LogError,
  partitionOfKey,
  stringifyExact,
} from '../../protocol/index.ts';
import { jitteredBackoff, retryDelayMs } from '../connection/backoff.ts';
import type { StreamHost } from '../stream/stream.ts';
import { bytesOf } from './job-value.ts';

export interface ResultOptions<Progress = unknown> {
  /** Called with each new value of `job.progress()`. It may skip values. If it throws, result() rejects. */
  readonly onProgress?: ((progress: Progress) => unknown) | undefined;
  /** Aborting it ends the wait, but not the job. */
  readonly signal?: AbortSignal | undefined;
}

const WAIT_MS = 10_000;

export async function awaitResult<Progress>(
  host: StreamHost,
  job: FieldsOf<'jobResult'>,
  { onProgress, signal }: ResultOptions<Progress>,
): Promise<unknown> {
  // No job has this cursor, so the first response has the current progress.
  let after = onProgress && 'start';
  let reported: string | undefined;
  for (;;) {
    const status = await poll(host, { ...job, after, waitMs: WAIT_MS }, signal);
    const progress = stringifyExact(status.progress);
    if (progress !== undefined && progress !== reported) {
      reported = progress;
      await onProgress?.(status.progress as Progress);
    }
    if (status.state === 'dead' || isFinishedState(status.state)) return resultIn(status, job.topic);
    after &&= status.cursor;
  }
}

async function poll(
  host: StreamHost,
  fields: FieldsOf<'jobResult'>,
  signal: AbortSignal | undefined,
): Promise<JobStatus> {
  const { requests, platform, settings } = host;
  const backoff = jitteredBackoff(platform.random, settings.backoff);
  for (;;) {
    try {
      // Any other node forwards the call and its answer. That is cheaper than opening a connection, though.
      return await requests.pollResult(fields, { preferred: leaderOf(host, fields) }, signal);
    } catch (error) {
      if (!LogError.is(error) || !error.retriable || !settings.retries || signal?.aborted === true) throw error;
      await sleep(platform.timers, retryDelayMs(backoff, error, settings), signal);
    }
  }
}

/** The node that leads the job's partition, as far as the client knows. */
function leaderOf(
  { directory }: StreamHost,
  { topic, job, name, key, keyBase64 }: FieldsOf<'jobResult'>,
): string | undefined {
  const partitions = directory.known(topic)?.partitions;
  if (partitions === undefined) return undefined;
  if (job !== undefined) return partitions[Number(job.split('-')[1])]?.leader;
  const routingKey = bytesOf({ encoding: keyBase64 === undefined ? 'utf8' : 'base64' }, keyBase64 ?? key ?? name!);
  return partitions[partitionOfKey(routingKey, partitions.length)]?.leader;
}

function resultIn({ job, state, result, resultOmitted, error: reason }: JobStatus, topic: string): unknown {
  const options = { details: { topic } };
  if (state === 'finished')
    throw new LogError(
      'NOT_FOUND',
      `Job ${job} has left its queue, which no longer knows whether it succeeded.`,
      options,
    );
  if (state !== 'completed') {
    const what = `Job ${job} ${state === 'dead' ? 'is dead' : 'was dropped'}${reason ? `: ${reason}` : '.'}`;
    throw new LogError('JOB_FAILED', what, { details: { topic, ...(reason && { reason }) } });
  }
  if (resultOmitted === undefined) return result;
  throw new LogError('RESULT_UNAVAILABLE', `Job ${job} has completed, but its result was ${resultOmitted}.`, options);
}
