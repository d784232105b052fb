/**
 * Removes lost jobs from the items of a partition whose offsets from a fork on belong to other jobs. An import with the
 * fork as its tail cuts the jobs and the dispatched ranges. This file cuts the rest, which an import leaves to the
 * target: that knows only its real tail.
 */
import { type JobExport, type OffsetSpan, splitBatches, thinBatch } from '../../src/protocol/index.ts';
import { crc32c } from '../../storage/index.ts';
import { isAdmission } from './admission.ts';
import type { StateItem } from './items.ts';
import { isParcel, type ParcelValue } from './parcels.ts';
import { partitionOfItem, QUEUES, type QueueValue } from './queue-items.ts';

type Outcomes = Pick<JobExport, 'dropped' | 'finished' | 'replaced' | 'unknownBelow'>;

/** @returns undefined for job options, which are opaque. The target reads them from the records again. */
export function withoutLostJobs(item: StateItem, forks: ReadonlyMap<number, number>): StateItem | undefined {
  const fork = isParcel(item) || item.feature === QUEUES ? forks.get(partitionOfItem(item) ?? -1) : undefined;
  if (fork === undefined) return item;
  if (isAdmission(item)) return undefined;
  if (isParcel(item)) return { ...item, value: cutParcel(item.value as ParcelValue, fork) };
  const value = item.value as QueueValue;
  if (value.kind === 'span') return { ...item, value: cutOutcomes(value, fork) };
  if (value.kind !== 'partition' || value.exact === undefined) return item;
  return { ...item, value: { ...value, exact: cutOutcomes(value.exact, fork) } };
}

function cutParcel({ partition, batches }: ParcelValue, fork: number): ParcelValue {
  const all = splitBatches(Buffer.from(batches, 'base64'));
  const kept = all.map((batch) => thinBatch(batch, ({ offset }) => offset < fork, crc32c));
  return { partition, batches: Buffer.concat(kept).toString('base64') };
}

function cutOutcomes<Value extends Outcomes>(value: Value, fork: number): Value {
  const cut = <Range extends OffsetSpan>(ranges: readonly Range[] | undefined): readonly Range[] | undefined =>
    ranges?.filter(({ first }) => first < fork).map((range) => ({ ...range, last: Math.min(range.last, fork - 1) }));
  return {
    ...value,
    dropped: cut(value.dropped),
    finished: cut(value.finished),
    replaced: value.replaced?.filter((offset) => offset < fork),
    unknownBelow: value.unknownBelow && Math.min(value.unknownBelow, fork),
  };
}
