/** Serves awaitHandled on any node: finds the offsets that the group must reach, and asks the group's coordinator. */

import type { Context } from '../../broker/feature.ts';
import { REQUEST_MS } from '../../broker/leaders/leader-requests.ts';
import { expectCurrentCatalog } from '../../broker/nodes/catalog-sync.ts';
import { expectLevel } from '../../broker/nodes/feature-level.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { HANDLED_WAITS_LEVEL } from '../../protocol/feature-level.ts';
import {
  type FieldsOf,
  type Handled,
  LogError,
  mayHaveLoss,
  parseReadToken,
  type ReadToken,
  WAIT_MS_MAX,
} from '../../protocol/index.ts';
import type { HandledRequest } from './requests.ts';

type Ask = (request: HandledRequest) => Promise<Handled>;
type Wait = Pick<HandledRequest, 'kind' | 'group' | 'waitMs'>;

/** @throws LogError INVALID, UNSUPPORTED, STALE_TOKEN, TOPIC_NOT_FOUND */
export async function awaitHandled(context: Context, fields: FieldsOf<'awaitHandled'>, ask: Ask): Promise<Handled> {
  const { group, token, topic, waitMs = 0 } = fields;
  if ((token === undefined) === (topic === undefined)) {
    throw new LogError('INVALID', 'Name either the token of a record or a topic, for which the group is awaited.');
  }
  expectLevel(context.host.catalog, HANDLED_WAITS_LEVEL, 'Waiting for a consumer group');
  const wait = { kind: 'handled', group, waitMs: Math.min(waitMs, WAIT_MS_MAX) } as const;
  if (topic !== undefined) return await ask({ ...wait, ...(await tailsOf(context, topic)), term: 0 });
  return await awaitToken(context, parseReadToken(token), wait, ask);
}

/** @throws LogError STALE_TOKEN */
export async function topicOfToken(context: Context, { topicId, partition }: ReadToken): Promise<CatalogTopic> {
  const { catalog } = context.host;
  if (catalog.topicById(topicId)?.partitions[partition] === undefined) await expectCurrentCatalog(context);
  const topic = context.host.catalog.topicById(topicId);
  if (topic?.partitions[partition] !== undefined) return topic;
  throw new LogError('STALE_TOKEN', 'The token belongs to a deleted topic, or to another cluster.');
}

async function awaitToken(context: Context, token: ReadToken, wait: Wait, ask: Ask): Promise<Handled> {
  const { topicId, partition, offset } = token;
  // After an accepted loss, a position beyond the record can stem from the lost records, and so can the token.
  const term = mayHaveLoss(await topicOfToken(context, token)) ? token.term : 0;
  const answer = await ask({ ...wait, topicId, ends: [{ partition, end: offset + 1 }], term });
  if (mayHaveLoss(await topicOfToken(context, token))) await expectRecord(context, token);
  return answer;
}

/** @throws LogError STALE_TOKEN if the log has lost the record. */
async function expectRecord({ fetch }: Context, token: ReadToken): Promise<void> {
  const where = { topic: { id: token.topicId }, partition: token.partition, start: { kind: 'latest' } } as const;
  const caller = { name: 'groups', address: '', protocol: 'in-process', inflightBytes: 0 } as const;
  await fetch.read({ ...where, level: 'atLeast', token, bytesMax: 1, waitMs: 0 }, caller);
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
