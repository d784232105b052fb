/** The history of one finished job, as a JSON record in its stream of the steps topic. */
import {
  type FinishedJobs,
  type FinishedState,
  firstChars,
  isOmission,
  JOB_OUTCOMES,
  type JobOutcome,
  type JobOutput,
  LogError,
  PROGRESS_BYTES_MAX,
  RESULT_BYTES_MAX,
  TIME_MS_MAX,
} from '../../../protocol/index.ts';
import { ERROR_CHARS_MAX } from '../machine/index.ts';

export interface HistoryEntry extends JobOutput {
  readonly outcome: JobOutcome;
  readonly finishedMs: number;
  readonly deliveries: number;
  readonly error?: string | undefined;
}

/** The room that a batch with one record needs beside the result. */
const OVERHEAD_BYTES = 2 * 1024;
/** Deeper values could overflow the stack when a response is encoded. */
const DEPTH_MAX = 512;

/** The result and the progress are embedded as they are, because they were checked on admission. */
export function encodeEntry({ outcome, timeMs, deliveries, error, result, progress }: FinishedJobs): string {
  let json = `{"outcome":"${outcome}","finishedMs":${timeMs},"deliveries":${deliveries}`;
  if (error !== '') json += `,"error":${JSON.stringify(error)}`;
  if (progress !== '') json += `,"progress":${progress}`;
  if (result !== '') json += isOmission(result) ? `,"resultOmitted":"${result}"` : `,"result":${result}`;
  return `${json}}`;
}

/** Anyone with `append` on the steps topic can write there. @returns undefined for a record that is no entry. */
export function decodeEntry(json: string): HistoryEntry | undefined {
  const given = json.length > RESULT_BYTES_MAX + OVERHEAD_BYTES ? undefined : parsed(json, DEPTH_MAX + 1);
  const fields = (given ?? {}) as Readonly<Record<string, unknown>>;
  const { finishedMs, deliveries, error, result, resultOmitted, progress } = fields;
  const outcome = JOB_OUTCOMES.find((known) => known === fields.outcome);
  if (outcome === undefined || typeof deliveries !== 'number') return undefined;
  if (typeof finishedMs !== 'number' || Math.abs(finishedMs) > TIME_MS_MAX) return undefined;
  return {
    outcome,
    finishedMs,
    deliveries,
    ...(typeof error === 'string' && { error: firstChars(error, ERROR_CHARS_MAX) }),
    ...outputOf({ result, progress, resultOmitted: isOmission(resultOmitted) ? resultOmitted : undefined }),
  };
}

/** Leaves out the absent fields, which HTTP would show as null. A result may itself be null. */
export function outputOf({ progress, result, resultOmitted }: JobOutput): JobOutput {
  return {
    ...(progress !== undefined && { progress }),
    ...(result !== undefined && { result }),
    ...(resultOmitted !== undefined && { resultOmitted }),
  };
}

export function stateAfter({ outcome }: Pick<HistoryEntry, 'outcome'>): FinishedState {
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
    const value: unknown = JSON.parse(json);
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
