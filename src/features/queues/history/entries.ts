/** The history of one finished job, as a JSON record in its stream of the steps topic. */
import {
  type DropCause,
  firstChars,
  isOmission,
  JOB_OUTCOMES,
  type JobOutcome,
  type JobOutput,
  LogError,
  PROGRESS_BYTES_MAX,
  parseExact,
  RESULT_BYTES_MAX,
  TIME_MS_MAX,
} from '../../../protocol/index.ts';
import { ERROR_CHARS_MAX, type PendingJobs } from '../machine/index.ts';

export interface HistoryEntry extends JobOutput, DropCause {
  readonly outcome: JobOutcome;
  readonly startedMs?: number | undefined;
  readonly finishedMs: number;
  readonly deliveries: number;
  readonly error?: string | undefined;
}

export type HistoryState = 'completed' | 'dropped';

/** The room that a batch with one record needs beside the result. */
const OVERHEAD_BYTES = 2 * 1024;
/** Deeper values could overflow the stack when a response is encoded. */
const DEPTH_MAX = 512;
/** The start of what encodeEntry() returns. */
const ENDING = /^\{"outcome":"(\w+)","finishedMs":(\d{1,15}),/;
const ENDING_BYTES = 64;
const CAUSE_FLAGS = ['isReplaced', 'isMoved', 'isExpired'] as const;

/** The result and the progress are embedded as they are, because they were checked on admission. */
export function encodeEntry(jobs: PendingJobs): string {
  const { outcome, timeMs, startedMs, deliveries, error, result, progress, canceledBy } = jobs;
  let json = `{"outcome":"${outcome}","finishedMs":${timeMs},"deliveries":${deliveries}`;
  if (startedMs !== undefined) json += `,"startedMs":${startedMs}`;
  if (canceledBy !== undefined) json += `,"canceledBy":${JSON.stringify(canceledBy)}`;
  for (const flag of CAUSE_FLAGS) if (jobs[flag]) json += `,"${flag}":true`;
  if (error !== '') json += `,"error":${JSON.stringify(error)}`;
  if (progress !== '') json += `,"progress":${progress}`;
  if (result !== '') json += isOmission(result) ? `,"resultOmitted":"${result}"` : `,"result":${result}`;
  return `${json}}`;
}

/** Anyone with `append` on the steps topic can write there. @returns undefined for a record that is no entry. */
export function decodeEntry(json: string): HistoryEntry | undefined {
  const given = json.length > RESULT_BYTES_MAX + OVERHEAD_BYTES ? undefined : parsed(json, DEPTH_MAX + 1);
  const fields = (given ?? {}) as Readonly<Record<string, unknown>>;
  const { startedMs, finishedMs, deliveries, error, result, resultOmitted, progress, canceledBy } = fields;
  const outcome = JOB_OUTCOMES.find((known) => known === fields.outcome);
  if (outcome === undefined || typeof deliveries !== 'number') return undefined;
  if (typeof finishedMs !== 'number' || Math.abs(finishedMs) > TIME_MS_MAX) return undefined;
  // A list decodes a thousand entries, for which conditional spreads would take several times as long.
  const entry: { -readonly [Name in keyof HistoryEntry]: HistoryEntry[Name] } = { outcome, finishedMs, deliveries };
  if (typeof startedMs === 'number' && Math.abs(startedMs) <= TIME_MS_MAX) entry.startedMs = startedMs;
  if (typeof canceledBy === 'string') entry.canceledBy = canceledBy;
  for (const flag of CAUSE_FLAGS) if (fields[flag] === true) entry[flag] = true;
  if (typeof error === 'string') entry.error = firstChars(error, ERROR_CHARS_MAX);
  if (progress !== undefined) entry.progress = progress;
  if (result !== undefined) entry.result = result;
  if (isOmission(resultOmitted)) entry.resultOmitted = resultOmitted;
  return entry;
}

/** Like decodeEntry(), but it does not parse the result of an entry that a node has written. */
export function decodeEnding(value: Uint8Array): Pick<HistoryEntry, 'outcome' | 'finishedMs'> | undefined {
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.length);
  const [, given, finishedMs] = ENDING.exec(bytes.toString('latin1', 0, ENDING_BYTES)) ?? [];
  const outcome = JOB_OUTCOMES.find((known) => known === given);
  if (outcome !== undefined) return { outcome, finishedMs: Number(finishedMs) };
  const entry = decodeEntry(bytes.toString());
  return entry && { outcome: entry.outcome, finishedMs: Math.floor(entry.finishedMs) };
}

/** Leaves out the absent fields, which HTTP would show as null. A result may itself be null. */
export function outputOf({ progress, result, resultOmitted }: JobOutput): JobOutput {
  return {
    ...(progress !== undefined && { progress }),
    ...(result !== undefined && { result }),
    ...(resultOmitted !== undefined && { resultOmitted }),
  };
}

export function stateAfter({ outcome }: Pick<HistoryEntry, 'outcome'>): HistoryState {
  return outcome === 'completed' ? 'completed' : 'dropped';
}

/** Whether an entry can describe a job in this state. If not, it is left from before the job was reopened. */
export function describes(entry: Pick<HistoryEntry, 'outcome'>, state: string): boolean {
  return state === 'finished' || state === stateAfter(entry);
}

/** Replaces a result that does not fit into a batch with the reason for its omission. */
export function fittingResult(result: string, batchBytesMax: number): string {
  return Buffer.byteLength(result) > Math.min(RESULT_BYTES_MAX, batchBytesMax - OVERHEAD_BYTES) ? 'too large' : result;
}

/** Returns a result as it is stored. An invalid one does not keep its job from completing. */
export function admittedResult(given: string, batchBytesMax: number): string {
  const result = fittingResult(given, batchBytesMax);
  return result === '' || isOmission(result) || parsed(result, DEPTH_MAX) !== undefined ? result : 'not JSON';
}

/** @throws LogError INVALID */
export function checkProgress(progress: string): void {
  if (Buffer.byteLength(progress) <= PROGRESS_BYTES_MAX && parsed(progress, DEPTH_MAX) !== undefined) return;
  throw new LogError('INVALID', `The progress of a job must be JSON of at most ${PROGRESS_BYTES_MAX} bytes.`);
}

/** @returns undefined if the text is not JSON, or is nested too deeply. */
function parsed(json: string, depthMax: number): unknown {
  try {
    const value = parseExact(json);
    return json.length <= 2 * depthMax || isWithin(value, depthMax) ? value : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

function isWithin(value: unknown, depth: number): boolean {
  if (typeof value !== 'object' || value === null) return true;
  return depth > 0 && Object.values(value).every((member) => isWithin(member, depth - 1));
}

/** Removes the fields of DropCause, for a list or a reader that does not know them. */
export function withoutCause<Job extends DropCause>(job: Job): Omit<Job, keyof DropCause> {
  const { canceledBy: _by, isReplaced: _replaced, isMoved: _moved, isExpired: _expired, ...rest } = job;
  return rest;
}
