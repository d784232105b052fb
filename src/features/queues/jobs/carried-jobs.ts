/** Gets the records of carried jobs from the leader of their partition, for any node. See carrier.ts. */
import { REQUEST_MS } from '../../../broker/leaders/leader-requests.ts';
import { recordsOf } from '../../../broker/reads/stored-records.ts';
import type { CatalogTopic } from '../../../machines/index.ts';
import { type DecodedRecord, splitBatches } from '../../../protocol/index.ts';
import type { CarriedQuery } from '../calls.ts';
import type { QueueContext } from '../context.ts';
import { keyHashOf } from '../key-hash.ts';

export interface CarriedPage {
  /** The records, in the order of the query. */
  readonly records: readonly DecodedRecord[];
  /** The first offset that did not fit. Undefined if all did. */
  readonly next?: number | undefined;
}

/** Reads the records of the carried jobs that a query selects, as far as they are still kept. */
export async function readCarried(
  { env, ask }: QueueContext,
  topic: CatalogTopic,
  partition: number,
  carried: CarriedQuery,
): Promise<CarriedPage> {
  if (topic.queues === undefined) return { records: [] };
  const { groupId } = topic.partitions[partition]!;
  const { head, bytes } = await ask(
    groupId,
    'read-carried',
    { groupId, carried },
    env.clock.monotonicMs() + REQUEST_MS,
  );
  return { records: splitBatches(bytes).flatMap((batch) => [...(recordsOf(batch)?.values() ?? [])]), next: head.next };
}

/** Reads the carried records of a list from one partition, several with each request. */
export class CarriedReader {
  readonly #read: (offsets: readonly number[]) => Promise<CarriedPage>;
  #answered = new Map<number, DecodedRecord | undefined>();

  constructor(context: QueueContext, topic: CatalogTopic, partition: number) {
    this.#read = (offsets) => readCarried(context, topic, partition, { offsets });
  }

  /** @param upcoming The offsets of the list from this one on. */
  async take(offset: number, upcoming: () => readonly number[]): Promise<DecodedRecord | undefined> {
    if (!this.#answered.has(offset)) {
      const offsets = upcoming();
      const { records, next } = await this.#read(offsets);
      const answered = next === undefined ? offsets : offsets.slice(0, offsets.indexOf(next));
      this.#answered = new Map(answered.map((each) => [each, undefined]));
      for (const record of records) this.#answered.set(record.offset, record);
    }
    return this.#answered.get(offset);
  }
}

/** The query for the jobs of a key, or of all keys, below an offset, newest first. */
export function carriedOfKey(key: Uint8Array | undefined, before: number): CarriedQuery {
  return { keyHash: key && keyHashOf(key), before };
}
