/** After an accepted loss, the position of a group can lie in the lost records. Only the log can tell. */

import type { Context } from '../../broker/feature.ts';
import { REQUEST_MS } from '../../broker/leaders/leader-requests.ts';
import { LogError } from '../../protocol/index.ts';
import { lineageOf } from '../../protocol/lineage.ts';
import type { DescribedGroup } from './requests.ts';

/** The caller of the reads that check a position. */
export const CALLER = { name: 'groups', address: '', protocol: 'in-process', inflightBytes: 0 } as const;

/** Whether a position is beyond the tail, or its term shows that the log has lost the record before it. */
export async function isLostPosition(context: Context, row: DescribedGroup['rows'][number]): Promise<boolean> {
  const { routes, levels, fetch, host, env } = context;
  const { topicId, partition, next = 0, term = 0 } = row;
  const topic = { id: topicId };
  const route = routes.partition(topic, partition);
  const { tail } = await levels.confirmedIndex(route, false, env.clock.monotonicMs() + REQUEST_MS);
  if (next > tail) return true;
  if (term === 0) return false;
  const seen = { lineage: lineageOf(route.topic, partition, host.catalog.clusterId), term };
  const start = { kind: 'offset', offset: next } as const;
  try {
    await fetch.read({ topic, partition, start, seen, level: 'linearizable', bytesMax: 1, waitMs: 0 }, CALLER);
    return false;
  } catch (error) {
    // A trim has removed the terms that could show a loss.
    if (LogError.is(error) && error.code === 'TRIMMED') return false;
    if (LogError.is(error) && error.code === 'STALE_TOKEN') return true;
    throw error;
  }
}
