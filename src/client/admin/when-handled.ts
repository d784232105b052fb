/** Serves admin.whenHandled() with long polls, and says where the group is when the time is up. */
import type { Clock } from '../../base/env.ts';
import { type Handled, LogError, parseReadToken, WAIT_MS_MAX } from '../../protocol/index.ts';
import { checkOptions, integer } from '../connection/options.ts';
import type { Requests } from '../connection/requests.ts';

/** The token of a record, or all records that a topic has acknowledged before the call. */
export type HandledTarget = string | undefined | { readonly topic: string };

export interface WhenHandledOptions {
  /** How long to wait, in ms, up to a week. Default: 10000. */
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

const TIMEOUT_MS_DEFAULT = 10_000;
export const HANDLED_TIMEOUT_MS_MAX: number = 7 * 86_400_000;
/** The time beyond its wait in which a node must answer. */
const ANSWER_MS = 2_000;

/** @throws LogError TIMEOUT, STALE_TOKEN */
export async function whenHandled(
  requests: Requests,
  clock: Clock,
  group: string,
  target: HandledTarget,
  options: WhenHandledOptions,
): Promise<void> {
  checkOptions('whenHandled()', options, { timeoutMs: true, signal: true });
  const { timeoutMs = TIMEOUT_MS_DEFAULT, signal } = options;
  const endMs = clock.monotonicMs() + integer('timeoutMs', timeoutMs, 0, HANDLED_TIMEOUT_MS_MAX);
  const fields = { group, ...fieldsOf(target) };
  for (;;) {
    const leftMs = Math.max(0, Math.ceil(endMs - clock.monotonicMs()));
    const waitMs = Math.min(leftMs, WAIT_MS_MAX);
    const limit = { signal, timeoutMs: leftMs + ANSWER_MS };
    const { behind } = await requests.run('awaitHandled', { ...fields, waitMs }, limit);
    if (behind === undefined) return;
    if (waitMs === leftMs) throw timedOut(group, behind, timeoutMs);
  }
}

function fieldsOf(target: HandledTarget): { readonly token: string } | { readonly topic: string } {
  if (typeof target === 'object' && target !== null) {
    checkOptions('The target of whenHandled()', target, { topic: true });
    return target;
  }
  parseReadToken(target);
  return { token: target! };
}

function timedOut(group: string, behind: NonNullable<Handled['behind']>, timeoutMs: number): LogError {
  const { partition, next, end, isOwned } = behind;
  const what = `Group "${group}" has not reached offset ${end} of partition ${partition} within ${timeoutMs} ms.`;
  const where = next === undefined ? 'has not begun it' : `is at offset ${next}`;
  const why = isOwned ? `Its consumer ${where}: see \`logdrive group info\`.` : 'No consumer reads that partition.';
  const details = { group, partition, ...(next !== undefined && { offset: next }) };
  return new LogError('TIMEOUT', `${what} ${why}`, { details, outcome: 'none' });
}
