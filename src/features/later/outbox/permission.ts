/** A verdict appends or discards records, so it needs the permission to append each of them. */
import type { Catalog } from '../../../machines/index.ts';
import { decodeRecords, isCovered, isStreamCovered, LogError } from '../../../protocol/index.ts';
import type { TargetBatch } from '../records.ts';

/** Where a prepared record goes. */
export interface Destination {
  readonly target: number;
  readonly key: Uint8Array | undefined;
}

/** @throws LogError NOT_YET */
export type MayAppend = (destination: Destination) => boolean;

/** @param patterns The caller's `append` permissions. */
export function mayAppendWith(catalog: () => Catalog, patterns: readonly string[]): MayAppend {
  return ({ target, key }) => {
    // The records of a deleted topic are dropped, whatever the verdict.
    if (catalog().isDeleted(target)) return true;
    const topic = catalog().topicOfGroup(target);
    if (topic === undefined) throw new LogError('NOT_YET', 'This node does not know the topic yet.');
    if (isCovered(patterns, topic.name)) return true;
    if (topic.streams !== true || key === undefined) return false;
    return isStreamCovered(patterns, topic.name, Buffer.from(key).toString());
  };
}

/** Returns the first destination that the caller may not append to. It keeps no batch in memory. */
export function firstForbidden(parts: readonly TargetBatch[], mayAppend: MayAppend): Destination | undefined {
  for (const { target, batch } of parts) {
    if (mayAppend({ target, key: undefined })) continue;
    const record = decodeRecords(batch).find(({ key }) => !mayAppend({ target, key }));
    if (record !== undefined) return { target, key: record.key && new Uint8Array(record.key) };
  }
  return undefined;
}
