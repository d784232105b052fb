/** Prepares the settlements of jobs for the wire, where the header of a request has a size limit. */
import { captureError, ERROR_BYTES_MAX, shortReason } from '../../base/error-info.ts';
import {
  type ErrorInfo,
  type JobRange,
  type JobSettlement,
  REASON_CHARS_MAX,
  WORKER_JOBS_MAX,
} from '../../protocol/index.ts';
import { errorJsonOf } from '../callbacks/failures.ts';
import type { Platform } from '../connection/platform.ts';

/** A settlement as it is sent, without its jobs. */
type SentSettlement = Omit<JobSettlement, keyof JobRange>;

/** A settlement as the worker decides it. */
export interface HowSettled extends Omit<SentSettlement, 'error'> {
  readonly error?: ErrorInfo;
}

/** The room for reasons and errors in one request. The rest of its header is left for the ranges of 1,000 jobs. */
const TEXT_BYTES_MAX = 2 * ERROR_BYTES_MAX;
/** The tags and lengths of a reason and an error. */
const FIELDS_BYTES = 12;
const ENCODER = new TextEncoder();

export function sendable(settled: HowSettled, platform: Pick<Platform, 'omitsStacks'>): SentSettlement {
  if (isBare(settled)) return settled;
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

function isBare(settled: HowSettled): settled is HowSettled & { readonly error?: never } {
  return settled.reason === undefined && settled.error === undefined;
}

/** Splits settlements into those that packed() fits into one request, and those that must wait for the next one. */
export function splitBySize<T extends { readonly settlement: JobSettlement }>(all: readonly T[]): [T[], T[]] {
  const [sent, left]: [T[], T[]] = [[], []];
  let bytes = 0;
  let base: string | undefined;
  for (const one of all) {
    const { reason, error = '' } = one.settlement;
    const isFree = reason === undefined || continues(sent.at(-1)?.settlement, one.settlement);
    if (!isFree && bytes <= TEXT_BYTES_MAX) {
      bytes += FIELDS_BYTES + ENCODER.encode(reason + error.slice(0, error.length - sharedTail(error, base))).length;
      base ??= one.settlement.error;
    }
    const fits = sent.length < WORKER_JOBS_MAX && (isFree || bytes <= TEXT_BYTES_MAX);
    (fits ? sent : left).push(one);
  }
  return [sent, left];
}

/**
 * The settlements of one request. Only the first error is sent whole, and the others omit the end that they share with
 * it. Jobs that fail together usually have the same stack, which would otherwise fill a request with a few of them.
 */
export function packed(settlements: readonly JobSettlement[]): JobSettlement[] {
  const base = settlements.find(({ error }) => error !== undefined)?.error;
  const ranges = merged(settlements);
  const whole = ranges.find(({ error }) => error === base);
  return ranges.map((range) => {
    if (range.error === undefined || range === whole) return range;
    const errorTail = sharedTail(range.error, base);
    return { ...range, error: range.error.slice(0, range.error.length - errorTail), errorTail };
  });
}

/** How many characters at the end two errors share. That is at least the closing brace, and never all of them. */
function sharedTail(error: string, base = ''): number {
  let count = 0;
  // The engine compares whole strings far faster than a loop compares their characters, so this is a binary search.
  for (let most = Math.min(error.length - 1, base.length); count < most;) {
    const middle = Math.ceil((count + most) / 2);
    if (error.slice(-middle, error.length - count) === base.slice(-middle, base.length - count)) count = middle;
    else most = middle - 1;
  }
  // The cut must not split a surrogate pair.
  return count > 0 && /[\uDC00-\uDFFF]/.test(error.charAt(error.length - count)) ? count - 1 : count;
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
    before.priority === next.priority &&
    before.hasNewStep === next.hasNewStep &&
    before.discards === next.discards &&
    before.freesName === next.freesName &&
    before.isStrict === next.isStrict &&
    before.isSurplus === next.isSurplus &&
    before.isUntilAnswered === next.isUntilAnswered
  );
}
