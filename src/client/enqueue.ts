/** Jobs that are enqueued with a name or a delay, and calls that refer to a job by its name. */
import { type JobOptions, LATER_MS_MAX, LogError, shown, textProblem } from '../protocol/index.ts';
import { checkOptions, integer } from './connection/options.ts';
import type { NewRecord } from './records/record.ts';

export interface NewJob<V, K = Uint8Array> extends NewRecord<V, K> {
  /** Makes the job unique in its topic while its record is retained. It becomes the key, and has up to 512 bytes. */
  readonly name?: string | undefined;
}

export interface EnqueueOptions {
  /** Delays the job, by at most 90 days. It cannot have a `key`. Default: 0. */
  readonly afterMs?: number | undefined;
  /** Replaces the job that has this name. If that job is running, it continues, but is not delivered again. */
  readonly replace?: boolean | undefined;
  /** Aborting it stops waiting for the response; a job that was sent may still be enqueued. */
  readonly signal?: AbortSignal | undefined;
}

export interface Enqueued {
  /** The `job.id` that handlers get. */
  readonly id: string;
  /** False if the name was taken: nothing was appended, and `id` is that of the existing job. */
  readonly isNew: boolean;
}

/** @throws LogError INVALID */
export function jobOptionsOf(name: string | undefined, options: EnqueueOptions): JobOptions {
  checkOptions('enqueue()', options, { afterMs: true, replace: true, signal: true });
  const { afterMs = 0, replace = false } = options;
  if (typeof replace !== 'boolean') throw new LogError('INVALID', `replace is true or false, not ${shown(replace)}.`);
  return {
    ...(name !== undefined && { name: checkedName(name) }),
    ...(integer('afterMs', afterMs, 0, LATER_MS_MAX) > 0 && { afterMs }),
    ...(replace && { replace }),
  };
}

/** The fields of a request for the job with this id or name. @throws LogError INVALID */
export function jobFieldsOf(
  method: string,
  job: string | { readonly name: string },
): { readonly job: string; readonly byName?: true } {
  if (typeof job !== 'object') return { job };
  checkOptions(method, job, { name: true });
  return { job: checkedName(job.name), byName: true };
}

function checkedName(name: string): string {
  const problem = typeof name === 'string' && name !== '' ? textProblem(name) : `is ${shown(name)}`;
  if (problem === undefined) return name;
  throw new LogError('INVALID', `The name of a job is non-empty text; this one ${problem}.`);
}
