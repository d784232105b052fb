/** Serves awaitHandled on any node: finds the offsets that the group must reach, and asks the group's coordinator. */

import { sleep } from '../../base/sleep.ts';
import type { Context } from '../../broker/feature.ts';
import { REQUEST_MS } from '../../broker/leaders/leader-requests.ts';
import { expectCurrentCatalog } from '../../broker/nodes/catalog-sync.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import {
  type FieldsOf,
  type Handled,
  LogError,
  mayHaveLoss,
  parseReadToken,
  type ReadToken,
  type UnhandledPartition,
  WAIT_MS_MAX,
} from '../../protocol/index.ts';
import { CALLER, isLostPosition } from './lost-positions.ts';
import type { DescribedGroup, HandledRequest } from './requests.ts';

/** The requests to the group's coordinator. */
export interface HandledCalls {
  ask(request: HandledRequest): Promise<Handled>;
  describe(): Promise<DescribedGroup>;
}

type Wait = Pick<HandledRequest, 'kind' | 'group' | 'waitMs'>;

/** How often a position in lost records is checked again. The coordinator cannot wait for it to be replaced. */
const RECHECK_MS = 500;

/** @throws LogError INVALID, UNSUPPORTED, STALE_TOKEN, TOPIC_NOT_FOUND */
export async function awaitHandled(
  context: Context,
  fields: FieldsOf<'awaitHandled'>,
  calls: HandledCalls,
): Promise<Handled> {
  const { group, token, topic, waitMs = 0 } = fields;
  if ((token === undefined) === (topic === undefined)) {
    throw new LogError('INVALID', 'Name either the token of a record or a topic, for which the group is awaited.');
  }
  const wait = { kind: 'handled', group, waitMs: Math.min(waitMs, WAIT_MS_MAX) } as const;
  if (topic === undefined) return await awaitToken(context, parseReadToken(token), wait, calls);
  const request = { ...wait, ...(await tailsOf(context, topic)), term: 0 };
  const untilMs = context.env.clock.monotonicMs() + wait.waitMs;
  const answer = await calls.ask(request);
  const current = context.host.catalog.topicById(request.topicId);
  return current !== undefined && mayHaveLoss(current)
    ? await confirm(context, request, answer, untilMs, calls)
    : answer;
}

/** @throws LogError STALE_TOKEN */
export async function topicOfToken(context: Context, { topicId, partition }: ReadToken): Promise<CatalogTopic> {
  const { catalog } = context.host;
  if (catalog.topicById(topicId)?.partitions[partition] === undefined) await expectCurrentCatalog(context);
  const topic = context.host.catalog.topicById(topicId);
  if (topic?.partitions[partition] !== undefined) return topic;
  throw new LogError('STALE_TOKEN', 'The token belongs to a deleted topic, or to another cluster.');
}

async function awaitToken(context: Context, token: ReadToken, wait: Wait, calls: HandledCalls): Promise<Handled> {
  const { topicId, partition, offset } = token;
  // After an accepted loss, a position beyond the record can stem from the lost records, and so can the token.
  const term = mayHaveLoss(await topicOfToken(context, token)) ? token.term : 0;
  const request = { ...wait, topicId, ends: [{ partition, end: offset + 1 }], term };
  const untilMs = context.env.clock.monotonicMs() + wait.waitMs;
  const answer = await calls.ask(request);
  if (!mayHaveLoss(await topicOfToken(context, token))) return answer;
  const confirmed = await confirm(context, request, answer, untilMs, calls);
  await expectRecord(context, token);
  return confirmed;
}

/** Checks the coordinator's answer against a log that may have lost records, and waits on if the answer is wrong. */
async function confirm(
  context: Context,
  request: HandledRequest,
  first: Handled,
  untilMs: number,
  calls: HandledCalls,
): Promise<Handled> {
  const { clock, timers } = context.env;
  const leftMs = (): number => Math.max(0, Math.ceil(untilMs - clock.monotonicMs()));
  let answer = first;
  while (answer.isHandled) {
    const behind = await firstBehind(context, request, await calls.describe());
    if (behind === undefined) break;
    if (leftMs() === 0) return { isHandled: false, behind };
    await sleep(timers, Math.min(leftMs(), RECHECK_MS));
    answer = await calls.ask({ ...request, waitMs: leftMs() });
  }
  return answer;
}

/** The positions may have changed since the coordinator's answer, so they are compared with the ends again. */
async function firstBehind(
  context: Context,
  { topicId, ends }: HandledRequest,
  { rows }: DescribedGroup,
): Promise<UnhandledPartition | undefined> {
  const byPartition = new Map(rows.filter((row) => row.topicId === topicId).map((row) => [row.partition, row]));
  const checks = ends.map(async ({ partition, end }) => {
    const row = byPartition.get(partition);
    const isPassed =
      end === 0 || (row !== undefined && (row.next ?? 0) >= end && !(await isLostPosition(context, row)));
    return isPassed ? undefined : { partition, next: row?.next, end, isOwned: row?.owner !== undefined };
  });
  return (await Promise.all(checks)).find((behind) => behind !== undefined);
}

/** @throws LogError STALE_TOKEN if the log has lost the record. */
async function expectRecord({ fetch }: Context, token: ReadToken): Promise<void> {
  const where = { topic: { id: token.topicId }, partition: token.partition, start: { kind: 'latest' } } as const;
  await fetch.read({ ...where, level: 'atLeast', token, bytesMax: 1, waitMs: 0 }, CALLER);
}

/** The tails cover every record that was acknowledged before the call, also in added partitions. */
async function tailsOf(context: Context, name: string): Promise<Pick<HandledRequest, 'topicId' | 'ends'>> {
  const { routes, levels, env } = context;
  await expectCurrentCatalog(context);
  const { id, partitions } = routes.topic({ name });
  const deadlineMs = env.clock.monotonicMs() + REQUEST_MS;
  const ends = partitions.map(async ({ partition }) => {
    const { tail } = await levels.confirmedIndex(routes.partition({ id }, partition), false, deadlineMs);
    return { partition, end: tail };
  });
  return { topicId: id, ends: await Promise.all(ends) };
}
