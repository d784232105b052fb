/** Gets the records of carried jobs from the leader of their partition, for any node. See leader/carrier.ts. */
import { REQUEST_MS } from '../../broker/leader-requests.ts';
import { recordsOf } from '../../broker/stored-records.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { OPTIONS_LEVEL } from '../../protocol/feature-level.ts';
import { type DecodedRecord, splitBatches } from '../../protocol/index.ts';
import type { CarriedQuery } from './calls.ts';
import type { QueueContext } from './context.ts';
import { keyHashOf } from './key-hash.ts';

export interface CarriedPage {
  /** The records, in the order of the query. */
  readonly records: readonly DecodedRecord[];
  /** The first offset that did not fit. Undefined if all did. */
  readonly next?: number | undefined;
}

/** Reads the records of the unfinished carried jobs that a query selects. */
export async function readCarried(
  { env, host, ask }: QueueContext,
  topic: CatalogTopic,
  partition: number,
  carried: CarriedQuery,
): Promise<CarriedPage> {
  if (host.catalog.level < OPTIONS_LEVEL || topic.queues === undefined) return { records: [] };
  const { groupId } = topic.partitions[partition]!;
  const { head, bytes } = await ask(
    groupId,
    'read-carried',
    { groupId, carried },
    env.clock.monotonicMs() + REQUEST_MS,
  );
  return { records: splitBatches(bytes).flatMap((batch) => [...(recordsOf(batch)?.values() ?? [])]), next: head.next };
}

/** The query for the jobs of a key below an offset, newest first. */
export function carriedOfKey(key: Uint8Array, before: number): CarriedQuery {
  return { keyHash: keyHashOf(key), before };
}
