/** Prepares the settlements of jobs for the wire, where the header of a request has a size limit. */
import { captureError, ERROR_BYTES_MAX, shortReason } from '../../base/error-info.ts';
import { type ErrorInfo, type JobRange, type JobSettlement, REASON_CHARS_MAX } from '../../protocol/index.ts';
import type { Platform } from '../connection/platform.ts';
import { errorJsonOf } from '../failures.ts';

/** A settlement as it is sent, without its jobs. */
type SentSettlement = Omit<JobSettlement, keyof JobRange>;

/** A settlement as the worker decides it. */
export interface HowSettled extends Omit<SentSettlement, 'error'> {
  readonly error?: ErrorInfo;
}

/** The room for reasons and errors in one request. The rest of its header is left for the ranges of 1,000 jobs. */
const TEXT_BYTES_MAX = 2 * ERROR_BYTES_MAX;
const ENCODER = new TextEncoder();

export function sendable(settled: HowSettled, platform: Pick<Platform, 'omitsStacks'>): SentSettlement {
  const { reason: given, error: thrown, ...how } = settled;
  if (given === undefined) return how;
  const whole = String(given);
  const isFailure = how.how !== 'return';
  const error = thrown ?? (isFailure && whole.length > REASON_CHARS_MAX ? captureError(whole) : undefined);
  const cut = isFailure ? shortReason(whole) : whole.slice(0, REASON_CHARS_MAX);
  // Errors quote truncated strings, which may end in the middle of a character.
  const reason = cut.replaceAll(/\p{Surrogate}/gu, '\ufffd');
  return { ...how, reason, ...(error && { error: errorJsonOf(error, platform) }) };
}

/** Splits settlements into those that fit into one request, and those that must wait for the next one. */
export function splitBySize<T extends { readonly settlement: JobSettlement }>(all: readonly T[]): [T[], T[]] {
  const [sent, left]: [T[], T[]] = [[], []];
  let bytes = 0;
  for (const one of all) {
    const { reason, error = '' } = one.settlement;
    const isFree = reason === undefined || continues(sent.at(-1)?.settlement, one.settlement);
    if (!isFree && bytes <= TEXT_BYTES_MAX) bytes += ENCODER.encode(reason + error).length;
    (isFree || bytes <= TEXT_BYTES_MAX ? sent : left).push(one);
  }
  return [sent, left];
}

/** Merges adjacent jobs with the same settlement into one range. */
export function merged(settlements: readonly JobSettlement[]): JobSettlement[] {
  const ranges: { -readonly [Key in keyof JobSettlement]: JobSettlement[Key] }[] = [];
  for (const settlement of [...settlements].sort((a, b) => a.first - b.first)) {
    const before = ranges.at(-1);
    if (continues(before, settlement)) before!.last = settlement.last;
    else ranges.push({ ...settlement });
  }
  return ranges;
}

function continues(before: JobSettlement | undefined, next: JobSettlement): boolean {
  return (
    before?.last === next.first - 1 &&
    before.grant === next.grant &&
    before.how === next.how &&
    before.delayMs === next.delayMs &&
    before.reason === next.reason &&
    before.error === next.error &&
    before.timeoutMs === next.timeoutMs &&
    before.isUntilAnswered === next.isUntilAnswered
  );
}
