/** The configuration of the nodes in a run: sizes and limits, and features that a seed switches on. */
import type { BrokerOptions } from '../../src/api/index.ts';
import type { Prng } from '../raft/support/prng.ts';
import { TIMING } from './world/cluster.ts';

export function brokerOptions(random: Prng): Partial<BrokerOptions> {
  return {
    segmentBytes: random.pick([8 * 1024, 32 * 1024, 128 * 1024]),
    cacheBytesMax: random.pick([1, 4 * 1024, 1024 * 1024]),
    appendBytesMax: random.pick([1024, 8 * 1024]),
    inflightBytesMax: random.pick([8 * 1024, 64 * 1024]),
    uncommittedBytesMax: random.pick([32 * 1024, 1024 * 1024]),
  };
}

/** Features that only some runs use. */
export const FEATURES = ['leases', 'quiescence', 'chunked-snapshots', 'member-changes'] as const;
export type Feature = (typeof FEATURES)[number];

export function featureOptions(features: readonly Feature[], random: Prng): Partial<BrokerOptions> {
  const quiesceTicks = random.pick([5, 30]);
  const chunkBytes = random.pick([100, 1_000]);
  return {
    ...(features.includes('leases') && { lease: { driftPercent: 10 } }),
    ...(features.includes('quiescence') && { timing: { ...TIMING, quiesceTicks: quiesceTicks } }),
    // Small and slow chunks, so that faults can interrupt a snapshot.
    ...(features.includes('chunked-snapshots') && { snapshots: { bytesPerSecond: 100 * chunkBytes, chunkBytes } }),
  };
}

/** The compacted topics of a run, and options with which nodes compact often. */
export interface CompactionSettings {
  readonly topics: readonly string[];
  readonly tombstoneRetentionMs: number;
  readonly options: Partial<BrokerOptions>;
}

/** Longer than any run and any clock jump. */
const NEVER_MS = 24 * 3_600_000;

/** @param random A stream of its own. */
export function compactionSettings(random: Prng): CompactionSettings | undefined {
  if (!random.chance(0.13)) return undefined;
  const topics = random.pick([['t'], ['t'], ['u'], ['t', 'u']]);
  const tombstoneRetentionMs = random.pick([300, 1_000, NEVER_MS]);
  const options = {
    segmentBytes: random.pick([8 * 1024, 16 * 1024]),
    compactionBytesPerSecond: random.pick([64 * 1024, 1024 * 1024, 8 * 1024 * 1024]),
    // The smaller map is full after the keys of a few passes.
    compactionMapBytes: random.pick([1_536, 64 * 1024]),
    clockHoldMs: 5_000,
    compactionPeriods: { lookMs: random.pick([60, 200]), retryMs: 200, reportMs: random.pick([150, 400]) },
  };
  return { topics, tombstoneRetentionMs, options };
}

/**
 * Options with which nodes seal and pack often; undefined: this run does not pack.
 * @param random A stream of its own.
 */
export function packingOptions(random: Prng): Partial<BrokerOptions> | undefined {
  if (!random.chance(0.25)) return undefined;
  return {
    packAfterMs: random.pick([0, 0, 400]),
    segmentBytes: random.pick([8 * 1024, 16 * 1024]),
    compactionBytesPerSecond: random.pick([1024 * 1024, 8 * 1024 * 1024]),
    compactionPeriods: { lookMs: 100, retryMs: 200, reportMs: 200 },
  };
}

/** Options with which a minute of delayed records exceeds its index. @param random A stream of its own. */
export function bucketOptions(random: Prng): Partial<BrokerOptions> | undefined {
  return random.chance(0.3) ? { delayedIndexedMax: random.pick([2, 8, 24]) } : undefined;
}

/** Whether tombstones can be removed within a run. */
export function dropsTombstones({ tombstoneRetentionMs }: { readonly tombstoneRetentionMs: number }): boolean {
  return tombstoneRetentionMs < NEVER_MS;
}
