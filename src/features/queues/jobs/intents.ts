/**
 * Decodes what a worker means by a settlement. `how: 'return'` has seven meanings, which workers express by
 * absent fields and by the text of the reason. Only this file tells them apart. A new meaning gets a field of its own.
 */
import {
  checkedPriority,
  firstChars,
  type JobRange,
  type JobSettlement,
  LEASE_EXPIRED_REASON,
  LogError,
  REASON_CHARS_MAX,
  REFUSED_STEP_PREFIX,
  waitingReasonOf,
} from '../../../protocol/index.ts';
import { ANY_GRANT, type Queue } from '../machine/index.ts';

interface Delay {
  readonly delayMs: number;
  readonly reason: string | undefined;
  /** If set, `timeoutMs` replaces `delayMs`, and a wait without it ends only by an answer. */
  readonly isUntilAnswered: boolean;
  readonly timeoutMs: number | undefined;
}

interface Awaiting extends Delay {
  readonly kind: 'awaiting';
  readonly names: readonly string[];
  /** Set if the job may wait for more names than fit into a reason: all those that the worker has sent. */
  readonly partialNames: readonly string[] | undefined;
}

/** The job runs again later, and this delivery does not count. */
export type DelayIntent = Awaiting | (Delay & { readonly kind: 'postponed' | 'sleeping' | 'step-refused' });

export interface RetryIntent {
  readonly kind: 'retry';
  readonly reason: string | undefined;
  /** Replaces the backoff of the queue. */
  readonly delayMs: number | undefined;
  /** The worker has given the job up, because its lease may have expired. */
  readonly isGivenUp: boolean;
}

export type Intent =
  | { readonly kind: 'ack' }
  | { readonly kind: 'discard'; readonly isCompleted: boolean }
  | RetryIntent
  | { readonly kind: 'reject'; readonly reason: string }
  /** The job has not started. It is surplus if the worker had no free handler for it. */
  | { readonly kind: 'handed-back' | 'surplus' }
  /** The job had started when its worker ended. */
  | { readonly kind: 'interrupted'; readonly reason: string }
  | DelayIntent;

export interface DecodedSettlement extends JobRange {
  readonly intent: Intent;
  /** The job's priority from now on. */
  readonly priority: number | undefined;
  /** Whether the attempt has stored a step that no earlier one had. */
  readonly hasNewStep: boolean;
  readonly freesName?: boolean | undefined;
}

const WAITS_FOR: string = waitingReasonOf([]);
/** A string as JSON.stringify() writes a valid name. */
const QUOTED = /"(?:[^"\\\p{Cc}]|[\u007f-\u009f]|\\["\\bfnrt]|\\u00[01][\da-f])+"/gu;

export function decodeSettlement(settlement: JobSettlement): DecodedSettlement {
  const { first, last, grant, priority, hasNewStep = false, freesName } = settlement;
  return { first, last, grant, intent: intentOf(settlement), priority, hasNewStep, freesName };
}

/** @throws LogError INVALID */
export function checkPriorities(settlements: readonly JobSettlement[]): void {
  for (const settlement of settlements) {
    if (settlement.priority === undefined) continue;
    checkedPriority(settlement.priority);
    if (settlement.how !== 'retry' && !isDelay(settlement)) {
      throw new LogError('INVALID', 'A priority needs a retry, or a return with a delay.');
    }
  }
}

/** @throws LogError INVALID for a settlement that may not discard its jobs, or free their names. */
export function checkEndings(settlements: readonly JobSettlement[], isManual = false): void {
  for (const { how, discards, freesName, grant } of settlements) {
    if (discards !== true && freesName !== true) continue;
    if (isManual && grant !== ANY_GRANT && (how === 'ack' || how === 'reject')) continue;
    throw new LogError('INVALID', 'discards and frees_name need a manual take, and an ack or reject with a grant.');
  }
}

/** See RetryIntent. */
export function isGivenUp({ how, reason, error }: JobSettlement): boolean {
  return how === 'retry' && reason === LEASE_EXPIRED_REASON && error === undefined;
}

export function isSurplus(settlement: JobSettlement): boolean {
  return intentOf(settlement).kind === 'surplus';
}

/** Whether a settlement has a DelayIntent. */
function isDelay(settlement: JobSettlement): settlement is JobSettlement & { readonly delayMs: number } {
  return settlement.how === 'return' && settlement.delayMs !== undefined;
}

function intentOf(settlement: JobSettlement): Intent {
  const { how, delayMs, isUntilAnswered = false, timeoutMs } = settlement;
  if (settlement.discards === true) return { kind: 'discard', isCompleted: how === 'ack' };
  if (how === 'ack') return { kind: 'ack' };
  const reason = settlement.reason && firstChars(settlement.reason, REASON_CHARS_MAX);
  if (how === 'retry') return { kind: 'retry', reason, delayMs, isGivenUp: isGivenUp(settlement) };
  if (how === 'reject') return { kind: 'reject', reason: reason ?? 'rejected' };
  if (isDelay(settlement))
    return delayIntentOf({ delayMs: settlement.delayMs, reason, isUntilAnswered, timeoutMs }, settlement.reason);
  if (reason !== undefined) return { kind: 'interrupted', reason };
  return { kind: settlement.isSurplus === true ? 'surplus' : 'handed-back' };
}

function delayIntentOf(delay: Delay, wholeReason: string | undefined): DelayIntent {
  if (wholeReason === undefined) return { kind: 'postponed', ...delay };
  if (wholeReason.startsWith(REFUSED_STEP_PREFIX)) return { kind: 'step-refused', ...delay };
  const sent = awaitedIn(wholeReason);
  if (sent.length === 0) return { kind: 'sleeping', ...delay };
  const isPartial = wholeReason.length >= REASON_CHARS_MAX && !delay.isUntilAnswered;
  return { kind: 'awaiting', ...delay, names: awaitedIn(delay.reason), partialNames: isPartial ? sent : undefined };
}

/** The names that a postponed job waits for. If it began to wait below level 10, only its note has them. */
export function awaitedNames(queue: Queue, offset: number): readonly string[] {
  return queue.waits.get(offset) ?? namesInNote(queue, offset);
}

/** The names in the note of a job, which outlives the wait. */
export function namesInNote(queue: Queue | undefined, offset: number): readonly string[] {
  return awaitedIn(queue?.notes.get(offset)?.error);
}

/** Parses the complete names out of a waitingReasonOf(), which may be truncated. Any other reason has none. */
export function awaitedIn(reason: string | undefined): readonly string[] {
  if (reason?.startsWith(`${WAITS_FOR}"`) !== true) return [];
  return (reason.match(QUOTED) ?? []).map((quoted) => JSON.parse(quoted) as string);
}
