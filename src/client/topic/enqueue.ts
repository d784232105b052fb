/** The options of a job as callers give them, and the requests that refer to a job by its name. */

import { base64Of } from '../../base/record-json.ts';
import { momentOf } from '../../base/times.ts';
import {
  checkedJobName,
  checkedJobOptions,
  isBytes,
  type JobOptions,
  LogError,
  textProblem,
} from '../../protocol/index.ts';
import { checkOptions } from '../connection/options.ts';
import type { Encoder } from '../records/codec.ts';
import { type NewRecord, typeNameOf } from '../records/record.ts';

/** The options of a job. They are the same in enqueue(), outboxes and schedules, and each works with every other. */
export interface NewJobOptions {
  /** Makes the job unique among those with its key, or among those without one, until it ends. Up to 512 bytes. */
  readonly name?: string | undefined;
  /** How long the name stays taken after the job has ended, at most ten years. Default: 0. */
  readonly keepNameMs?: number | undefined;
  /** Replaces the job that has this name. If that job is running, it continues, but is not delivered again. */
  readonly replace?: boolean | undefined;
  /** Delays the job, by at most ten years. A negative delay means now. */
  readonly afterMs?: number | undefined;
  /** The earliest start, as a Date or in ms since the epoch, instead of `afterMs`. A past time means now. */
  readonly at?: Date | number | undefined;
  /** The job's priority, from 0 to 31. Within a partition, higher priorities start first. Default: 0. */
  readonly priority?: number | undefined;
  /** Overrides the queue's `maxDeliveries` for this job. */
  readonly maxDeliveries?: number | undefined;
  /** Overrides the queue's `backoffMs` for this job. */
  readonly backoffMs?: readonly number[] | undefined;
}

export interface NewJob<V, K = Uint8Array> extends NewRecord<V, K>, NewJobOptions {}

export interface EnqueueOptions {
  /** The `afterMs` of every job of the call. A job with another value is refused. */
  readonly afterMs?: number | undefined;
  /** The `replace` of every job of the call. A job with another value is refused. */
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

/** Refers to a job by the name and the key that it was enqueued with. */
export interface JobName<K = string | Uint8Array> {
  readonly name: string;
  readonly key?: K | undefined;
}

interface KeyFields {
  readonly key?: string;
  readonly keyBase64?: string;
}

/**
 * The checked options of a job, with those that its call gives to all jobs.
 * @param key The encoded key of the job.
 * @throws LogError INVALID
 */
export function jobOptionsOf(
  job: NewJobOptions,
  key: Uint8Array | undefined,
  nowMs: number,
  common: EnqueueOptions = {},
): JobOptions {
  const merged = (name: 'afterMs' | 'replace'): unknown => {
    const [own, shared] = [job[name], common[name]];
    if (own === undefined) return shared;
    if (shared === undefined || shared === own) return own;
    throw new LogError('INVALID', `${name} has one value in the job, and another in the options of enqueue().`);
  };
  const { name, keepNameMs, priority, maxDeliveries, backoffMs } = job;
  const moment = momentOf(job.at);
  // A node would read a Date before 1974 as seconds. Any other time in the past has the same effect.
  const at = Object.is(momentOf(moment), moment) ? moment : 1;
  const [afterMs, replace] = [merged('afterMs'), merged('replace')];
  return checkedJobOptions({ key, name, keepNameMs, replace, afterMs, at, priority, maxDeliveries, backoffMs }, nowMs);
}

/**
 * The fields of a request for the job with this name.
 * @param codec Encodes the key. Without one, the key is text or bytes.
 * @throws LogError INVALID
 */
export function nameFieldsOf<K>(
  method: string,
  job: JobName<K>,
  codec?: Pick<Encoder<never, K>, 'encodeKey'>,
): KeyFields & { readonly name: string } {
  checkOptions(method, job, { name: true, key: true });
  return { name: checkedJobName(job.name), ...keyFieldsOf(job.key, codec) };
}

/** @throws LogError INVALID */
export function keyFieldsOf<K>(given: K | undefined, codec?: Pick<Encoder<never, K>, 'encodeKey'>): KeyFields {
  const key: unknown = encodedKeyOf(given, codec);
  if (key === undefined) return {};
  if (isBytes(key)) return { keyBase64: base64Of(key) };
  const problem = typeof key === 'string' ? textProblem(key) : `is ${typeNameOf(key)}`;
  if (problem === undefined) return { key: key as string };
  throw new LogError('INVALID', `The key of a job is text or bytes; this one ${problem}.`);
}

/** Returns the key as it is if the codec has no encoder for keys. @throws LogError INVALID */
export function encodedKeyOf<K>(
  given: K | undefined,
  codec?: Pick<Encoder<never, K>, 'encodeKey'>,
): Uint8Array | undefined {
  if (given === undefined || given === null) return undefined;
  try {
    return codec?.encodeKey?.(given) ?? (given as unknown as Uint8Array);
  } catch (cause) {
    throw new LogError('INVALID', 'The codec could not encode the key of a job.', { cause });
  }
}
