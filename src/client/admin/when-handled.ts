/** Serves admin.whenHandled() with long polls, and says where the group is when the time is up. */
import type { Env } from '../../base/env.ts';
import { wait } from '../../base/waits.ts';
import { type Handled, LogError, parseReadToken, WAIT_MS_MAX } from '../../protocol/index.ts';
import { abortedError } from '../connection/operation.ts';
import { checkOptions, integer } from '../connection/options.ts';
import type { Requests } from '../connection/requests.ts';

/** The token of a record, or all records that a topic has acknowledged before the call. */
export type HandledTarget = string | undefined | { readonly topic: string };

export interface WhenHandledOptions {
  /** How long to wait, in ms, up to a week. Default: 10000. */
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** A projection that a client runs. Its group may have positions from another database. */
export interface LocalProjection {
  readonly group: string;
  /** Resolves when the database has what the positions claim. Undefined if that is known already. */
  confirm(): Promise<void> | undefined;
}

const LOCAL_PROJECTIONS = new WeakMap<Requests, Set<LocalProjection>>();

/** @returns a function that removes the projection. */
export function addLocalProjection(requests: Requests, projection: LocalProjection): () => void {
  const projections = LOCAL_PROJECTIONS.get(requests) ?? new Set();
  LOCAL_PROJECTIONS.set(requests, projections.add(projection));
  return () => projections.delete(projection);
}

const TIMEOUT_MS_DEFAULT = 10_000;
export const HANDLED_TIMEOUT_MS_MAX: number = 7 * 86_400_000;
/** The time beyond its wait in which a node must answer. */
const ANSWER_MS = 2_000;

/** @throws LogError TIMEOUT, STALE_TOKEN */
export async function whenHandled(
  requests: Requests,
  { clock, timers }: Pick<Env, 'clock' | 'timers'>,
  group: string,
  target: HandledTarget,
  options: WhenHandledOptions,
): Promise<void> {
  checkOptions('whenHandled()', options, { timeoutMs: true, signal: true });
  const { timeoutMs = TIMEOUT_MS_DEFAULT, signal } = options;
  const endMs = clock.monotonicMs() + integer('timeoutMs', timeoutMs, 0, HANDLED_TIMEOUT_MS_MAX);
  const fields = { group, ...fieldsOf(target) };
  const local = [...(LOCAL_PROJECTIONS.get(requests) ?? [])].filter((projection) => projection.group === group);
  const unconfirmed = local.flatMap((projection) => projection.confirm() ?? []);
  if (unconfirmed.length > 0) {
    const confirmed = Promise.all(unconfirmed);
    let isSettled = false;
    const settled = Promise.allSettled([confirmed]).then(() => (isSettled = true));
    await wait(timers, Math.max(timeoutMs, ANSWER_MS), (wake) => void settled.then(wake), signal);
    if (signal?.aborted === true) throw abortedError(signal, 'none');
    if (!isSettled) throw notConfirmed(group, timeoutMs);
    await confirmed;
  }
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

function notConfirmed(group: string, timeoutMs: number): LogError {
  const what = `The database of projection "${group}" has not reached the group's positions within ${timeoutMs} ms.`;
  const why = 'It is down, or it is behind and its projection has not begun: see `logdrive group info`.';
  return new LogError('TIMEOUT', `${what} ${why}`, { details: { group }, outcome: 'none' });
}

function timedOut(group: string, behind: NonNullable<Handled['behind']>, timeoutMs: number): LogError {
  const { partition, next, end, isOwned } = behind;
  const what = `Group "${group}" has not reached offset ${end} of partition ${partition} within ${timeoutMs} ms.`;
  const where = next === undefined ? 'has not begun it' : `is at offset ${next}`;
  const why = isOwned ? `Its consumer ${where}: see \`logdrive group info\`.` : 'No consumer reads that partition.';
  const details = { group, partition, ...(next !== undefined && { offset: next }) };
  return new LogError('TIMEOUT', `${what} ${why}`, { details, outcome: 'none' });
}
