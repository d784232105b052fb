/** The outcomes, results and progress of jobs. */

import { LogError } from './errors.ts';
import { checkedJson, losslessJson } from './json-loss.ts';
import { type JobState, stepsTopicOf } from './queues.ts';

/** Size limits of a result and of a progress value, as JSON. */
export const RESULT_BYTES_MAX: number = 16 * 1024;
export const PROGRESS_BYTES_MAX = 1024;
/** Size limit of all results in one `take` request. */
export const RESULTS_BYTES_MAX: number = 1024 * 1024;

/**
 * The state of a job that has left its queue: `completed` by a worker, `dropped` without success, or `finished` if
 * the queue no longer knows which.
 */
export type FinishedState = 'completed' | 'dropped' | 'finished';

export function isFinishedState(state: string): state is FinishedState {
  return state === 'completed' || state === 'dropped' || state === 'finished';
}

/** How many of a queue's retained jobs completed and died in each interval, oldest first. */
export interface Throughput {
  /** The start of the first interval, in ms since the epoch. The last interval is still in progress. */
  readonly fromMs: number;
  readonly intervalMs: number;
  readonly completed: readonly number[];
  readonly dead: readonly number[];
}

/** The reasons for which a result is not stored. */
export const RESULT_OMISSIONS = ['too large', 'not JSON'] as const;

/** What the worker of a job has reported. */
export interface JobOutput {
  /** The latest value of `job.progress()`. */
  readonly progress?: unknown;
  /** What the handler has returned. Only a queue with `history` stores it. */
  readonly result?: unknown;
  /** Why a completed job lacks its result. `not retained` means that the job has no history. */
  readonly resultOmitted?: 'too large' | 'not JSON' | 'not retained' | undefined;
}

/** The result of the operation `jobResult`. */
export interface JobStatus extends JobOutput {
  readonly job: string;
  readonly state: JobState | FinishedState;
  /** The last error of a dead or dropped job. It needs the permission `jobs` or `work`. */
  readonly error?: string | undefined;
  /** As `after` of the next request, it ends the wait when the state or the progress changes. */
  readonly cursor: string;
}

/** The stream in stepsTopicOf() that has the history of a finished job. */
export function historyStreamOf(queue: string, job: string): string {
  return `${queue}/~${job}`;
}

/** While this stream of stepsTopicOf() exists, no age limit removes a completed job of the queue. */
export function keepStreamOf(queue: string): string {
  return `${queue}/keep-completed`;
}

/** Whether a name has the form of historyStreamOf(). */
export function isHistoryStream(stream: string): boolean {
  return /^[^/]+\/~\d+-\d+-\d+$/.test(stream);
}

/** The inverse of stepsTopicOf(). Undefined for any other topic name. */
export function jobsTopicOf(stepsTopic: string): string | undefined {
  const suffix = stepsTopicOf('');
  return stepsTopic.endsWith(suffix) ? stepsTopic.slice(0, -suffix.length) : undefined;
}

const ENCODER = new TextEncoder();

/** Returns a value as JSON text, or else the one of RESULT_OMISSIONS that applies. */
export function encodeOutput(value: unknown, bytesMax: number): string {
  let json: string;
  try {
    json = losslessJson(value);
  } catch {
    // The cause is a cycle, a part that JSON would lose, or an error in toJSON().
    return 'not JSON';
  }
  return fits(json, bytesMax) ? json : 'too large';
}

function fits(json: string, bytesMax: number): boolean {
  // A UTF-16 code unit takes one to three bytes.
  return 3 * json.length <= bytesMax || (json.length <= bytesMax && ENCODER.encode(json).length <= bytesMax);
}

export function isOmission(text: unknown): text is (typeof RESULT_OMISSIONS)[number] {
  return RESULT_OMISSIONS.some((omission) => omission === text);
}

/** @throws LogError INVALID */
export function encodeProgress(value: unknown): string {
  const json = checkedJson(value, 'The progress of a job');
  if (fits(json, PROGRESS_BYTES_MAX)) return json;
  throw new LogError('INVALID', `The progress of a job must be JSON of at most ${PROGRESS_BYTES_MAX} bytes.`);
}
