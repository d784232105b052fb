/** Requests that only the leader of a partition can answer, sent to it from any node. */

import type { Env } from '../../base/env.ts';
import { sleep } from '../../base/sleep.ts';
import { withDeadline } from '../../base/waits.ts';
import {
  type AnswerOf,
  type AnyCalls,
  type Call,
  type CallOf,
  type CallSender,
  type CallServer,
  type Decoded,
  encodeCall,
  readAnswer,
} from '../../cluster/index.ts';
import type { CatalogPartition } from '../../machines/index.ts';
import type { InternalLog, NodeContext } from '../../node/index.ts';
import type { AppendOutcome } from '../../partition/index.ts';
import { LogError, type MissingPartition } from '../../protocol/index.ts';

export interface LeaderRequestsParts extends Pick<NodeContext, 'nodeId' | 'env' | 'routes'> {
  readonly peers: CallSender;
}

const RETRY_MS = 50;
/** Time limit of a request to a leader, in addition to any time that it may long-poll. */
export const REQUEST_MS = 10_000;
/** How long a request waits for a leader. The caller then gets the reason, and still has time to retry. */
export const LEADER_WAIT_MS = 3_000;
/** How long a request for a partial answer waits for a leader. */
const PARTIAL_LEADER_WAIT_MS = 500;
/** Time limit of a partial answer. A busy leader may need seconds, and clients wait for ten. */
const PARTIAL_MS = 5_000;

export interface SendOptions {
  readonly leaderWaitMs?: number;
  /** Raw bytes that follow the head of the request. */
  readonly bytes?: readonly Uint8Array[];
  /** Overrides `isRepeatable` of the call's row for this request. */
  readonly isRepeatable?: boolean;
  /** Such requests share one channel whatever their sizes, so that only retries change their order. */
  readonly isOrdered?: boolean;
}

/** The answers of several partitions, and the partitions that did not answer. */
export interface PartialAnswer<T> {
  readonly answers: readonly T[];
  readonly missing: readonly MissingPartition[];
}

export class LeaderRequests<Calls extends AnyCalls> {
  readonly #parts: LeaderRequestsParts;
  readonly #server: CallServer;
  readonly #calls: Calls;

  /** @param server Answers when this node is the leader. */
  constructor(parts: LeaderRequestsParts, server: CallServer, calls: Calls) {
    this.#parts = parts;
    this.#server = server;
    this.#calls = calls;
  }

  /**
   * Retries while there is no leader; stops at the first failure that may have had an effect. A call that is repeatable
   * is also sent again after such a failure, and as soon as another node leads. If it is then refused, the outcome
   * stays 'unknown'.
   * @throws LogError NO_LEADER
   */
  async send<Name extends keyof Calls>(
    groupId: number,
    name: Name,
    request: CallOf<Name, Calls>,
    deadlineMs: number,
    options: SendOptions = {},
  ): Promise<Decoded<AnswerOf<Name, Calls>>> {
    const call = this.#calls[name]!;
    return readAnswer(await this.#send(groupId, call, request, deadlineMs, options), call);
  }

  async #send(
    groupId: number,
    call: Call,
    request: object,
    deadlineMs: number,
    { leaderWaitMs = LEADER_WAIT_MS, bytes, isRepeatable = call.isRepeatable, isOrdered }: SendOptions,
  ): Promise<Uint8Array> {
    const { method } = call;
    const { nodeId, routes, peers, env } = this.#parts;
    /** The error of an earlier attempt that may have had an effect. */
    let unknown: LogError | undefined;
    let refusedBy: string | undefined;
    const leaderByMs = Math.min(deadlineMs, env.clock.monotonicMs() + leaderWaitMs);
    for (;;) {
      const nowMs = env.clock.monotonicMs();
      const leftMs = deadlineMs - nowMs;
      const leaderMs = unknown === undefined ? leaderByMs - nowMs : leftMs;
      if (leftMs <= 0 || (leaderMs <= 0 && routes.leader(groupId) === undefined)) {
        throw unknown ?? routes.withoutLeader(groupId, refusedBy);
      }
      await routes.waitForLeader(groupId, leaderMs);
      const leader = routes.leader(groupId);
      if (leader === undefined) continue;
      const body = encodeCall(request, bytes);
      try {
        if (leader === nodeId) {
          const asked = this.#server[method]!.answer(nodeId, Buffer.concat(body));
          const answer = await withDeadline(env.timers, leftMs, asked, () => new LogError('TIMEOUT'));
          return Buffer.concat(answer);
        }
        const timeoutMs = Math.max(1, deadlineMs - env.clock.monotonicMs());
        const asked = peers.call(leader, method, body, { timeoutMs, isOrdered });
        return await (isRepeatable ? routes.unlessLedByOther(groupId, leader, asked) : asked);
      } catch (error) {
        if (!LogError.is(error) || (error.outcome !== 'none' && !isRepeatable)) throw error;
        if (error.outcome !== 'none') unknown = error;
        if (!isLeaderLost(error)) {
          throw unknown === undefined ? error : asUnknown(error);
        }
        refusedBy = error.code === 'NOT_LEADER' ? leader : undefined;
        await sleep(env.timers, RETRY_MS);
      }
    }
  }
}

/** Whether a request has failed because its leader has changed, or cannot be reached. */
export function isLeaderLost(error: unknown): error is LogError & { code: 'NOT_LEADER' | 'NO_LEADER' | 'CONNECTION' } {
  if (!LogError.is(error)) return false;
  return error.code === 'NOT_LEADER' || error.code === 'NO_LEADER' || error.code === 'CONNECTION';
}

/** Gives a refusal the outcome 'unknown', because an earlier attempt of the same request may have had an effect. */
export function asUnknown(error: LogError): LogError {
  if (error.outcome === 'unknown') return error;
  return new LogError(error.code, error.message, { outcome: 'unknown', details: error.details, cause: error });
}

/** Rethrows the error of a request's later step with the outcome 'unknown', because earlier steps stay in effect. */
export function failAsUnknown(error: unknown): never {
  throw LogError.is(error) ? asUnknown(error) : error;
}

/**
 * Adds up how many records several leaders have changed for one request.
 * @throws The first failure. Its outcome is 'none' only if no leader has changed anything.
 */
export async function sumOfChanges(counts: readonly Promise<number>[]): Promise<number> {
  let sum = 0;
  const failures: unknown[] = [];
  for (const result of await Promise.allSettled(counts)) {
    if (result.status === 'fulfilled') sum += result.value;
    else failures.push(result.reason);
  }
  if (failures.length === 0) return sum;
  const [first] = failures;
  const mayHaveChanged = sum > 0 || failures.some((error) => !LogError.is(error) || error.outcome !== 'none');
  throw mayHaveChanged && LogError.is(first) ? asUnknown(first) : first;
}

export type Ask<T> = (placed: CatalogPartition, deadlineMs: number, options: SendOptions) => Promise<T>;

/**
 * Sends a request to the leaders of several partitions concurrently.
 * @param isPartial Reports partitions that do not answer in time as missing, instead of throwing.
 */
export async function askAll<T>(
  partitions: readonly CatalogPartition[],
  env: Pick<Env, 'clock'>,
  isPartial: boolean,
  ask: Ask<T>,
): Promise<PartialAnswer<T>> {
  const missing: MissingPartition[] = [];
  const asked = partitions.map((placed) => askOne(placed, env, isPartial ? missing : undefined, ask));
  const answers = (await Promise.all(asked)).flat();
  return { answers, missing: missing.sort((a, b) => a.partition - b.partition) };
}

/**
 * Sends a request to the leader of one partition.
 * @param missing Collects the partition if it does not answer in time. Without this list, the error is thrown.
 * @param isCounted The request's changes count toward a limit, so a failure with an unknown outcome is thrown.
 * @returns a list with the answer, which is empty if the partition is missing.
 */
export async function askOne<T>(
  placed: CatalogPartition,
  { clock }: Pick<Env, 'clock'>,
  missing: MissingPartition[] | undefined,
  ask: Ask<T>,
  isCounted = false,
): Promise<readonly T[]> {
  const nowMs = clock.monotonicMs();
  if (missing === undefined) return [await ask(placed, nowMs + REQUEST_MS, {})];
  try {
    // When partitions are asked in sequence, only the first missing leader is waited for.
    const leaderWaitMs = missing.length === 0 ? PARTIAL_LEADER_WAIT_MS : 0;
    return [await ask(placed, nowMs + PARTIAL_MS, { leaderWaitMs })];
  } catch (error) {
    if (!LogError.is(error) || !error.retriable || (isCounted && error.outcome !== 'none')) throw error;
    missing.push({ partition: placed.partition, reason: error.message });
    return [];
  }
}

/**
 * Confirms the leadership for an answer that commits nothing. A deposed leader lacks the commits of its successor, and
 * cannot tell whether its own last appends will be committed.
 * @throws LogError NOT_LEADER, which makes the caller retry.
 */
export async function expectLeading(log: Pick<InternalLog, 'isLeading'>): Promise<void> {
  if (!(await log.isLeading())) throw new LogError('NOT_LEADER');
}

/** Returns the outcome of a successful append, and throws for any other. */
export function expectAppended(outcome: AppendOutcome): Extract<AppendOutcome, { kind: 'appended' }> {
  if (outcome.kind === 'appended') return outcome;
  if (outcome.kind === 'unknown') {
    throw new LogError('NOT_LEADER', 'Leadership was lost while the change waited for a majority: it may yet happen.', {
      outcome: 'unknown',
    });
  }
  throw new LogError(outcome.kind === 'full' ? 'STORAGE_FULL' : 'NOT_LEADER');
}
